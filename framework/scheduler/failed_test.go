package scheduler

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/storage"
)

// hanging is a storage that answers late.
type hanging struct {
	Store
	asked int
}

func (s *hanging) Objects(context.Context, storage.ObjectsQuery) ([]storage.ObjectInfo, error) {
	s.asked++
	time.Sleep(10 * time.Second)
	return nil, nil
}

// TestFailedJobsAfterAHang: once storage answers again, it does not take a quarter of an hour until people hear of failed jobs.
func TestFailedJobsAfterAHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &hanging{}
		a := &Admin{Store: s}
		for range 2 {
			if _, err := a.FailedJobs(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
		if s.asked != 2 {
			t.Errorf("in two minutes storage was asked %d times, want 2", s.asked)
		}
	})
}
