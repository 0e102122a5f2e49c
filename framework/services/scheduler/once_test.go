package scheduler_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/kernel/kerneltest"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/services/dataedit"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// planRunner executes a plan: a string with one letter for each step. Every POST has a label that names its call or job
// attempt and its step, followed by a random and a state-derived value that would differ in a rerun.
const planRunner = `
local function run(plan, label)
  local before = state.get("n", 0)
  for i = 1, #plan do
    local step, rest, here = plan:sub(i, i), plan:sub(i + 1), label .. "." .. i
    if step == "w" then state.incr("n")
    elseif step == "g" then http.fetch{ url = "https://a.example/" .. state.get("n", 0) }
    elseif step == "l" then log.query{ limit = 1 } log.info("step")
    elseif step == "p" then
      local response = http.fetch{ url = "https://a.example", body = here .. " " .. crypto.uuid() .. " " .. before }
      assert(response, "no response")
      state.set("paid " .. here, true)
    elseif step == "j" then return schedule.after(0, "job", { plan = rest, label = here }, { retries = 2 })
    elseif step == "x" then error("planned failure")
    else
      local result, status = objects.call(step:lower(), "POST", { plan = rest, label = here })
      if status ~= 204 then fail(502, "nested", result.error) end
      return
    end
  end
end
function POST(request) run(request.plan, request.label) end
function job(request, call) run(request.plan, request.label .. "#" .. call.job.attempt) end`

// twoStations runs the objects a and b on one station and c on another, with a slow server and unreliable storage.
type twoStations struct {
	fakeMailer
	dispatchers map[id.Station]*kernel.Dispatcher
	faulty      atomic.Bool

	random *rand.Rand     // guarded by mu
	posts  map[string]int // by label; guarded by mu
}

func (w *twoStations) intN(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.random.IntN(n)
}

func (w *twoStations) Home(object id.Object) id.Station {
	if object == "c" {
		return "s2"
	}
	return "s1"
}

func (w *twoStations) Forward(ctx context.Context, to id.Station, c model.Call) (model.Result, error) {
	return w.dispatchers[to].Invoke(ctx, c)
}

func (w *twoStations) Do(_ context.Context, r *outgoing.Request) outgoing.Response {
	if label, _, isPost := strings.Cut(r.Body.String(), " "); isPost {
		w.mu.Lock()
		w.posts[label]++
		w.mu.Unlock()
	}
	time.Sleep(time.Duration(w.intN(400)) * time.Millisecond)
	return outgoing.Response{Status: 200}
}

func (w *twoStations) start(t *testing.T, station id.Station, program kernel.Program, objects ...id.Object) {
	memory := storagetest.NewMemory()
	memory.OnCommit = func(context.Context, []storage.Commit) error {
		time.Sleep(time.Duration(w.intN(5)) * time.Millisecond)
		if w.faulty.Load() && w.intN(10) == 0 {
			return errs.New(errs.Unavailable, "", "injected failure")
		}
		return nil
	}
	store := kerneltest.Open(t, memory, station)
	s := scheduler.New(scheduler.Options{})
	d := kerneltest.Start(t, kernel.Options{Station: station, Store: store, Peers: w, Jobs: s, Outgoing: w})
	w.dispatchers[station] = d
	for _, object := range objects {
		d.Serve(object, kernel.Source{Version: 1, Program: program})
	}
	s.Attach(dependencies(d, store))
	var running sync.WaitGroup
	running.Go(func() { s.Run(t.Context()) })
	t.Cleanup(running.Wait)
}

