package scheduler

import (
	"fmt"
	"slices"
	"testing"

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
