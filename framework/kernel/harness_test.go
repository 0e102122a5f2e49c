package kernel_test

import (
	"context"
	"encoding/json"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/kernel/kerneltest"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/framework/services/dataedit"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

const counter = `
function GET()
  local n = (state.get("count") or 0) + 1
  state.set("count", n)
  log.info("up", { n = n })
  return { count = n }
end
function PUT() return { count = state.get("count") or 0 } end
function POST(request)
  state.set("count", 1000)
  log.info("before")
  if request.how == "fail" then fail(409, "no_way", "not today") end
  if request.how == "spin" then while true do end end
  error("broken")
end
function DELETE() state.delete("count") end`

// fakeStore is an in-memory store that a test can take down, slow down or hook into.
type fakeStore struct {
	*storagetest.Memory
	*storagetest.Queued
	down atomic.Bool
	slow atomic.Int64 // how long Load takes, as a time.Duration
	lost atomic.Bool  // Load reports lost state

	only  id.Object    // if set, only this object loads slowly
	loads atomic.Int64 // number of slow loads that have started
	reads stateReads
}

func (d *fakeStore) Load(ctx context.Context, object id.Object) (storage.Object, error) {
	if d.only != "" && d.only != object {
		return d.Queued.Load(ctx, object)
	}
	d.loads.Add(1)
	select {
	case <-time.After(time.Duration(d.slow.Load())):
		o, err := d.Queued.Load(ctx, object)
		o.LostState = d.lost.Load()
		return o, err
	case <-ctx.Done():
		return storage.Object{}, ctx.Err()
	}
}

func (d *fakeStore) Up() bool { return !d.down.Load() }

type program struct {
	*luahost.Program
	limits luahost.Limits
}

func (p program) NewVM(yield func()) (kernel.VM, error) {
	return p.Program.NewVM(p.limits, yield)
}

// compile returns a program whose run time is limited only by the call's deadline.
func compile(t fataler, source string) kernel.Program {
	t.Helper()
	p, err := luahost.Compile([]byte(source))
	if err != nil {
		t.Fatal(err)
	}
	limits := luahost.DefaultLimits()
	limits.Steps, limits.Time = 1<<60, time.Hour
	return program{p, limits}
}

// station is a Dispatcher on an in-memory store.
type station struct {
	*kernel.Dispatcher
	*observe.Monitor
	scheduler.Queue
	dataedit.Editor
	disk *fakeStore
}

func newStation(t *testing.T, limits kernel.Limits, hooks func(*storagetest.Memory)) *station {
	t.Helper()
	m := storagetest.NewMemory()
	if hooks != nil {
		hooks(m)
	}
	return newStationOver(t, m, limits)
}

// newStationOver starts a station on an existing store, which outlives the station.
func newStationOver(t *testing.T, m *storagetest.Memory, limits kernel.Limits) *station {
	t.Helper()
	return newStationWith(t, m, kernel.Options{Station: "s1", Limits: limits})
}

// newStationWith starts a station with custom options.
func newStationWith(t *testing.T, m *storagetest.Memory, o kernel.Options) *station {
	t.Helper()
	opened := m.Open(t, plugin.Config{Station: o.Station, DataDir: "d" + string(o.Station)})
	d := &fakeStore{Memory: m, Queued: &storagetest.Queued{Storage: opened}}
	monitor := observe.NewMonitor(func(id.Object) string { return "" })
	o.Store, o.Observer = d, monitor
	s := &station{disk: d, Monitor: monitor, Dispatcher: kerneltest.Start(t, o)}
	s.Queue = scheduler.Queue{Kernel: s.Dispatcher}
	s.Editor = dataedit.Editor{Kernel: s.Dispatcher}
	return s
}

// put serves a script as version 1 of an object.
func (s *station) put(t fataler, name id.Object, source string) {
	t.Helper()
	s.Serve(name, kernel.Source{Version: 1, Program: compile(t, source)})
}

func (s *station) call(name id.Object, method string, query ...model.Field) (model.Result, error) {
	return s.Invoke(context.Background(), model.Call{Object: name, Method: method, RequestID: "r1", Query: query})
}

// count decodes {"count": n} from a response.
func count(t *testing.T, r model.Result) int {
	t.Helper()
	var v struct{ Count int }
	if err := json.Unmarshal(r.Body, &v); err != nil {
		t.Fatalf("response %q: %v", r.Body, err)
	}
	return v.Count
}

func (s *station) mustCount(t *testing.T, name id.Object, method string) int {
	t.Helper()
	r, err := s.call(name, method)
	if err != nil {
		t.Fatalf("%s %s: %v", method, name, err)
	}
	return count(t, r)
}

func wantKind(t *testing.T, err error, k errs.Kind) {
	t.Helper()
	if !errs.Is(err, k) {
		t.Fatalf("got error %v, want kind %v", err, k)
	}
}

func (s *station) logs(t *testing.T, name id.Object) []storage.Entry {
	t.Helper()
	p, err := s.disk.Logs(t.Context(), storage.LogsQuery{Object: name, Limit: storage.MaxPage, Oldest: true})
	if err != nil {
		t.Fatal(err)
	}
	return p.Entries
}

// commitGate is a storage hook that blocks each batch until the test supplies its result.
type commitGate struct {
	entered chan []storage.Commit // receives each batch as it arrives
	verdict chan error            // the result for the next batch
}

func newGate() *commitGate {
	return &commitGate{entered: make(chan []storage.Commit, 100), verdict: make(chan error, 100)}
}

func (g *commitGate) hook(_ context.Context, c []storage.Commit) error {
	g.entered <- append([]storage.Commit(nil), c...)
	return <-g.verdict
}

// holdMailbox keeps an object's tasks from running until release is called, which returns a channel for the result of Hold.
func (s *station) holdMailbox(t *testing.T, object id.Object) (release func() <-chan error) {
	t.Helper()
	held, released, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() { result <- s.Hold(context.Background(), object, func() { close(held); <-released }) }()
	await(t, held)
	return func() <-chan error { close(released); return result }
}

// hold starts a call that blocks until the gate opens, because the call reads the object's log while a log entry is in flight.
func (s *station) hold(t *testing.T, g *commitGate, object id.Object) <-chan outcome {
	t.Helper()
	s.put(t, object, `
function POST() log.info("in flight") end
function GET() return #log.query{} end
function PUT() state.set("ran", true) end
function DELETE() return { count = state.get("ran") and 1 or 0 } end`)
	_ = s.start(object, "POST")
	await(t, g.entered)
	testenv.Until(t, "the call has left the mailbox", func() bool { return !s.Busy(object) })
	held := s.start(object, "GET")
	testenv.Until(t, "the call runs", func() bool {
		st, err := s.Status(object)
		return err == nil && st.Running && st.Queued == 0
	})
	return held
}

// await receives from c, or fails the test after a timeout.
func await[T any](t *testing.T, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(testenv.Patience):
		t.Fatal("timed out waiting on a channel")
		panic("unreachable")
	}
}

// outcome is the result of a background call.
type outcome struct {
	result model.Result
	err    error
}

func (s *station) start(name id.Object, method string, query ...model.Field) <-chan outcome {
	c := make(chan outcome, 1)
	go func() {
		r, err := s.call(name, method, query...)
		c <- outcome{r, err}
	}()
	return c
}

// goroutine returns the ID of the current goroutine.
func goroutine() string {
	stack := make([]byte, 64)
	return strings.Fields(string(stack[:runtime.Stack(stack, false)]))[1]
}

func (program) HasSchedules() bool { return true }

func (program) History() *history.Policy { return &history.Policy{} }
func (program) Recorded() bool           { return true }

// withoutHistory returns the changes that are not part of the history.
func withoutHistory(changes []storage.StateChange) []storage.StateChange {
	return slices.DeleteFunc(slices.Clone(changes), func(c storage.StateChange) bool { return keyspace.IsHistory(c.Key) })
}

// wantTimeout fails unless a call ran out of time. On a busy machine, the call may have spent that time waiting to start.
func wantTimeout(t *testing.T, err error) {
	t.Helper()
	if !kernel.IsQueueTimeout(err) {
		wantKind(t, err, errs.Timeout)
	}
}
