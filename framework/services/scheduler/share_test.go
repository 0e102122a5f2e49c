package scheduler

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/sdk/id"
)

func TestShare(t *testing.T) {
	var woken []id.Object
	s := newShare(400, func(o id.Object) { woken = append(woken, o) })
	for _, c := range []struct {
		prefix string
		want   int
	}{{"room:team.ada.r", 100}, {"room:team.bob.r", 50}, {"room:r", 50}, {"cart:c", 100}, {"mailer:m", 50}} {
		n := 0
		for s.acquire(id.Object(fmt.Sprint(c.prefix, n)), 1) {
			n++
		}
		if n != c.want {
			t.Errorf("%s* got %d slots, want %d", c.prefix, n, c.want)
		}
	}
	s.release("mailer:m0", 1)
	if !slices.Equal(woken, []id.Object{"mailer:m50"}) {
		t.Errorf("woke %v", woken)
	}
	for i := range 100 {
		if !s.acquire(id.Object(fmt.Sprint("script", i)), 1) {
			t.Fatalf("script %d did not get its first slot", i)
		}
	}
}

// TestLargeBodies checks that stalled responses of one tenant or script leave room for the others.
func TestLargeBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s fairqueue.Semaphores
		var releases []func()
		for _, c := range []struct {
			prefix string
			want   int
		}{{"room:team.ada.r", 8}, {"room:r", 8}, {"a:", 16}, {"b:", 16}, {"c:", 16}, {"d:", 0}} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			before := len(releases)
			for {
				release, ok := s.Acquire(ctx, largeBodyShares(id.Object(fmt.Sprint(c.prefix, len(releases))))...)
				if !ok {
					break
				}
				releases = append(releases, release)
			}
			cancel()
			if n := len(releases) - before; n != c.want {
				t.Errorf("%s* got %d slots, want %d", c.prefix, n, c.want)
			}
		}
	})
}
