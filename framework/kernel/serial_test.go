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

// planned does what a request says, step by step, and answers with what it has read. See data.replay.
const planned = `
local cache = {}
local hash = "$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ$AAAAAAAAAAAAAAAAAAAAAA"

function POST(request, call)
  local read, asked = json.array(), nil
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
    elseif what == "ask" then
      local answer, status = objects.call("quiet", "POST", { steps = step.steps })
      asked = status == 200 and answer or nil
    elseif what == "wait" then crypto.verify_password(time.now(), hash) -- so a second run waits, too
    elseif what == "hash" then crypto.hash_password("p" .. i)
    elseif what == "compute" then
      local done = time.now() + 0.012
      while time.now() < done do end
    elseif what == "fail" then fail(409, "planned", call.request_id .. " failed")
    end
  end
  return { read = read, asked = asked }
end`

type op struct {
	What  string `json:"what"`
	Key   string `json:"key,omitempty"`
	Steps []op   `json:"steps,omitempty"` // of the call that this one makes
}

// data is what an object has: the id of the call that set a key or put a file, and the newest entry of the log.
type data map[string]string

const newest = "newest entry"

// replay gives what a call reads that finds this data.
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
		case "newest": // of earlier calls
			read = append(read, d[newest])
		case "set", "put":
			own[s.Key] = call
		}
	}
	return read
}

// answer is what a call has read, and the call that it made.
type answer struct {
	Read  []string
	Asked *answer
}

// history is what an object has committed, in its order.
type history struct {
	logs     bool           // scripts read its log, so that entries count as changes
	sequence uint64         // of the last commit
	data     []data         // before the first change, and after each
	changes  map[string]int // the changes of calls, by their ids: data has them from this one on
	errors   []string
}

func (h *history) add(c *storage.Commit) {
	if c.Sequence != h.sequence+1 {
		return // it was built on one that the disk did not take, and is refused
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

// check says what is wrong with a call that began and was answered after so many changes.
func (h *history) check(call string, steps []op, began, answered int, read []string) string {
	fits := func(d data) bool { return slices.Equal(d.replay(call, steps), read) }
	at, wrote := h.changes[call]
	switch {
	case wrote && (at <= began || at > answered):
		return fmt.Sprintf("%s is change %d, began after %d and was answered after %d", call, at, began, answered)
	case wrote && !fits(h.data[at-1]):
		return fmt.Sprintf("%s is change %d; it did %v and read %q, but found %v", call, at, steps, read, h.data[at-1])
	case !wrote && !slices.ContainsFunc(h.data[began:answered+1], fits):
		return fmt.Sprintf("%s did %v and read %q, which was never so between the changes %d and %d: %v", call, steps, read, began, answered, h.data[began:answered+1])
	}
	return ""
}

// world is two objects on a disk that is slow, and that refuses some changes.
type world struct {
	*station
	mu      sync.Mutex
	batches int
	of      map[id.Object]*history

	random *rand.Rand
}

func newWorld(t *testing.T) *world {
	w := &world{random: testenv.Rand(t), of: map[id.Object]*history{}}
	for _, name := range []id.Object{"asked", "quiet"} {
		w.of[name] = &history{logs: name == "asked", data: []data{{}}, changes: map[string]int{}}
	}
	w.station = newStation(t, generousLimits(), func(m *storagetest.Memory) { m.OnCommit = w.commit })
	wait := func() { time.Sleep(time.Duration(w.random.IntN(3000)) * time.Microsecond) }
	for name := range w.of {
		w.Serve(name, kernel.Source{Version: 1, Program: &waiting{Program: compile(t, planned), before: wait}})
	}
	return w
}

func (w *world) commit(_ context.Context, commits []storage.Commit) error {
	time.Sleep(time.Millisecond) // so that calls see what is not stored yet
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.batches++; w.batches%10 == 0 {
		return errs.New(errs.Unavailable, "", "The disk is tired.")
	}
	for i := range commits {
		w.of[commits[i].Object].add(&commits[i])
	}
	return nil
}

// changes says how many changes the disk has of each object.
func (w *world) changes() map[id.Object]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := map[id.Object]int{}
	for name, h := range w.of {
		n[name] = len(h.data) - 1
	}
	return n
}

// call makes a call, and gives a function that checks it once all are over.
func (w *world) call(t *testing.T, name id.Object, call string, steps []op) (check func()) {
	body, err := json.Marshal(map[string]any{"steps": steps})
	if err != nil {
		t.Error(err)
	}
	began := w.changes()
	r, err := w.Invoke(t.Context(), model.Call{Object: name, Method: "POST", RequestID: call, Type: "application/json", Body: body})
	answered := w.changes()
	var got answer
	if err == nil {
		err = json.Unmarshal(r.Body, &got)
	}
	return func() {
		switch errs.KindOf(err) {
		case errs.Refused, errs.Unavailable, errs.Unknown: // the last if what it asked another object for is stored
			if slices.ContainsFunc(w.of[name].data, func(d data) bool { return slices.Contains(slices.Collect(maps.Values(d)), call) }) {
				t.Errorf("%s failed with %v, and changed something", call, err)
			}
			return
		}
		if err != nil {
			t.Errorf("%s: %v", call, err)
			return
		}
		if wrong := w.of[name].check(call, steps, began[name], answered[name], got.Read); wrong != "" {
			t.Error(wrong)
		}
		if got.Asked == nil {
			return
		}
		asked := steps[slices.IndexFunc(steps, func(s op) bool { return s.What == "ask" })]
		if wrong := w.of["quiet"].check(call, asked.Steps, began["quiet"], answered["quiet"], got.Asked.Read); wrong != "" {
			t.Error(wrong)
		}
	}
}

// Many calls read and write the same few keys and files, wait and compute. Each must have read what it finds if one runs after
// another, in the order of their changes. What was answered before a call began comes before it, and what an answer tells is stored.
func TestCallsLookAsIfOneRanAfterAnother(t *testing.T) {
	w := newWorld(t)
	w.call(t, "asked", "first", []op{{What: "newest"}})()
	const clients = 12
	checks := make([][]func(), clients)
	var wg sync.WaitGroup
	for client := range clients {
		random := rand.New(rand.NewPCG(w.random.Uint64(), 0))
		wg.Go(func() {
			for n := range testenv.Size(40, 400) {
				name, call := id.Object("asked"), fmt.Sprintf("%d-%d", client, n)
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

// randomSteps gives what a call does. An entry is a change in an object whose log is read, and else none.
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
	case n < 16 && name == "asked":
		steps = append(steps, op{What: "ask", Steps: randomSteps(random, "quiet")})
	}
	return append(steps, op{What: "get", Key: "k1"}, op{What: "cached", Key: "k2"})
}

// Calls of two objects wait, call the other object and wait again. None waits until its time is over.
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
				if answer := string(r.Body); err != nil || answer != "204" && answer != "508" {
					t.Errorf("the other object answers %s, %v", answer, err)
				}
			}
		})
	}
	wg.Wait()
}
