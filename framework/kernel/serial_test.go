package kernel_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// planned is a script that runs the steps listed in the request and returns the values read by those steps. See data.replay.
const planned = `
local cache = {}
local hash = "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA"

function POST(request, call)
  local read, nested = json.array(), nil
  local function saw(value) read[#read + 1] = value or "" end
  for i, step in ipairs(request.steps) do
    local what, key = step.what, step.key
    if what == "get" then saw(state.get(key))
    elseif what == "cached" then
      cache[key] = cache[key] or state.get(key)
      saw(cache[key])
    elseif what == "all" then
      local all = state.all()
      for n = 1, 4 do saw(all["k" .. n]) end
    elseif what == "set" then
      state.set(key, call.request_id)
      cache[key] = nil
    elseif what == "put" then files.put(key, call.request_id)
    elseif what == "read" then saw(files.get(key))
    elseif what == "stat" then saw((files.stat(key) or {}).hash)
    elseif what == "log" then log.info(call.request_id .. " " .. i)
    elseif what == "newest" then saw((log.query{ limit = 1 }[1] or {}).message)
    elseif what == "call" then
      local result, status = objects.call("quiet", "POST", { steps = step.steps })
      nested = status == 200 and result or nil
    elseif what == "wait" then crypto.verify_password(time.now(), hash) -- a new argument, so a retry waits too
    elseif what == "hash" then crypto.hash_password("p" .. i)
    elseif what == "compute" then
      local done = time.now() + 0.012
      while time.now() < done do end
    elseif what == "fail" then fail(409, "planned", call.request_id .. " failed")
    end
  end
  return { read = read, nested = nested }
end`

type op struct {
	What  string `json:"what"`
	Key   string `json:"key,omitempty"`
	Steps []op   `json:"steps,omitempty"` // the steps of a nested call
}

// data models an object: the ID of the call that last wrote each key or file, and the newest log entry.
type data map[string]string

const newest = "newest entry"

// replay returns the values that a call would read if it started from state d.
func (d data) replay(call string, steps []op) (read []string) {
	own := maps.Clone(d)
	for _, s := range steps {
		switch s.What {
		case "get", "cached", "read":
			read = append(read, own[s.Key])
		case "all":
			read = append(read, own["k1"], own["k2"], own["k3"], own["k4"])
		case "stat":
			hash := ""
			if own[s.Key] != "" {
				hash = storage.Hash([]byte(own[s.Key]))
			}
			read = append(read, hash)
		case "newest": // only earlier calls' log entries are visible
			read = append(read, d[newest])
		case "set", "put":
			own[s.Key] = call
		}
	}
	return read
}

// readResult holds the values that a call and its nested call have read.
type readResult struct {
	Read   []string
	Nested *readResult
}

// callHistory is the sequence of an object's committed states.
type callHistory struct {
	logs     bool           // scripts read the object's log, so log entries count as changes
	sequence uint64         // sequence number of the last commit
	data     []data         // the initial state, and the state after each change
	changes  map[string]int // for each call ID, the index in data of the state that the call produced
	errors   []string
}

func (h *callHistory) add(c *storage.Commit) {
	if c.Sequence != h.sequence+1 {
		return // the commit builds on a failed commit, so storage rejects it
	}
	h.sequence++
	now := maps.Clone(h.data[len(h.data)-1])
	for _, change := range c.State {
		now[change.Key] = strings.Trim(string(change.Value), `"`)
	}
	for _, change := range c.Files {
		now[change.Name] = c.RequestID
	}
	if h.logs && len(c.Entries) > 0 {
		now[newest] = c.Entries[len(c.Entries)-1].Message
	}
	if maps.Equal(now, h.data[len(h.data)-1]) {
		return
	}
	if h.changes[c.RequestID] > 0 {
		h.errors = append(h.errors, c.RequestID+" was committed twice")
	}
	h.changes[c.RequestID] = len(h.data)
	h.data = append(h.data, now)
}

// check describes how a call violates serializability, or returns "" if it does not. began and ended are the number of
// changes that the object had when the call started and ended.
func (h *callHistory) check(call string, steps []op, began, ended int, read []string) string {
	fits := func(d data) bool { return slices.Equal(d.replay(call, steps), read) }
	at, wrote := h.changes[call]
	switch {
	case wrote && (at <= began || at > ended):
		return fmt.Sprintf("%s is change %d, but it ran between changes %d and %d", call, at, began, ended)
	case wrote && !fits(h.data[at-1]):
		return fmt.Sprintf("%s is change %d; it ran %v and read %q, but the state was %v", call, at, steps, read, h.data[at-1])
	case !wrote && !slices.ContainsFunc(h.data[began:ended+1], fits):
		return fmt.Sprintf("%s ran %v and read %q, which matches no state between changes %d and %d: %v",
			call, steps, read, began, ended, h.data[began:ended+1])
	}
	return ""
}

// serialFixture holds two objects on a slow store that rejects some batches.
type serialFixture struct {
	*station
	mu      sync.Mutex
	batches int
	of      map[id.Object]*callHistory

	random *rand.Rand
}

func newSerialFixture(t *testing.T) *serialFixture {
	w := &serialFixture{random: testenv.Rand(t), of: map[id.Object]*callHistory{}}
	for _, name := range []id.Object{"outer", "quiet"} {
		w.of[name] = &callHistory{logs: name == "outer", data: []data{{}}, changes: map[string]int{}}
	}
	w.station = newStation(t, generousLimits(), func(m *storagetest.Memory) { m.OnCommit = w.commit })
	wait := func() { time.Sleep(time.Duration(w.random.IntN(3000)) * time.Microsecond) }
	for name := range w.of {
		w.Serve(name, kernel.Source{Version: 1, Program: &hookedProgram{Program: compile(t, planned), before: wait}})
	}
	return w
}

