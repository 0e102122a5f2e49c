package simtest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// world has the stations, and the network between them. All that happens by chance follows from the
// seed and from what happens, not from the order in which goroutines run at one moment.
type world struct {
	t        *testing.T
	seed     int64
	folder   string
	plant    string // a fault that the judge must find
	stations []*station
	registry *clustertest.Memory
	judge    judge
	began    time.Time
	wiping   atomic.Bool // a station is
	cloning  atomic.Bool
	calls    atomic.Int64 // of clones

	mu     sync.Mutex
	clone  *clone // nil while there is none
	cut    map[way]bool
	loss   int  // of 1000 requests
	silent bool // storage may not say that it has stored something
	chosen map[string]int
	story  strings.Builder
}

// way is one direction between two stations.
type way struct{ from, to id.Station }

// say adds a line to the story of the history.
func (w *world) say(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fmt.Fprintf(&w.story, "%8.3fs  %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
}

// chance gives a number below n for the next of the events with a name.
func (w *world) chance(n int, name string, args ...any) int {
	h := fnv.New64a()
	w.mu.Lock()
	fmt.Fprintf(h, name, args...)
	fmt.Fprint(h, " ", w.seed)
	key := fmt.Sprintf(name, args...)
	w.chosen[key]++
	fmt.Fprint(h, " ", w.chosen[key])
	w.mu.Unlock()
	x := h.Sum64()
	x = (x ^ x>>31) * 0x9e3779b97f4a7c15
	return int((x >> 20) % uint64(n))
}

// brokenAfter is how long a station waits for one that it cannot reach.
const brokenAfter = 3 * time.Second

// travel takes the time that a message takes, and reports whether it arrives.
func (w *world) travel(ctx context.Context, from, to *station, what string) bool {
	const most = 1500 * int(time.Millisecond)
	took := 1 + w.chance(10*int(time.Millisecond), "time %s %s %s", from.name, to.name, what)
	if w.chance(50, "slow %s %s %s", from.name, to.name, what) == 0 {
		took = w.chance(most, "how slow %s %s %s", from.name, to.name, what)
	}
	pause(ctx, time.Duration(took))
	w.mu.Lock()
	lost := w.cut[way{from.name, to.name}]
	loss := w.loss
	w.mu.Unlock()
	return ctx.Err() == nil && !lost && (loss == 0 || w.chance(1000, "loss %s %s %s", from.name, to.name, what) >= loss)
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// request asks a station something, as framework/cluster does. Begun says that it may have heard it.
func (w *world) request(ctx context.Context, from *run, name id.Station, path string, question, answer any) (begun bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(from.ctx, cancel)()
	q, raw := question.([]byte)
	if !raw {
		q = text(question)
	}
	what := path
	if path == "call" {
		what = string(q) // of several at the same moment each has its own fate
	}
	broken := func() error {
		pause(ctx, brokenAfter)
		return errs.New(errs.Unavailable, "home_down", "The station %q does not answer.", name)
	}
	to := w.machine(from.station, name)
	if to == nil || !w.travel(ctx, from.station, to, what) {
		return false, broken()
	}
	at := to.now()
	if at == nil {
		return false, errs.New(errs.Unavailable, "home_down", "The station %q is down.", to.name)
	}
	served, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(at.ctx, stop)()
	a, failed := at.answer(served, from.name, path, q)
	if at.ctx.Err() != nil {
		return true, errs.New(errs.Unavailable, "home_down", "The station %q went down.", to.name)
	}
	if !w.travel(ctx, to, from.station, what) {
		return true, broken()
	}
	if failed != nil || answer == nil {
		return true, failed
	}
	return true, json.Unmarshal(text(a), answer)
}

func text(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // all that travels has a text
	}
	return b
}

// connect says to each station whether it reaches a leader: a voter that reaches most voters.
func (w *world) connect() {
	for _, s := range w.stations {
		if w.leader(s) == nil {
			s.store.Disconnect()
		} else {
			s.store.Connect()
		}
	}
}

func (w *world) leader(s *station) *station {
	voters := w.stations[:min(3, len(w.stations)-1+len(w.stations)%2)]
	for _, l := range voters {
		n := 0
		for _, v := range voters {
			if w.linked(l, v) {
				n++
			}
		}
		if 2*n > len(voters) && w.linked(s, l) {
			return l
		}
	}
	return nil
}

func (w *world) linked(a, b *station) bool {
	if a.now() == nil || b.now() == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return a == b || !w.cut[way{a.name, b.name}] && !w.cut[way{b.name, a.name}]
}

// set cuts or mends ways.
func (w *world) set(cut bool, ways ...way) {
	w.mu.Lock()
	for _, at := range ways {
		w.cut[at] = cut
	}
	w.mu.Unlock()
	w.connect()
}
