package kernel_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// TestOvernightErrors checks that failures are remembered for a day, or until a new script version is published.
func TestOvernightErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t, kernel.DefaultLimits(), nil)
		const fails = `function GET() error("no price") end`
		s.put(t, "shop", fails)
		call := func() {
			t.Helper()
			if _, err := s.call("shop", "GET"); err == nil {
				t.Fatal("the script did not fail")
			}
		}
		evening := time.Now()
		call()
		time.Sleep(4 * time.Hour)
		night := time.Now()
		call()
		call()
		time.Sleep(6 * time.Hour)
		if e := s.errors(); e.Count != 3 || !e.First.Equal(evening) || !e.Last.Equal(night) || !e.Failing.Equal(night) {
			t.Errorf("streak after 6 hours = %+v, want 3 errors", e)
		}
		s.Serve("shop", kernel.Source{Version: 2, Program: compile(t, fails)})
		if e := s.errors(); e.Count != 0 {
			t.Errorf("streak of the new version = %+v, want none", e)
		}
		call()
		if e := s.errors(); e.Count != 1 {
			t.Errorf("streak after another failure = %+v, want 1 error", e)
		}
		time.Sleep(24 * time.Hour)
		if e := s.errors(); e.Count != 0 {
			t.Errorf("streak a day later = %+v, want none", e)
		}
	})
}

// errors returns the error streak of the only object that has failed calls.
func (s *station) errors() stats.Streak {
	for _, f := range s.Failures(time.Now()) {
		return f.Calls
	}
	return stats.Streak{}
}

// TestPostponedJobIsNotAFailure checks that a job does not count as failed if the station could not run it, because the
// job will be retried.
func TestPostponedJobIsNotAFailure(t *testing.T) {
	var full atomic.Bool
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) {
		m.OnCommit = func(context.Context, []storage.Commit) error {
			if full.Load() {
				return errs.New(errs.Unavailable, "disk_full", "")
			}
			return nil
		}
	})
	s.put(t, "a", worker)
	s.must(t, "a", "POST")
	due, _, err := s.DueJobs(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	full.Store(true)
	if _, err := s.Invoke(t.Context(), model.JobCall("a", "r", &due[0], func() {})); !errs.Is(err, errs.Unavailable) {
		t.Fatal(err)
	}
	if e := s.errors(); e.Count != 0 {
		t.Errorf("streak = %+v, want none", e)
	}
}

// TestMoveKeepsErrors checks that moving an object neither counts as an error nor clears earlier errors.
func TestMoveKeepsErrors(t *testing.T) {
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: generousLimits()})
	s.put(t, "healthy", `function GET() return "hello" end`)
	s.put(t, "broken", `function GET() error("no price") end`)
	call := func() (codes string) {
		for _, name := range []id.Object{"healthy", "broken"} {
			if _, err := s.call(name, "GET"); err != nil {
				codes += errs.From(err).CodeOf() + " "
			}
		}
		return codes
	}
	if got := call(); got != "script_failed " {
		t.Fatal(got)
	}
	for _, name := range []id.Object{"healthy", "broken"} {
		if err := s.Yield(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	if got := call(); got != "object_moving object_moving " {
		t.Fatal(got)
	}
	if all := s.Failures(time.Now()); len(all) != 1 || all["broken"].Calls.Count != 1 {
		t.Errorf("failures = %+v, want one for the broken object", all)
	}
	now := time.Now()
	all := s.Stats.Within("").Sums(stats.NewWindow(now.Add(-time.Hour), now), nil).Total.CallCount
	if all != (stats.CallCount{Calls: 2, Errors: 1}) {
		t.Errorf("totals = %+v, want 2 calls and 1 error", all)
	}
}
