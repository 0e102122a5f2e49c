package scheduler_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// machine is what outlives a station: its disk, and what jobs have done elsewhere.
type machine struct {
	t     *testing.T
	disk  *storagetest.Memory
	notes string
	away  atomic.Bool  // another station runs the objects
	asked atomic.Int64 // whether it does

	mu  sync.Mutex
	ran map[string][]time.Time // when each job began
	run *run
}

// run is a station from its start to its end.
type run struct {
	*machine
	storage.Storage
	queued   *storagetest.Queued
	dispatch *kernel.Dispatcher
	loaded   map[id.Object]int
	ended    atomic.Bool
	killed   []byte // what the notes were then
	stop     func()
}

func newMachine(t *testing.T) *machine {
	return &machine{t: t, disk: storagetest.NewMemory(), notes: filepath.Join(t.TempDir(), "notes"), ran: map[string][]time.Time{}}
}

// start starts a station, with its objects.
func (m *machine) start(objects ...id.Object) *run {
	r := &run{machine: m, Storage: m.disk.New(), loaded: map[id.Object]int{}}
	r.queued = &storagetest.Queued{Storage: r.Storage}
	if err := r.Configure(m.t.Context(), plugin.Config{Station: "s1", DataDir: "data"}); err != nil {
		m.t.Fatal(err)
	}
	s := scheduler.New()
	log := slog.New(slog.NewTextHandler(m.t.Output(), nil))
	r.dispatch = kernel.New(kernel.Options{Station: "s1", Store: r, Log: log, Limits: kernel.DefaultLimits(), Clock: hlc.NewClock(time.Now, 0), Jobs: s})
	for _, o := range objects {
		r.dispatch.Serve(o, kernel.Source{Version: 1, Program: program{r}})
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.Run(ctx, scheduler.Options{Queue: scheduler.Queue{Kernel: r.dispatch}, Store: r, IsHome: m.isHome, RunningJobsFile: m.notes, Log: log})
	}()
	r.stop = func() {
		cancel()
		<-done
		if err := r.dispatch.Close(context.Background()); err != nil && !r.ended.Load() {
			m.t.Error(err)
		}
		_ = r.Storage.Close(context.Background()) // the next one could not open the folder
		if r.killed != nil {
			if err := os.WriteFile(m.notes, r.killed, 0o600); err != nil {
				m.t.Error(err)
			}
		}
	}
	m.run = r
	return r
}

func (m *machine) isHome(id.Object) bool {
	m.asked.Add(1)
	return !m.away.Load()
}

// kill ends the station: from now on it stores nothing. Call stop to get rid of what is left of it.
func (r *run) kill() {
	if r.ended.Swap(true) {
		return
	}
	r.killed, _ = os.ReadFile(r.notes)
	r.disk.Crash()
}

func (r *run) Up() bool { return !r.ended.Load() }

func (r *run) Begin(commits []storage.Commit, done func([]error)) { r.queued.Begin(commits, done) }

func (r *run) Load(ctx context.Context, object id.Object) (storage.Object, error) {
	r.mu.Lock()
	r.loaded[object]++
	r.mu.Unlock()
	return r.Storage.Load(ctx, object)
}

// add schedules a job, in a call.
func (r *run) add(object id.Object, after time.Duration, function, name string) {
	r.t.Helper()
	body := fmt.Sprint(int64(after), " ", function, " ", name)
	if _, err := r.dispatch.Invoke(r.t.Context(), model.Call{Object: object, Method: "POST", Body: []byte(body)}); err != nil {
		r.t.Fatal(err)
	}
}

// done gives how often each job of an object has changed it.
func (r *run) done(object id.Object) string {
	r.t.Helper()
	state, _, err := r.dispatch.State(r.t.Context(), model.StateQuery{Object: object})
	if err != nil {
		r.t.Fatal(err)
	}
	var all []string
	for _, c := range state {
		all = append(all, c.Key+" "+string(c.Value))
	}
	return strings.Join(all, ", ")
}

// program is a script. Each job adds 1 to the key with its name, and then does what its function says.
type program struct{ *run }

func (p program) NewVM(func()) (kernel.VM, error)   { return p, nil }
func (program) HasSchedules() bool                  { return false }
func (program) Recorded() bool                      { return true }
func (program) Schedules() ([]jobs.Schedule, error) { return nil, nil }
func (program) Size() int                           { return 1 }
func (program) Spent() bool                         { return false }
func (program) Close()                              {}

func (p program) Call(_ context.Context, o model.Object, r model.Request) (model.Result, error) {
	j := r.Call.Job
	if j == nil {
		var after time.Duration
		next := jobs.Job{Retries: 3}
		if _, err := fmt.Sscan(string(r.Call.Body), (*int64)(&after), &next.Run, &next.Name); err != nil {
			return model.Result{}, err
		}
		next.ID, next.Due = next.Name, time.Now().Add(after)
		return model.Result{}, o.Schedule(next)
	}
	if p.ended.Load() {
		return model.Result{}, errs.New(errs.Unavailable, "", "The station was killed.")
	}
	p.mu.Lock()
	p.ran[j.Name] = append(p.ran[j.Name], time.Now())
	p.mu.Unlock()
	value, _ := o.Get(j.Name)
	if err := o.Set(j.Name, append(slices.Clone(value), '1')); err != nil {
		return model.Result{}, err
	}
	switch j.Run {
	case "slow":
		time.Sleep(time.Second)
	case "fail":
		return model.Result{}, errs.New(errs.Script, "", "no")
	case "again":
		return model.Result{}, o.Schedule(jobs.Job{Name: j.Name, ID: j.ID, Run: j.Run, Due: time.Now()})
	case "kill":
		p.kill()
	}
	return model.Result{}, nil
}

