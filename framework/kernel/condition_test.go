package kernel_test

import (
	"context"
	"testing"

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
