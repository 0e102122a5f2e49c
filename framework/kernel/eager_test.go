//go:build eager

package kernel_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
)

// TestEveryObjectIsLarge checks that the linker flag of "make test-eager" works. The linker ignores unknown variables.
func TestEveryObjectIsLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t, kernel.DefaultLimits(), nil)
		s.put(t, "c", counter)
		s.mustCount(t, "c", "GET")
		time.Sleep(time.Second)
		state := s.snapshot(t, "c")
		if !state.IsLarge() || !state.HistoryIsPartial() {
			t.Error("a counter is not treated as a large object; check the variable that the Makefile sets with -ldflags")
		}
	})
}
