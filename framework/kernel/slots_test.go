package kernel

import (
	"slices"
	"strings"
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
					s.yield(false)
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
		s.yield(false)
		s.yield(false)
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

// TestSlotsPreferUrgentScripts checks that an urgent script does not wait for a round of all long-running scripts, and that urgent
// scripts leave turns for the others.
func TestSlotsPreferUrgentScripts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ran, next := newSlots(1), make(chan byte, 1), make(chan bool)
		for _, kind := range []byte("ooooooUUU") {
			go func() {
				_ = s.acquire(t.Context())
				defer s.release()
				for {
					ran <- kind
					synctest.Wait() // only the script that has the slot gets here
					if !<-next {
						return
					}
					s.yield(kind == 'U')
				}
			}()
		}
		var order []byte
		for range 30 {
			order = append(order, <-ran)
			next <- true
		}
		close(next)
		for range 9 {
			<-ran
		}
		if last := string(order[len(order)-12:]); strings.Count(last, "U") != 6 {
			t.Errorf("the last slices ran in the order %s, want half of them for the three urgent scripts", last)
		}
	})
}
