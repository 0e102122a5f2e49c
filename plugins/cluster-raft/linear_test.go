package clusterraft

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/testenv"
)

// keys are the keys that the clients change.
var keys = [2]string{"x", "y"}

// storeState is the model's state of the whole store.
type storeState struct {
	revision  uint64
	revisions [len(keys)]uint64
	values    [len(keys)]int
}

// operation is a client's request: a write of one value, or a read of all values.
type operation struct {
	key, value  int // value 0 means a read
	conditional bool
	revision    uint64 // the revision that the key must have, if conditional
}

// result is the outcome that the client observed.
type result struct {
	known   bool // false if the client gave up
	changed cluster.Changed
	read    storeState
}

var model = porcupine.Model{
	Init: func() any { return storeState{} },
	Step: func(state, input, output any) (bool, any) {
		w, o, r := state.(storeState), input.(operation), output.(result)
		if o.value == 0 {
			return !r.known || r.read == w, w
		}
		applied := !o.conditional || w.revisions[o.key] == o.revision
		if applied {
			w.revision++
			w.revisions[o.key], w.values[o.key] = w.revision, o.value
		}
		return !r.known || r.changed == cluster.Changed{Applied: applied, Revision: w.revision}, w
	},
	DescribeOperation: func(input, output any) string { return fmt.Sprintf("%+v -> %+v", input, output) },
}

// faults are bugs that a test injects to verify that the checker finds them.
type faults struct {
	newIDOnRetry  bool // a retry gets a new change ID
	skipCondition bool // conditions are not checked
	staleRead     bool // a former leader serves reads locally
}

// TestLinearizable checks that concurrent reads and writes are linearizable while leaders are killed, stations are partitioned, and a
// fifth of the responses are lost.
func TestLinearizable(t *testing.T) {
	random := testenv.Rand(t)
	for i := range testenv.Size(10, 200) {
		if h := newHistory(t, random, faults{}); !porcupine.CheckEvents(model, h.events) {
			t.Fatalf("history %d is not linearizable:\n%s", i, h)
		}
	}
}

func TestFaultsAreFound(t *testing.T) {
	for what, f := range map[string]faults{
		"a retry is applied twice":    {newIDOnRetry: true},
		"a condition is not checked":  {skipCondition: true},
		"an old leader serves a read": {staleRead: true},
	} {
		random := testenv.Rand(t)
		n := 1
		for ; n < 100 && porcupine.CheckEvents(model, newHistory(t, random, f).events); n++ {
		}
		if n == 100 {
			t.Errorf("all histories look linearizable although %s", what)
		}
		t.Logf("%s: found in history %d", what, n)
	}
}

// history records the clients' operations and results in order.
type history struct {
	*stations
	faults  faults
	random  *rand.Rand
	clients sync.WaitGroup

	mu     sync.Mutex
	events []porcupine.Event
}

// newHistory generates a history that covers about half a minute of simulated time.
func newHistory(t *testing.T, random *rand.Rand, f faults) *history {
	h := &history{faults: f, random: random}
	synctest.Test(t, func(t *testing.T) {
		h.stations = newThree(t)
		for client := range 4 {
			h.clients.Go(func() { h.client(client) })
		}
		done := make(chan struct{})
		go func() {
			h.clients.Wait()
			close(done)
		}()
		h.injectFailures(done)
	})
	return h
}

// upTo returns a random duration below limit.
func (h *history) upTo(limit time.Duration) time.Duration {
	return time.Duration(h.random.Int64N(int64(limit)))
}

func (h *history) String() (text string) {
	for _, e := range h.events {
		text += fmt.Sprintf("client %d: %d %+v\n", e.ClientId, e.Id, e.Value)
	}
	return text
}

func (h *history) note(client int, kind porcupine.EventKind, id int, value any) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if kind == porcupine.CallEvent {
		id = len(h.events)
	}
	h.events = append(h.events, porcupine.Event{ClientId: client, Kind: kind, Id: id, Value: value})
	return id
}

// injectFailures kills stations, partitions them or makes them take snapshots, one at a time.
func (h *history) injectFailures(done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-time.After(h.upTo(3 * time.Second)):
		}
		victim := h.ids()[h.random.IntN(3)]
		if h.random.IntN(3) > 0 {
			victim = h.leader()
		}
		switch h.random.IntN(3) {
		case 0:
			h.kill(victim)
			time.Sleep(h.upTo(4 * time.Second))
			h.start(cluster.Open{ID: victim})
		case 1:
			h.network.Disconnect(victim)
			time.Sleep(h.upTo(4 * time.Second))
			h.network.Connect(victim)
		case 2:
			_ = h.at(victim).node.Load().raft.Snapshot().Error() // fails if there is nothing new to snapshot
		}
	}
}

// client performs a sequence of operations. Client 0 only reads.
func (h *history) client(number int) {
	var last storeState
	var leader string // the last leader known to the client
	for n := range 20 {
		time.Sleep(h.upTo(500 * time.Millisecond))
		o := operation{key: h.random.IntN(len(keys))}
		if number > 0 && h.random.IntN(3) > 0 {
			o.value, o.conditional = number*100+n+1, h.random.IntN(2) > 0
			o.revision = last.revisions[o.key]
		}
		id := h.note(number, porcupine.CallEvent, 0, o)
		r := h.submit(fmt.Sprintf("%d-%d", number, n), o, &leader)
		if r.known {
			h.note(number, porcupine.ReturnEvent, id, r)
		} else {
			defer h.note(number, porcupine.ReturnEvent, id, r) // the operation may still take effect
			return
		}
		if o.value == 0 {
			last = r.read
		}
	}
}

// submit sends an operation to random stations until the outcome is known.
func (h *history) submit(id string, o operation, leader *string) result {
	c := cluster.Change{ID: id}
	if o.value > 0 {
		c.Put = map[string]json.RawMessage{keys[o.key]: json.RawMessage(strconv.Itoa(o.value))}
	}
	if o.conditional && !h.faults.skipCondition {
		c.If = map[string]uint64{keys[o.key]: o.revision}
	}
	if old := h.at(*leader); old != nil && o.value == 0 && h.faults.staleRead {
		return result{known: true, read: old.storeState()}
	}
	for try := range 200 {
		if h.faults.newIDOnRetry {
			c.ID = fmt.Sprintf("%s-%d", id, try)
		}
		ids := h.ids()
		at := ids[h.random.IntN(len(ids))]
		r := h.at(at)
		if r == nil {
			continue // the station was just killed
		}
		changed, err := r.Change(h.Context(), c)
		if err == nil && h.random.IntN(5) > 0 {
			*leader = at
			return result{known: true, changed: changed, read: r.storeState()}
		}
		time.Sleep(h.upTo(100 * time.Millisecond))
	}
	return result{}
}

// storeState returns the station's state, which is up to date if the station has just committed a change.
func (r *Raft) storeState() (w storeState) {
	news, _ := r.state.Since(0)
	w.revision = news.Revision
	for i, key := range keys {
		w.revisions[i] = news.Items[key].Revision
		w.values[i], _ = strconv.Atoi(string(news.Items[key].Value)) // zero for a missing key
	}
	return w
}
