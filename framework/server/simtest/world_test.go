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

// world holds the stations and the network between them. Every random choice depends only on the seed and on the event,
// not on the order in which goroutines run within the same simulated instant.
type world struct {
	t        *testing.T
	seed     int64
	folder   string
	plant    string // a fault that the checker must detect
	stations []*station
	registry *clustertest.Memory
	checker  checker
	lives    *lives // nil unless the object is a script with instances
	began    time.Time
	wiping   atomic.Bool // a station's disk is being replaced
	cloning  atomic.Bool
	forced   atomic.Bool  // a station was removed although it had data
	silent   atomic.Bool  // storage may fail to acknowledge a commit
	calls    atomic.Int64 // counts the calls sent through clones

	mu     sync.Mutex
	clone  *clone // nil while there is none
	cut    map[link]bool
	loss   int // messages lost per 1000
	chosen map[string]int
	trace  strings.Builder

	allDamage []*damage
}

// link is one direction of the connection between two stations.
type link struct{ from, to id.Station }

// tracef adds a line to the history's trace.
func (w *world) tracef(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fmt.Fprintf(&w.trace, "%8.3fs  %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
}

// random returns a pseudorandom number below n for the next event with the given name. Changing a name changes the histories.
func (w *world) random(n int, name string, args ...any) int {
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

// brokenAfter is how long a station waits for an unreachable peer.
const brokenAfter = 3 * time.Second

// travel waits for a message's network latency, and reports whether the message arrives.
func (w *world) travel(ctx context.Context, from, to *station, what string) bool {
	const most = 1500 * int(time.Millisecond)
	took := 1 + w.random(10*int(time.Millisecond), "time %s %s %s", from.name, to.name, what)
	if w.random(50, "slow %s %s %s", from.name, to.name, what) == 0 {
		took = w.random(most, "how slow %s %s %s", from.name, to.name, what)
	}
	pause(ctx, time.Duration(took))
	w.mu.Lock()
	lost := w.cut[link{from.name, to.name}]
	loss := w.loss
	w.mu.Unlock()
	return ctx.Err() == nil && !lost && (loss == 0 || w.random(1000, "loss %s %s %s", from.name, to.name, what) >= loss)
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// request sends a request to a station, as framework/cluster does. begun reports whether the station might have received the request.
func (w *world) request(ctx context.Context, from *run, name id.Station, path string, request, response any) (begun bool, err error) {
	// After a crash, a select may choose pending work over cancellation. That work must not consume the next run's random numbers.
	if from.ctx.Err() != nil {
		return false, errDown
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(from.ctx, cancel)()
	q, raw := request.([]byte)
	if !raw {
		q = text(request)
	}
	what := path + operationOf(ctx)
	broken := func() error {
		pause(ctx, brokenAfter)
		return errs.New(errs.Unavailable, "home_down", "The station %q is unreachable.", name)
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
	a, failed := at.handle(served, from.name, path, q)
	if at.ctx.Err() != nil {
		return true, errs.New(errs.Unavailable, "home_down", "The station %q went down.", to.name)
	}
	if !w.travel(ctx, to, from.station, what) {
		return true, broken()
	}
	if failed != nil || response == nil {
		return true, failed
	}
	if to, raw := response.(*[]byte); raw {
		*to = a.([]byte)
		return true, nil
	}
	return true, json.Unmarshal(text(a), response)
}

func text(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // every message can be encoded
	}
	return b
}

// connect tells each station whether it can reach a leader. A leader is any voter that can reach a majority of the voters.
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
	members := w.members()
	voters := members[:min(3, len(members)-1+len(members)%2)]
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
	return a == b || !w.cut[link{a.name, b.name}] && !w.cut[link{b.name, a.name}]
}

// set cuts or restores links.
func (w *world) set(cut bool, ways ...link) {
	w.mu.Lock()
	for _, at := range ways {
		w.cut[at] = cut
	}
	w.mu.Unlock()
	w.connect()
}
