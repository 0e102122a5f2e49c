package kernel

import (
	"slices"
	"testing"
	"testing/synctest"
)

// TestSlotsAreForThoseWhoHaveNotRun: whoever comes waits for one of the scripts that run for long, however
// many there are, and each of these has its turn.
func TestSlotsAreForThoseWhoHaveNotRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, order := newSlots(1), []string(nil) // guarded by the one slot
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
			t.Errorf("the short one runs after %d slices", i)
		}
		if len(order) != 17 || s.held.Load() != 0 {
			t.Errorf("%d slices, and %d slots are held", len(order), s.held.Load())
		}
	})
}
