package scheduler

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/storage"
)

// slowStore is a Store that takes a long time to respond.
type slowStore struct {
	Store
	calls int
}

func (s *slowStore) Objects(context.Context, storage.ObjectsQuery) ([]storage.ObjectInfo, error) {
	s.calls++
	time.Sleep(10 * time.Second)
	return nil, nil
}

func (*slowStore) Due(context.Context, storage.DueQuery) ([]storage.ObjectInfo, error) {
	return nil, nil
}

// TestProblemsAfterHang checks that one slow scan does not postpone the next one by 15 minutes.
func TestProblemsAfterHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowStore{}
		a := &Admin{Store: s, Scheduler: New(Options{})}
		for range 2 {
			if _, err := a.Problems(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
		if s.calls != 2 {
			t.Errorf("storage was scanned %d times in two minutes, want 2", s.calls)
		}
	})
}
