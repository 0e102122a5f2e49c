package fairqueue

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
)

// TestSemaphores checks that clients take turns, and that finished and canceled callers leave nothing behind.
func TestSemaphores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Semaphores
		order := make(chan string)
		leaving, leave := context.WithCancel(t.Context())
		for name := range strings.FieldsSeq("a1 a2 a3 x1 x2 b1 b2") {
			ctx := t.Context()
			if name[0] == 'x' {
				ctx = leaving
			}
			go func() {
				release, ok := s.Acquire(ctx, Share{Key: name[0], Limit: 1}, Share{Limit: 1})
				if ok {
					order <- name
				}
				release()
				release()
			}()
			synctest.Wait()
		}
		leave()
		for want := range strings.FieldsSeq("a1 b1 a2 b2 a3") {
			synctest.Wait()
			if got := <-order; got != want {
				t.Errorf("%s got the slot, want %s", got, want)
			}
		}
		synctest.Wait()
		if len(s.inUse) > 0 {
			t.Errorf("%d semaphores remain", len(s.inUse))
		}
	})
}