// TestSideEffectsHappenOnce runs overlapping calls, nested calls, jobs and operator changes on two stations. Each POST must
// reach the server at most once per call or job attempt, and exactly once if the call or attempt succeeded. Odd-numbered
// seeds add storage failures.
func TestSideEffectsHappenOnce(t *testing.T) {
	p, err := luahost.Compile([]byte(planRunner))
	if err != nil {
		t.Fatal(err)
	}
	for seed := range testenv.Size(10, 200) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &twoStations{
					dispatchers: map[id.Station]*kernel.Dispatcher{},
					random:      rand.New(rand.NewPCG(uint64(seed), 1)),
					posts:       map[string]int{},
				}
				w.start(t, "s1", kerneltest.Program{Lua: p}, "a", "b")
				w.start(t, "s2", kerneltest.Program{Lua: p}, "c")
				w.faulty.Store(seed%2 == 1)
				w.check(t, w.makeCalls(t, rand.New(rand.NewPCG(uint64(seed), 2))))
			})
		})
	}
}

type plannedCall struct {
	plan, label string
	err         error
}

func (w *twoStations) makeCalls(t *testing.T, random *rand.Rand) []plannedCall {
	const steps = "wwwggpppplABCjx"
	calls := make([]plannedCall, 80)
	var all sync.WaitGroup
	for i := range calls {
		c := &calls[i]
		c.label = fmt.Sprint("call", i)
		for range 1 + random.IntN(5) {
			c.plan += string(steps[random.IntN(len(steps))])
		}
		object := id.Object("abc"[random.IntN(3):][:1])
		d := w.dispatchers[w.Home(object)]
		all.Go(func() {
			body := fmt.Appendf(nil, `{"plan": %q, "label": %q}`, c.plan, c.label)
			_, c.err = d.Invoke(t.Context(), model.Call{Object: object, Method: "POST", Type: "application/json", Body: body})
		})
		if random.IntN(5) == 0 {
			all.Go(func() { // this write might time out while waiting for the lock
				change := model.StateChange{Object: object, Key: "n", Value: fmt.Append(nil, 1000*i)}
				_ = dataedit.Editor{Kernel: d}.SetState(t.Context(), change)
			})
		}
		time.Sleep(time.Duration(random.IntN(400)) * time.Millisecond)
	}
	all.Wait()
	time.Sleep(time.Minute)
	w.faulty.Store(false)
	time.Sleep(10 * time.Minute) // let the remaining jobs finish
	return calls
}

func (w *twoStations) check(t *testing.T, calls []plannedCall) {
	paid := map[string]bool{}
	for _, object := range []id.Object{"a", "b", "c"} {
		rows, _, err := w.dispatchers[w.Home(object)].State(t.Context(), model.StateQuery{Object: object, Prefix: "paid "})
		if err != nil {
			t.Fatal(err)
		}
		for _, row := range rows {
			paid[strings.TrimPrefix(row.Key, "paid ")] = true
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(paid) < 10 {
		t.Errorf("only %d requests were committed, too few for a meaningful check", len(paid))
	}
	for label := range paid {
		if w.posts[label] == 0 {
			t.Errorf("%s was committed but never sent", label)
		}
	}
	for label, n := range w.posts {
		if n > 1 {
			t.Errorf("%s was sent %d times", label, n)
		}
	}
	for _, c := range calls {
		invitesRetry := errs.Is(c.err, errs.Busy) || errs.Is(c.err, errs.Unavailable)
		for _, label := range c.postLabels() {
			if c.err == nil && !paid[label] {
				t.Errorf("%s (%s) succeeded, but %s was not committed", c.label, c.plan, label)
			}
			if invitesRetry && w.posts[label] > 0 {
				t.Errorf("%s (%s) sent %s and then returned %v", c.label, c.plan, label, c.err)
			}
		}
	}
}

// postLabels returns the labels of the POSTs that the call and its nested calls send if they succeed.
func (c plannedCall) postLabels() (labels []string) {
	label, position := c.label, 0
	for _, step := range c.plan {
		position++
		here := fmt.Sprint(label, ".", position)
		switch step {
		case 'p':
			labels = append(labels, here)
		case 'j':
			return labels
		case 'A', 'B', 'C':
			label, position = here, 0
		}
	}
	return labels
}
