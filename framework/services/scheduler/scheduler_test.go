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
	"github.com/dbbasic/station/framework/kernel/kerneltest"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// machine holds the data that survives a station restart: the storage and the record of which jobs ran.
type machine struct {
	t           *testing.T
	disk        *storagetest.Memory
	runningFile string
	limits      kernel.Limits
	courier     scheduler.Courier // each run sets Kernel in its own copy
	away        atomic.Bool       // another station runs the objects
	departed    atomic.Bool       // the objects belong to another station on shared storage
	homeChecks  atomic.Int64      // number of IsHome calls
	// intercept, if not nil, runs before each batch of commits is stored. An error rejects the batch.
	intercept func(commits []storage.Commit) error

	mu  sync.Mutex
	ran map[string][]time.Time // the start times of each job
	run *run
}

// run is one run of a station, from start to stop.
type run struct {
	*machine
	storage.Storage
	queued   *storagetest.Queued
	dispatch *kernel.Dispatcher
	admin    *scheduler.Admin
	loaded   map[id.Object]int
	ended    atomic.Bool
	killed   []byte // the content of the running-jobs file when the station was killed
	stop     func()
}

func newMachine(t *testing.T) *machine {
	return &machine{
		t: t, disk: storagetest.NewMemory(), runningFile: filepath.Join(t.TempDir(), "running"), limits: kernel.DefaultLimits(),
		ran: map[string][]time.Time{},
	}
}

// dependencies returns those of a standalone station that has no instances, and whose jobs send no requests or emails.
func dependencies(d *kernel.Dispatcher, store storage.Storage) scheduler.Dependencies {
	return scheduler.Dependencies{
		Queue:            scheduler.Queue{Kernel: d},
		Store:            store,
		IsHome:           func(id.Object) bool { return true },
		MaintainInstance: func(context.Context, id.Object) (bool, error) { panic("this test has no instances") },
		Outgoing:         struct{ scheduler.Sender }{},
		Courier:          &scheduler.Courier{Kernel: d},
		Log:              d.Log,
	}
}

// start starts a station that serves the given objects.
func (m *machine) start(objects ...id.Object) *run {
	r := &run{machine: m, Storage: m.disk.New(), loaded: map[id.Object]int{}}
	r.queued = &storagetest.Queued{Storage: interceptedStorage{r.Storage, m.intercept}}
	if err := r.Configure(m.t.Context(), plugin.Config{Station: "s1", DataDir: "data"}); err != nil {
		m.t.Fatal(err)
	}
	s := scheduler.New(scheduler.Options{Owns: func(id.Object) bool { return !m.departed.Load() }, RunningJobsFile: m.runningFile})
	log := slog.New(slog.NewTextHandler(m.t.Output(), nil))
	r.dispatch = kerneltest.New(m.t, kernel.Options{Store: r, Log: log, Limits: m.limits, Clock: hlc.NewClock(time.Now, 0), Jobs: s})
	queue, courier := scheduler.Queue{Kernel: r.dispatch}, m.courier
	courier.Kernel = r.dispatch
	with := dependencies(r.dispatch, r)
	with.Courier, with.IsHome = &courier, m.isHome
	s.Attach(with)
	r.admin = &scheduler.Admin{
		Queue: queue, Scheduler: s, Store: r,
		InService: func(id.Object) error { return nil },
		Elsewhere: func(id.Object) id.Station { return "" },
		HasLeader: func() bool { return true },
	}
	for _, o := range objects {
		r.dispatch.Serve(o, kernel.Source{Version: 1, Program: program{r}})
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		var measuring sync.WaitGroup
		defer measuring.Wait()
		measuring.Go(func() { r.admin.MeasureDelays(ctx, log) })
		s.Run(ctx)
	}()
	r.stop = func() {
		cancel()
		<-done
		if err := r.dispatch.Close(context.Background()); err != nil && !r.ended.Load() {
			m.t.Error(err)
		}
		_ = r.Storage.Close(context.Background()) // otherwise the next station cannot open the folder
		if r.killed != nil {
			if err := os.WriteFile(m.runningFile, r.killed, 0o600); err != nil {
				m.t.Error(err)
			}
		}
	}
	m.run = r
	return r
}

func (m *machine) isHome(id.Object) bool {
	m.homeChecks.Add(1)
	return !m.away.Load()
}

// kill simulates a crash: the station stores nothing from now on. The caller must still call stop.
func (r *run) kill() {
	if r.ended.Swap(true) {
		return
	}
	r.killed, _ = os.ReadFile(r.runningFile)
	r.disk.Crash()
}

func (r *run) Up() bool { return !r.ended.Load() }

func (r *run) Begin(commits []storage.Commit, done func([]error)) { r.queued.Begin(commits, done) }

// interceptedStorage passes each batch to machine.intercept, if that is set.
type interceptedStorage struct {
	storage.Storage
	intercept func(commits []storage.Commit) error
}

func (s interceptedStorage) Commit(ctx context.Context, commits []storage.Commit) []error {
	if s.intercept != nil {
		if err := s.intercept(commits); err != nil {
			return slices.Repeat([]error{err}, len(commits))
		}
	}
	return s.Storage.Commit(ctx, commits)
}

func (r *run) Load(ctx context.Context, object id.Object) (storage.Object, error) {
	r.mu.Lock()
	r.loaded[object]++
	r.mu.Unlock()
	return r.Storage.Load(ctx, object)
}

// add schedules a job through a call.
func (r *run) add(object id.Object, after time.Duration, function, name string) {
	r.t.Helper()
	body := fmt.Sprint(int64(after), " ", function, " ", name)
	if _, err := r.dispatch.Invoke(r.t.Context(), model.Call{Object: object, Method: "POST", Body: []byte(body)}); err != nil {
		r.t.Fatal(err)
	}
}

