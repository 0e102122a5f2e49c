package readset

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/dbbasic/station/sdk/id"
)

// TestTurns checks how long a rerun waits for an earlier one that takes a second, on a station with one core for reruns.
func TestTurns(t *testing.T) {
	computes := func(turn *turn) { turn.computing(func() { time.Sleep(time.Second) })() }
	waits := func(*turn) { time.Sleep(time.Second) }
	fetches := func(turn *turn) {
		defer turn.fetching()()
		time.Sleep(time.Second)
	}
	for name, c := range map[string]struct {
		earlier func(*turn)
		object  id.Object
		client  string
		want    time.Duration
	}{
		"the object rests":              {computes, "a", "192.0.2.2", 2*time.Second + sendCost},
		"the core is taken":             {computes, "b", "192.0.2.2", time.Second},
		"a busy mailbox frees the core": {waits, "b", "192.0.2.2", idleTime},
		"a fetch frees the object":      {fetches, "a", "192.0.2.2", 0},
		"an address delays itself":      {fetches, "a", "192.0.2.1", time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &Station{cores: semaphore.NewWeighted(1)}
			caches := map[id.Object]*cache{"a": {station: s}, "b": {station: s}}
			take := func(object id.Object, client string) *turn {
				turn, err := caches[object].takeTurn(t.Context(), object, netip.MustParseAddr(client))
				if err != nil {
					t.Fatal(err)
				}
				return turn
			}
			began, earlier := time.Now(), take("a", "192.0.2.1")
			go func() {
				c.earlier(earlier)
				earlier.took += time.Second
				earlier.end()
			}()
			take(c.object, c.client).end()
			if waited := time.Since(began); waited != c.want {
				t.Errorf("%s: waited %v, want %v", name, waited, c.want)
			}
			time.Sleep(time.Minute)
		})
	}
}
