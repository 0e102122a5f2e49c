package kernel_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// snapshot returns a copy of an object's state.
func (s *station) snapshot(t *testing.T, object id.Object) (state *memtable.State) {
	t.Helper()
	err := s.View(t.Context(), object, func(_ context.Context, tx kernel.Tx) error {
		state = tx.State()
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return state
}

// historyOf returns a key's changes, newest first.
func (s *station) historyOf(t *testing.T, object id.Object, key string) (changes []history.Change) {
	t.Helper()
	err := s.ReadHistory(t.Context(), object, key, func(h *kernel.History) error {
		changes = history.Of(h.State, key)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return changes
}

// TestHistoryIsStored reloads an object and checks that its history shows the author of each change and no trace of failed calls.
func TestHistoryIsStored(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "c", counter+` function PATCH() state.erase("count") error("broken") end`)
	s.mustCount(t, "c", "GET")
	for _, method := range []string{"POST", "PATCH"} {
		_, err := s.call("c", method)
		wantKind(t, err, errs.Script)
	}
	edit := model.StateChange{Object: "c", Key: "count", Value: []byte("7"), RequestID: "r2", Operator: "ada"}
	for range 2 {
		if err := s.SetState(t.Context(), edit); err != nil {
			t.Fatal(err)
		}
	}
	s.Cool("c")
	got := ""
	for _, c := range s.historyOf(t, "c", "count") {
		got += fmt.Sprintf("[%s>%s %s v%d %s %t]", c.Before, c.After, c.RequestID, c.Version, c.Operator, c.Merged())
	}
	if want := "[1>7 r2 v0 ada false][>1 r1 v1  false]"; got != want {
		t.Errorf("history = %s, want %s", got, want)
	}
}

// TestHistoryIsExemptFromLimits replaces and deletes enough data to exceed the state limit and the write limit if the history counted
// toward them.
func TestHistoryIsExemptFromLimits(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.State, limits.Staged = 12_000, 11_000
	s := newStation(t, limits, nil)
	s.put(t, "a", `
function PUT() state.set("k", ("x"):rep(10000) .. state.incr("n")) end
function DELETE() state.delete("k") state.set("other", ("y"):rep(10000)) end`)
	for _, method := range []string{"PUT", "PUT", "PUT", "DELETE"} {
		if _, err := s.call("a", method); err != nil {
			t.Fatalf("%s: %v", method, err)
		}
	}
	if n := len(s.historyOf(t, "a", "k")); n != 4 {
		t.Errorf("the history has %d changes, want 4", n)
	}
}

// TestLargeHistoryLeavesRoomForOthers checks that a commit whose history exceeds the backlog limit does not have to wait for the commit
// pipeline to empty and does not keep other commits out of the pipeline.
func TestLargeHistoryLeavesRoomForOthers(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.Pending, limits.Time = 17<<20, limits.MaxTime
	var stalled atomic.Bool
	resume := make(chan struct{})
	s := newStation(t, limits, func(m *storagetest.Memory) {
		m.OnCommit = func(context.Context, []storage.Commit) error {
			if stalled.Load() {
				<-resume
			}
			return nil
		}
	})
	s.put(t, "c", counter)
	s.put(t, "large", `
function PUT() for _ = 1, 25 do state.set("k" .. state.incr("n"), ("x"):rep(250000)) end end
function DELETE() for _, key in ipairs(state.keys()) do state.delete(key) end end`)
	for range 3 {
		if _, err := s.call("large", "PUT"); err != nil {
			t.Fatal(err)
		}
	}
	stalled.Store(true)
	var calls []<-chan outcome
	for i, next := range []struct {
		object id.Object
		method string
	}{{"c", "GET"}, {"large", "DELETE"}, {"c", "GET"}} {
		calls = append(calls, s.start(next.object, next.method))
		testenv.Until(t, "the commit is pending or refused", func() bool {
			return s.Inflight("c")+s.Inflight("large") > i || len(calls[i]) > 0
		})
		if len(calls[i]) > 0 {
			break
		}
	}
	close(resume)
	for i, c := range calls {
		if err := await(t, c).err; err != nil {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

// TestHistoryKeepsTombstones checks that deleting history rows does not cause the object to drop the tombstones that a conflict needs.
func TestHistoryKeepsTombstones(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.SetRetention(5, 0)
	s.put(t, "c", counter+` function PATCH() state.erase("count") end`)
	forgetsAfter := 0
	for ; forgetsAfter < 100; forgetsAfter++ {
		s.mustCount(t, "c", "GET")
		if _, err := s.call("c", "PATCH"); err != nil {
			t.Fatal(err)
		}
		if _, forgotten := s.stored(t, "c"); forgotten > 0 {
			break
		}
	}
	if forgetsAfter < 20 || forgetsAfter > 30 { // each round leaves two tombstones
		t.Errorf("tombstones were dropped after %d rounds, want about 25", forgetsAfter)
	}
}