func (w *serialFixture) commit(_ context.Context, commits []storage.Commit) error {
	time.Sleep(time.Millisecond) // give calls a chance to read data that is not stored yet
	w.mu.Lock()
	defer w.mu.Unlock()
	w.batches++
	if w.batches%10 == 0 {
		return errs.New(errs.Unavailable, "", "injected failure")
	}
	for i := range commits {
		w.of[commits[i].Object].add(&commits[i])
	}
	return nil
}

// changes returns the number of stored changes for each object.
func (w *serialFixture) changes() map[id.Object]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := map[id.Object]int{}
	for name, h := range w.of {
		n[name] = len(h.data) - 1
	}
	return n
}

// call makes a call and returns a function that verifies the result. Run that function after all calls have ended.
func (w *serialFixture) call(t *testing.T, name id.Object, call string, steps []op) (check func()) {
	body, err := json.Marshal(map[string]any{"steps": steps})
	if err != nil {
		t.Error(err)
	}
	began := w.changes()
	r, err := w.Invoke(t.Context(), model.Call{Object: name, Method: "POST", RequestID: call, Type: "application/json", Body: body})
	ended := w.changes()
	var got readResult
	if err == nil {
		err = json.Unmarshal(r.Body, &got)
	}
	return func() {
		switch errs.KindOf(err) {
		case errs.Refused, errs.Unavailable, errs.Unknown: // errs.Unknown occurs if the nested call's commit was stored
			if slices.ContainsFunc(w.of[name].data, func(d data) bool { return slices.Contains(slices.Collect(maps.Values(d)), call) }) {
				t.Errorf("%s failed with %v, but changed something", call, err)
			}
			return
		}
		if err != nil {
			t.Errorf("%s: %v", call, err)
			return
		}
		if wrong := w.of[name].check(call, steps, began[name], ended[name], got.Read); wrong != "" {
			t.Error(wrong)
		}
		if got.Nested == nil {
			return
		}
		nested := steps[slices.IndexFunc(steps, func(s op) bool { return s.What == "call" })]
		if wrong := w.of["quiet"].check(call, nested.Steps, began["quiet"], ended["quiet"], got.Nested.Read); wrong != "" {
			t.Error(wrong)
		}
	}
}

// TestCallsAreSerializable runs many calls that read and write a few keys and files, wait, and compute. Each call must
// read the same values as if all calls had run serially in commit order. That order must be consistent with real time,
// and every response must reflect only durable data.
func TestCallsAreSerializable(t *testing.T) {
	w := newSerialFixture(t)
	w.call(t, "outer", "first", []op{{What: "newest"}})()
	const clients = 12
	checks := make([][]func(), clients)
	var wg sync.WaitGroup
	for client := range clients {
		random := rand.New(rand.NewPCG(w.random.Uint64(), 0))
		wg.Go(func() {
			for n := range testenv.Size(40, 400) {
				name, call := id.Object("outer"), fmt.Sprintf("%d-%d", client, n)
				if random.IntN(2) == 0 {
					name = "quiet"
				}
				checks[client] = append(checks[client], w.call(t, name, call, randomSteps(random, name)))
			}
		})
	}
	wg.Wait()
	for _, check := range slices.Concat(checks...) {
		check()
	}
	for name, h := range w.of {
		for _, wrong := range h.errors {
			t.Errorf("%s: %s", name, wrong)
		}
		t.Logf("%s has changed %d times", name, len(h.data)-1)
	}
}

// randomSteps returns random steps for a call. A log entry counts as a change only in the object whose log is read.
func randomSteps(random *rand.Rand, name id.Object) (steps []op) {
	kinds := "get get cached cached stat read wait wait wait "
	writes := random.IntN(3) == 0
	switch {
	case name == "quiet":
		kinds += "log log "
	case writes:
		kinds += "newest log "
	default:
		kinds += "newest "
	}
	if writes {
		kinds += "set set set put"
	}
	all := strings.Fields(kinds)
	steps = append(steps, op{What: "all"})
	for range 2 + random.IntN(5) {
		s := op{What: all[random.IntN(len(all))]}
		switch s.What {
		case "get", "cached", "set":
			s.Key = fmt.Sprint("k", 1+random.IntN(4))
		case "stat", "read", "put":
			s.Key = fmt.Sprint("f", 1+random.IntN(2))
		}
		steps = append(steps, s)
	}
	switch n := random.IntN(100); {
	case n < 2:
		steps = append(steps, op{What: "compute"})
	case n < 3:
		steps = append(steps, op{What: "hash"})
	case n < 6:
		return append(steps, op{What: "fail"})
	case n < 16 && name == "outer":
		steps = append(steps, op{What: "call", Steps: randomSteps(random, "quiet")})
	}
	return append(steps, op{What: "get", Key: "k1"}, op{What: "cached", Key: "k2"})
}

// TestDetachedCallsDoNotWaitForEachOther checks that no call times out when two objects each wait, call the other
// object, and wait again.
func TestDetachedCallsDoNotWaitForEachOther(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	for name, other := range map[id.Object]string{"x": "y", "y": "x"} {
		s.put(t, name, `
local function wait() crypto.verify_password("p", "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA") end
function POST()
  wait()
  local _, status = objects.call("`+other+`", "PUT", {})
  state.incr("n")
  return status
end
function PUT() wait(); state.incr("n"); wait() end`)
	}
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			for range testenv.Size(40, 400) {
				r, err := s.call([]id.Object{"x", "y"}[i%2], "POST")
				if status := string(r.Body); err != nil || status != "204" && status != "508" {
					t.Errorf("the nested call returned %s, %v; want 204 or 508", status, err)
				}
			}
		})
	}
	wg.Wait()
}
