package readset

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func address(n int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(n)}) }

// TestTurns checks how long a rerun waits for an earlier one that takes a second, on a station with one core for reruns. The earlier rerun
// belongs to object 0 and client 0.
func TestTurns(t *testing.T) {
	computes := func(turn *turn) { turn.computing(func() { time.Sleep(time.Second) })() }
	waits := func(*turn) { time.Sleep(time.Second) }
	fetches := func(turn *turn) {
		defer turn.fetching()()
		time.Sleep(time.Second)
	}
	cheap, slow, shared := &readSet{}, &readSet{slow: true}, &readSet{slow: true, key: "shared"}
	for name, c := range map[string]struct {
		earlier        func(*turn)
		first, second  *readSet
		object, client int
		want           time.Duration
	}{
		"the object rests":                     {computes, slow, slow, 0, 1, 2*time.Second + sendCost},
		"the core is taken":                    {computes, slow, slow, 1, 1, time.Second},
		"a shared result needs no core":        {computes, slow, shared, 1, 1, 0},
		"an address delays itself":             {computes, slow, shared, 1, 0, time.Second},
		"a cheap rerun passes a slow one":      {computes, slow, cheap, 0, 0, 0},
		"it passes one that has become slow":   {computes, cheap, cheap, 1, 0, 0},
		"a busy mailbox frees core and client": {waits, slow, slow, 1, 0, idleTime},
		"a fetch also frees the object":        {fetches, slow, slow, 0, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &Station{cores: 1}
			newer := &response{readSet: &readSet{number: 1}, sharedUntil: time.Now().Add(time.Hour)}
			caches := []*cache{{station: s}, {station: s, responses: map[string]*response{"shared": newer}}}
			take := func(object, client int, set *readSet) *turn {
				turn, err := caches[object].takeTurn(t.Context(), address(client), set)
				if err != nil {
					t.Fatal(err)
				}
				return turn
			}
			began, earlier := time.Now(), take(0, 0, c.first)
			go func() {
				c.earlier(earlier)
				earlier.took += time.Second
				earlier.end()
			}()
			take(c.object, c.client, c.second).end()
			if waited := time.Since(began); waited != c.want {
				t.Errorf("%s: waited %v, want %v", name, waited, c.want)
			}
			time.Sleep(time.Minute)
		})
	}
}

// TestWaitingRerunsAreCapped counts the reruns that can wait for a server at once.
func TestWaitingRerunsAreCapped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Station{cores: 1}
		caches := []*cache{{station: s}, {station: s}}
		for _, c := range []struct{ object, client, want int }{{0, 0, 16}, {1, 0, 0}, {0, 1, 16}, {0, 2, 0}, {1, 2, 16}} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			started := 0
			for ; started < 100; started++ {
				turn, err := caches[c.object].takeTurn(ctx, address(c.client), &readSet{slow: true})
				if err != nil {
					break
				}
				turn.fetching()
			}
			cancel()
			if started != c.want {
				t.Errorf("%+v: %d reruns started", c, started)
			}
		}
	})
}
