package scheduler_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// expiringProgram is a fake script that writes one permanent key, one that expires in a day, and 3,500 that expire in 90 seconds.
type expiringProgram struct{ program }

func (p expiringProgram) NewVM(func()) (kernel.VM, error) { return p, nil }

func (expiringProgram) Call(_ context.Context, o model.Object, _ model.Request) (model.Result, error) {
	ttls := map[string]time.Duration{"permanent": 0, "day": 24 * time.Hour}
	for i := range 3500 {
		ttls[fmt.Sprint("short", i)] = 90 * time.Second
	}
	for key, ttl := range ttls {
		if err := o.SetWithTTL(key, []byte("1"), ttl); err != nil {
			return model.Result{}, err
		}
	}
	return model.Result{}, nil
}

// TestSweep checks that expired keys are deleted from storage within a minute, even after a restart with no calls to the object, and that
// the station leaves the object cold until then.
func TestSweep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		r := m.start()
		r.dispatch.Serve("a", kernel.Source{Version: 1, Program: expiringProgram{program{r}}})
		r.add("a", 0, "", "")
		wantStored := func(want int) (due uint64) {
			t.Helper()
			synctest.Wait()
			stored, err := r.Storage.Load(t.Context(), "a")
			n := 0
			for _, c := range stored.State {
				if !c.Deleted && !keyspace.IsHistory(c.Key) {
					n++
				}
			}
			if err != nil || n != want {
				t.Errorf("storage has %d keys (%v), want %d", n, err, want)
			}
			return stored.Due
		}
		time.Sleep(89 * time.Second)
		wantStored(1 + 2 + 2*3500)
		time.Sleep(32 * time.Second)
		wantStored(1 + 2)

		r.stop()
		r = m.start("a")
		time.Sleep(23 * time.Hour)
		synctest.Wait()
		r.mu.Lock()
		if len(r.loaded) > 0 {
			t.Error("the object was loaded before its next sweep")
		}
		r.mu.Unlock()
		time.Sleep(time.Hour)
		wantStored(1)

		// The history of the permanent key is the last thing to expire.
		for _, step := range []struct {
			after   time.Duration
			changes int
		}{{28 * 24 * time.Hour, 1}, {25 * time.Hour, 0}} {
			time.Sleep(step.after)
			due := wantStored(1)
			stored, err := r.Storage.Load(t.Context(), "a")
			n := len(history.Of(new(memtable.NewState(&stored)), "permanent"))
			if err != nil || n != step.changes || (due != 0) != (n > 0) {
				t.Errorf("the history has %d changes (%v), want %d; the object is due at %d", n, err, step.changes, due)
			}
		}
		r.stop()
	})
}

// TestSweepStopped checks that keys and history also expire in an object that is out of service, and in one whose jobs are paused.
func TestSweepStopped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		r := m.start()
		r.dispatch.Serve("removed", kernel.Source{Version: 1, Program: expiringProgram{program{r}}})
		r.add("removed", 0, "", "")
		archive, err := r.Export(t.Context(), "removed")
		if err != nil {
			t.Fatal(err)
		}
		_, err = r.Import(t.Context(), "paused", archive)
		if err := errors.Join(err, archive.Close()); err != nil {
			t.Fatal(err)
		}
		r.stop()
		want := func(after time.Duration, keys, changes int) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			for _, object := range []id.Object{"removed", "paused"} {
				stored, err := r.Storage.Load(t.Context(), object)
				state := memtable.NewState(&stored)
				if n := len(history.Of(&state, "permanent")); err != nil || state.Len() != keys || n != changes {
					t.Errorf("%s has %d keys and %d changes (%v), want %d and %d", object, state.Len(), n, err, keys, changes)
				}
				if paused := stored.Due == storage.Held; paused != (object == "paused") {
					t.Errorf("%s is due at %d", object, stored.Due)
				}
			}
		}
		m.away.Store(true)
		r = m.start("paused")
		want(2*time.Hour, 1+2+2*3500, 1)
		m.away.Store(false)
		want(time.Hour, 1+2, 1)
		want(24*time.Hour, 1, 1)
		homeChecks := m.homeChecks.Load()
		want(28*24*time.Hour, 1, 1)
		if m.homeChecks.Load() != homeChecks {
			t.Error("an object was swept although nothing had expired")
		}
		want(23*time.Hour, 1, 0)
		r.stop()
	})
}
