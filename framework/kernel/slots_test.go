package kernel

import (
	"slices"
	"testing"
	"testing/synctest"
)

// TestSlotsPreferNewScripts checks that a new script waits for only one long-running script, no matter how many are
// running, and that all scripts make progress.
func TestSlotsPreferNewScripts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, order := newSlots(1), []string(nil) // the single slot guards the order slice
		run := func(name string, passes int) {
			go func() {
				if err := s.acquire(t.Context()); err != nil {
					t.Error(err)
				}
				for range passes {
					order = append(order, name)
					s.yield()
				}
				order = append(order, name)
				s.release()
			}()
			synctest.Wait()
		}
		if err := s.acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"a", "b", "c"} {
			run(name, 4)
		}
		run("short", 0)
		s.yield()
		s.yield()
		run("late", 0)
		s.release()
		synctest.Wait()
		t.Log(order)
		if i := slices.Index(order, "short"); i > 3 {
			t.Errorf("the short script ran after %d slices, want at most 3", i)
		}
		if len(order) != 17 || s.held.Load() != 0 {
			t.Errorf("got %d slices and %d held slots, want 17 and 0", len(order), s.held.Load())
		}
	})
}