// done returns the object's state, which shows how often each job has committed.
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

// program is a fake script. Each job appends a 1 to the key named after the job. The function name determines what the job does next.
type program struct{ *run }

func (p program) NewVM(func()) (kernel.VM, error)   { return p, nil }
func (program) HasSchedules() bool                  { return false }
func (program) History() *history.Policy            { return &history.Policy{} }
func (program) Recorded() bool                      { return true }
func (program) Schedules() ([]jobs.Schedule, error) { return nil, nil }
func (program) Size() int                           { return 1 }
func (program) Spend()                              {}
func (program) Unchanged() bool                     { return false }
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

// TestJobWaitsForARestore checks that the jobs of a frozen object neither run nor use up their attempts.
func TestJobWaitsForARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		r := m.start("a")
		defer r.stop()
		r.add("a", time.Minute, "quick", "job")
		if err := r.dispatch.Freeze(t.Context(), []id.Object{"a"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		list, err := r.admin.ObjectJobs(t.Context(), "a")
		if err != nil || len(list.Jobs) != 1 || list.Jobs[0].Failed != 0 || r.done("a") != "" {
			t.Errorf("got the jobs %+v (%v) and the state %q, want one job that has not been tried", list.Jobs, err, r.done("a"))
		}
		r.dispatch.Thaw("a")
		time.Sleep(time.Minute)
		if got := r.done("a"); got != "job 1" || len(m.ran["job"]) != 1 {
			t.Errorf("got the state %q after %d runs, want one run", got, len(m.ran["job"]))
		}
	})
}

// TestCrashingJob checks that a job that keeps killing the station fails permanently, and that every other job commits exactly
// once.
func TestCrashingJob(t *testing.T) {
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
			kills++
			if kills > 10 {
				t.Fatal("the station keeps getting killed")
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

// TestStartLoadsOnlyDueObjects checks that a restarted station loads only the objects that have jobs.
func TestStartLoadsOnlyDueObjects(t *testing.T) {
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
			t.Errorf("loaded %v, want only the first ten objects", got)
		}
		r.stop()
	})
}

// TestStopWaits checks that a stopping station waits for running jobs and starts no new ones.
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
			t.Errorf("stopping took %v, want 500ms", took)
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

// TestNotHome checks that a station that is not the object's home runs no jobs, and does not poll IsHome constantly.
func TestNotHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		r := m.start("a")
		m.away.Store(true)
		r.add("a", time.Second, "count", "one")
		time.Sleep(time.Minute + time.Second/2)
		if got, checks := r.done("a"), m.homeChecks.Load(); got != "" || checks > 60 {
			t.Errorf("ran %q with %d IsHome calls, want nothing with at most 60", got, checks)
		}
		m.away.Store(false)
		time.Sleep(time.Second)
		if got := r.done("a"); got != "one 1" {
			t.Errorf("ran %q, want the job once", got)
		}
		r.stop()
	})
}

// TestOutOfService checks that the scheduler backs off while an object is out of service, and runs the object's job afterward.
func TestAlarmsMoveWithTheirObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		r := m.start("a")
		r.add("a", time.Second, "count", "one")
		m.departed.Store(true)
		r.admin.Scheduler.Moved()
		time.Sleep(time.Minute / 2)
		if checks := m.homeChecks.Load(); checks > 0 {
			t.Errorf("a departed object was checked %d times", checks)
		}
		m.departed.Store(false)
		r.admin.Scheduler.Moved()
		time.Sleep(time.Second)
		if got := r.done("a"); got != "one 1" {
			t.Errorf("ran %q after the arrival, want the job once", got)
		}
		r.stop()
	})
}

func TestOutOfService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		r := m.start("a")
		r.add("a", time.Second, "count", "one")
		r.stop()
		r = m.start()
		m.homeChecks.Store(0)
		time.Sleep(time.Hour)
		if checks := m.homeChecks.Load(); checks > 100 {
			t.Errorf("the scheduler checked the object %d times in an hour", checks)
		}
		r.dispatch.Serve("a", kernel.Source{Version: 1, Program: program{r}})
		time.Sleep(time.Minute)
		if got := r.done("a"); got != "one 1" {
			t.Errorf("ran %q after returning to service, want the job once", got)
		}
		r.stop()
	})
}

// TestRepeatingJobsAreRateLimited checks that objects that keep rescheduling jobs immediately share a rate limit, while other
// jobs run on time.
func TestRepeatingJobsAreRateLimited(t *testing.T) {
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
			t.Errorf("another object's job ran %v late", late)
		}
		for _, o := range objects {
			if n := len(m.ran[string(o)]); n < 35 || n > 45 { // 20 s * 100 / 50
				t.Errorf("%s ran %d times, want about 40", o, n)
			}
		}
		r.stop()
	})
}

// TestLostAcknowledgment checks that a job runs even if the commit that scheduled it was never acknowledged.
func TestLostAcknowledgment(t *testing.T) {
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
		time.Sleep(time.Second) // let the scheduler finish its initial listing
		lose.Store(true)
		body := fmt.Append(nil, int64(time.Minute), " count one")
		_, err := r.dispatch.Invoke(t.Context(), model.Call{Object: "a", Method: "POST", Body: body})
		if !errs.Is(err, errs.Unknown) {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		synctest.Wait()
		if len(m.ran["one"]) != 1 {
			t.Errorf("the job ran %d times, want 1", len(m.ran["one"]))
		}
		r.stop()
	})
}
