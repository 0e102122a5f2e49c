package kernel_test

import (
	"context"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// codeOf returns an error's code, or "" for nil.
func codeOf(err error) string {
	if err == nil {
		return ""
	}
	return errs.From(err).CodeOf()
}

// TestConditions lists what each entry point does for an object that is frozen, has lost state, or both.
func TestConditions(t *testing.T) {
	const frozen, lost = model.Restoring, model.StateLost
	ctx := context.Background()
	write := func(_ context.Context, tx kernel.Tx) error { return tx.Set("count", []byte("7")) }
	call := func(method string) func(*station) error {
		return func(s *station) error {
			_, err := s.call("c", method)
			return err
		}
	}
	tests := []struct {
		name string
		run  func(*station) error
		want [3]string // the error codes if the object is frozen, has lost state, or both
	}{
		{"a call that reads", call("PUT"), [3]string{}},
		{"a call that writes", call("GET"), [3]string{frozen, lost, frozen}},
		{"View", func(s *station) error { return s.View(ctx, "c", write) }, [3]string{}},
		{"an operator's edit", func(s *station) error {
			return s.SetState(ctx, stateChange("c", "other"))
		}, [3]string{frozen, "", frozen}},
		{"the search for due jobs", func(s *station) error {
			_, _, err := s.DueJobs(ctx, "c")
			return err
		}, [3]string{frozen, lost, frozen}},
		{"the count of paused jobs", func(s *station) error {
			_, err := s.PausedJobs(ctx, "c", "c")
			return err
		}, [3]string{}},
		{"Sweep", func(s *station) error {
			_, err := s.Dispatcher.Sweep(ctx, "c", 1)
			return err
		}, [3]string{"", lost, frozen}},
		{"Delete", func(s *station) error { return s.Dispatcher.Delete(ctx, "c") }, [3]string{}},
	}
	for _, test := range tests {
		for i, condition := range []string{"frozen", "lost state", "both"} {
			t.Run(test.name+", "+condition, func(t *testing.T) {
				testenv.Bubble(t, func(t *testing.T) {
					s := newStation(t, generousLimits(), nil)
					s.disk.lost.Store(condition != "frozen")
					s.put(t, "c", counter)
					if condition != "lost state" {
						succeed(t, s.freeze(t.Context(), "c"))
					}
					if err := test.run(s); codeOf(err) != test.want[i] {
						t.Errorf("got %v, want the code %q", err, test.want[i])
					}
				})
			})
		}
	}
}

// TestOverrides checks that each method that changes an object refuses, unless its caller overrides the condition.
func TestOverrides(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		s := newStation(t, generousLimits(), nil)
		s.disk.lost.Store(true)
		s.put(t, "c", counter)
		succeed(t, s.freeze(ctx, "c"))
		nothing := func(context.Context, kernel.Tx) error { return nil }
		for overrides, want := range map[model.Condition]string{
			model.Normal:       model.Restoring,
			model.LostState:    model.Restoring,
			model.Frozen:       model.StateLost,
			model.AnyCondition: "",
		} {
			for method, err := range map[string]error{
				"Update":      s.Update(ctx, "c", "", overrides, nothing),
				"UpdateLarge": s.UpdateLarge(ctx, "c", "", overrides, nothing),
				"UpdateJobs":  s.UpdateJobs(ctx, "c", overrides, nothing),
				"Maintain":    s.Maintain(ctx, "c", overrides, nothing),
			} {
				if codeOf(err) != want {
					t.Errorf("%s with the overrides %b: got %v, want the code %q", method, overrides, err, want)
				}
			}
		}
	})
}

func TestWarmObjectKeepsMemoryAfterLoss(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		s := newStation(t, generousLimits(), nil)
		s.put(t, "c", counter)
		beforeLoad := time.Now()
		time.Sleep(time.Second)
		s.mustCount(t, "c", "GET")
		s.SetLostState("c", true, beforeLoad)
		s.mustCount(t, "c", "GET") // the load was later, and found no loss

		loads := s.disk.loads.Load()
		s.SetLostState("c", true, time.Now())
		if _, err := s.call("c", "GET"); codeOf(err) != model.StateLost {
			t.Errorf("a write got %v, want %s", err, model.StateLost)
		}
		if got := s.mustCount(t, "c", "PUT"); got != 2 || s.disk.loads.Load() != loads {
			t.Errorf("a read got %d after %d more loads, want 2 from memory", got, s.disk.loads.Load()-loads)
		}
		if status, _ := s.Status("c"); status.Condition != model.LostState || !status.MemoryIsIntact {
			t.Errorf("got the status %+v, want lost state with intact memory", status)
		}

		s.SetLostState("c", false, time.Now())
		if got := s.mustCount(t, "c", "GET"); got != 3 || s.disk.loads.Load() != loads+1 {
			t.Errorf("got %d after %d more loads, want 3 from storage", got, s.disk.loads.Load()-loads)
		}
	})
}

// TestDeletionEndsLoss checks that a poll from before a deletion does not affect the next incarnation.
func TestDeletionEndsLoss(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		s := newStation(t, generousLimits(), nil)
		s.put(t, "c", counter)
		s.mustCount(t, "c", "GET")
		asked := time.Now()
		s.SetLostState("c", true, asked)
		time.Sleep(time.Second)
		if err := s.Dispatcher.Delete(t.Context(), "c"); err != nil {
			t.Fatal(err)
		}
		s.SetLostState("c", true, asked)
		s.put(t, "c", counter)
		s.mustCount(t, "c", "GET")
	})
}