// A job that kills the station is given up. Those that ran beside it have changed their objects once, and so have all others.
func TestKillingJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		objects := []id.Object{"a", "b", "c"}
		r := m.start(objects...)
		r.add("a", time.Minute, "kill", "killer")
		r.add("a", time.Minute+1, "slow", "same")
		r.add("b", time.Minute-time.Second/2, "slow", "beside")
		r.add("c", time.Hour, "slow", "later")
		kills := 0
		for time.Sleep(2 * time.Minute); r.ended.Load(); time.Sleep(2 * time.Minute) {
			if kills++; kills > 10 {
				t.Fatal("it goes on for ever")
			}
			r.stop()
			r = m.start(objects...)
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		if a, b, c := r.done("a"), r.done("b"), r.done("c"); kills != 5 || a != "same 1" || b != "beside 1" || c != "later 1" {
			t.Errorf("after %d kills the objects have %q, %q and %q", kills, a, b, c)
		}
		for name, times := range m.ran {
			if len(times) != map[string]int{"killer": 5, "beside": 2, "same": 1, "later": 1}[name] {
				t.Errorf("%s ran %d times", name, len(times))
			}
		}
		r.stop()
	})
}

// Only objects that have something to do are read.
func TestStartReadsFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		var objects []id.Object
		for i := range testenv.Size(1000, 100_000) {
			objects = append(objects, id.Object(fmt.Sprint("o", i)))
		}
		r := m.start(objects...)
		for _, o := range objects {
			r.add(o, 0, "count", "once")
		}
		for _, o := range objects[:10] {
			r.add(o, time.Hour, "count", "later")
		}
		time.Sleep(time.Second)
		r.stop()
		r = m.start(objects...)
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if got := slices.Sorted(maps.Keys(r.loaded)); !slices.Equal(got, objects[:10]) {
			t.Errorf("the station has read %v", got)
		}
		r.stop()
	})
}

// A station that stops waits for the jobs that run, and starts no others.
func TestStopWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		r := m.start("a")
		r.add("a", time.Second, "slow", "one")
		r.add("a", time.Second+1, "slow", "two")
		time.Sleep(1500 * time.Millisecond)
		began := time.Now()
		r.stop()
		if took := time.Since(began); took != time.Second/2 {
			t.Errorf("it takes %v", took)
		}
		r = m.start("a")
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if got := r.done("a"); got != "one 1, two 1" || len(m.ran["one"]) != 1 {
			t.Errorf("got %s; the first job ran %d times", got, len(m.ran["one"]))
		}
		r.stop()
	})
}

// A station that is not the home runs nothing, and does not ask all the time.
func TestElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		r := m.start("a")
		m.away.Store(true)
		r.add("a", time.Second, "count", "one")
		time.Sleep(time.Minute + time.Second/2)
		if got, asked := r.done("a"), m.asked.Load(); got != "" || asked > 60 {
			t.Errorf("it has run %q, and asked %d times", got, asked)
		}
		m.away.Store(false)
		time.Sleep(time.Second)
		if got := r.done("a"); got != "one 1" {
			t.Errorf("it has run %q", got)
		}
		r.stop()
	})
}

// A job of an object that is out of service waits, and costs nothing.
func TestOutOfService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		r := m.start("a")
		r.add("a", time.Second, "count", "one")
		r.stop()
		r = m.start()
		m.asked.Store(0)
		time.Sleep(time.Hour)
		if asked := m.asked.Load(); asked > 100 {
			t.Errorf("the station has looked %d times in an hour", asked)
		}
		r.dispatch.Serve("a", kernel.Source{Version: 1, Program: program{r}})
		time.Sleep(time.Minute)
		if got := r.done("a"); got != "one 1" {
			t.Errorf("back in service it has run %q", got)
		}
		r.stop()
	})
}

// Objects that act again and again at once share what the station has left for them. Others act at their time.
func TestRestless(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		var objects []id.Object
		for i := range 50 {
			objects = append(objects, id.Object(fmt.Sprint("o", i)))
		}
		r := m.start(append(objects, "calm")...)
		began := time.Now()
		r.add("calm", 10*time.Second, "count", "calm")
		for _, o := range objects {
			r.add(o, 0, "again", string(o))
		}
		time.Sleep(20 * time.Second)
		synctest.Wait()
		if late := m.ran["calm"][0].Sub(began.Add(10 * time.Second)); late > 10*time.Millisecond {
			t.Errorf("another object acts %v late", late)
		}
		for _, o := range objects {
			if n := len(m.ran[string(o)]); n < 35 || n > 45 { // 20 s * 100 / 50
				t.Errorf("%s has acted %d times", o, n)
			}
		}
		r.stop()
	})
}

// A job runs though nobody knew whether the call that scheduled it was stored.
func TestLostAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		var lose atomic.Bool
		m.disk.AfterCommit = func(context.Context, []storage.Commit) error {
			if lose.Swap(false) {
				return errs.New(errs.Unavailable, "", "Storage went away.")
			}
			return nil
		}
		r := m.start("a")
		time.Sleep(time.Second) // until it has listed what is due
		lose.Store(true)
		_, err := r.dispatch.Invoke(t.Context(), model.Call{Object: "a", Method: "POST", Body: fmt.Append(nil, int64(time.Minute), " count one")})
		if !errs.Is(err, errs.Unknown) {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		if len(m.ran["one"]) != 1 {
			t.Errorf("it ran %d times", len(m.ran["one"]))
		}
		r.stop()
	})
}
