package scripttest

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/framework/services/instances"
	"github.com/dbbasic/station/framework/services/readset"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/memory"
)

// MaxWritten is the maximum total number of bytes that one test may write, upload and log. The limit is needed because everything is
// kept in memory.
const MaxWritten = 64 << 20

var errWritten = errs.New(errs.Limit, "staged_limit", "The requests and calls of one test can write at most %d MiB.", MaxWritten>>20)

// testInstance is the name of the instance on which the tests of a script with instances run.
const testInstance = "test"

// station is the model.TestStation of one test. It connects a kernel to empty storage and to a clock that the test sets.
type station struct {
	transaction
	clock
	scripts   *scripts
	test      model.Test
	store     store
	kernel    *kernel.Dispatcher
	instances *instances.Manager
	ctx       context.Context         // ends the calls that the test function is waiting for
	fail      context.CancelCauseFunc // ends the test with an error that it cannot catch
	streams   []*stream               // sorted by due time

	mu      sync.Mutex // guards the fields below, which record what the kernel has done
	written int64      // bytes counted toward MaxWritten
	log     []storage.Entry
	events  []events.Event
	due     map[id.Object]uint64 // as in storage.Commit
	cleanup []func() error       // see runCleanups
	failure error                // the first failure of a job in Advance
}

// newStation returns the station for a test that runs in vm. The caller must close it.
func newStation(ctx context.Context, all *scripts, vm *luahost.VM) (*station, error) {
	stored, err := memory.Open(context.WithoutCancel(ctx))
	if err != nil {
		return nil, err
	}
	s := &station{scripts: all, due: map[id.Object]uint64{}}
	s.ctx, s.fail = context.WithCancelCause(ctx)
	s.test.Station, s.keyTime = s, time.Now().Truncate(time.Microsecond)
	s.store = store{stored, s}
	s.own.station, s.opened, s.finish = s, make(chan model.Object), make(chan struct{})

	limits, log := all.Limits, slog.New(slog.DiscardHandler)
	limits.Time = max(limits.Time, vm.Limits().Time) // "station test --timeout" raises only the latter
	limits.MaxTime = max(limits.MaxTime, limits.Time)
	// A mock function re-enters a transaction that is waiting for a nested call, and so releases that call's slot. It must get it back.
	limits.VMs = 2 * (limits.Depth + 1)
	limits.Warm = MaxWritten
	limits.History.Size = 0 // scripts cannot read the history
	s.instances = instances.New(instances.Options{Store: stored, Log: log, Rate: cmp.Or(all.InstanceRate, instances.DefaultRate)})
	s.kernel = kernel.New(kernel.Options{
		Station: all.Station, Store: s.store, Clock: hlc.NewClock(time.Now, 0), Log: log, Limits: limits,
		Observer: s, Instances: s.instances, Served: all.names.Copy(), SourceOf: s.sourceOf, Published: s.published,
		Now: s.Now, KeyTime: func() time.Time { return s.keyTime }, SiteURL: s.siteURL, NewCache: readset.New().NewCache,
	})
	s.instances.Attach(instances.Isolated(s.kernel))
	return s, nil
}

func (s *station) close() {
	s.fail(nil)
	_ = s.kernel.Close(context.Background()) // cannot fail without a deadline
	_ = s.store.Close(context.Background())  // there is nothing to save
}

// sourceOf implements kernel.Options.SourceOf.
func (s *station) sourceOf(name id.Object) (source kernel.Source, found bool) {
	script := s.scripts.find(name)
	if script == nil {
		return source, false
	}
	source = kernel.Source{Version: script.version, Program: program{script, s}}
	s.instances.Serve(name, source)
	return source, true
}

// siteURL implements kernel.Options.SiteURL. A test has no DNS, so a tenant's own domain never works.
func (s *station) siteURL(_ context.Context, name id.Object) (string, error) {
	script := s.scripts.find(name.Script())
	if script == nil {
		return "", nil
	}
	vm, err := script.declarations()
	if err != nil {
		return "", err
	}
	names, err := vm.Hosts()
	if host := instance.SiteHost(name, names); host != "" {
		return "https://" + host, nil
	}
	return "", err
}

// run prepares the object under test, and runs a test function on it.
func (s *station) run(vm *luahost.VM, name string) (skipped bool, reason string, err error) {
	object := s.scripts.Object
	if s.policy, err = s.scripts.tested.policy(); err != nil {
		return false, "", err
	}
	if s.policy != nil {
		object = id.Object(instance.Prefix(object) + testInstance)
	}
	s.call = model.Call{
		Object: object, Method: "GET", Path: "/objects/" + string(object),
		RequestID: id.NewRequest(), Caller: id.Caller{Roles: []string{id.RoleOperator}},
	}
	if s.policy != nil { // a new instance skips the migrations
		err = s.inside(func() error { return s.own.Set(keyspace.Instance, instance.Record{}.Value()) })
	} else if len(vm.Migrations()) > 0 {
		err = s.migrate()
	}
	if err != nil {
		return false, "", err
	}
	s.log = nil
	r := model.Request{Call: s.call, Station: s.scripts.Station, Version: s.scripts.Version, Yield: s.scripts.Pass, Test: &s.test}
	r.Deadline, _ = s.ctx.Deadline()
	err = s.inside(func() (err error) {
		skipped, reason, err = vm.Test(s.ctx, &s.own, r, name)
		return err
	})
	if err == nil && s.written > MaxWritten {
		err = errWritten
	}
	return skipped, reason, err
}

// migrate runs the migrations of the object under test. They share the time limit of a single call.
func (s *station) migrate() error {
	ctx, cancel := context.WithTimeout(s.ctx, s.kernel.Limits.Time)
	defer cancel()
	err := s.outside(ctx, func() error { return s.kernel.Migrator.Await(ctx, s.call.Object) })
	if over(ctx) && kernel.IsQueueTimeout(err) { // the time ran out between two batches
		return errs.New(errs.Timeout, "", "The migrations did not finish in time on an empty object.")
	}
	return err
}

// Call implements model.TestStation.
func (s *station) Call(ctx context.Context, c model.Call) (result model.Result, err error) {
	err = s.outside(ctx, func() error {
		result, err = s.kernel.Invoke(ctx, c)
		return err
	})
	return result, err
}

// Events implements model.TestStation.
func (s *station) Events() []events.Event { return s.events }

// published implements kernel.Options.Published.
func (s *station) published(object id.Object, all []events.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range all {
		s.count(len(e.Topic) + len(e.Data))
	}
	if object == s.call.Object {
		s.events = append(s.events, all...)
	}
}

// count counts an item of the given size toward MaxWritten. The caller holds s.mu.
func (s *station) count(size int) {
	s.written += int64(size + kernel.ChangeOverhead)
	if s.written > MaxWritten {
		s.fail(errWritten)
	}
}

// record adds an object's entries to the test's log. The caller holds s.mu.
func (s *station) record(object id.Object, entries []storage.Entry) {
	for _, e := range entries {
		s.count(len(e.Message) + len(e.Fields))
		if object != s.call.Object {
			e.Message = string(object) + ": " + e.Message
		}
		e.Fields = s.withoutOwnOrigin(e.Fields)
		s.log = append(s.log, e)
	}
}

// withoutOwnOrigin removes the test function's request ID and version from the fields of a log entry, because they identify nothing.
func (s *station) withoutOwnOrigin(fields []byte) []byte {
	origin, _ := model.WithOrigin(nil, s.call.RequestID, s.scripts.Version) // cannot fail without fields
	rest, found := bytes.CutPrefix(fields, origin[:len(origin)-len("}")])
	switch {
	case found && rest[0] == '}':
		return nil
	case found && rest[0] == ',':
		return append([]byte("{"), rest[1:]...)
	}
	return fields
}

// CallEnded implements kernel.Observer.
func (s *station) CallEnded(e kernel.CallEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !e.LogStored { // a missing instance has no log
		s.record(e.Call.Object, e.Logged)
	}
	if e.Err != nil && s.failure == nil {
		s.failure = s.jobFailure(e.Call, errs.From(e.Err))
	}
}

// Committed implements kernel.Observer.
func (s *station) Committed(e kernel.BatchEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range e.Commits {
		s.due[c.Object] = c.Due
		s.record(c.Object, c.Entries)
		if c.Due == storage.DueNow { // see instance.Due
			s.cleanup = append(s.cleanup, func() error {
				_, err := s.instances.ProcessMarks(context.Background(), c.Object)
				return err
			})
		}
		for _, change := range c.State {
			s.count(len(change.Key) + len(change.Value))
			if keyspace.IsOutbox(change.Key) && !change.Deleted {
				s.noteMessage(&c, change)
			}
		}
	}
}

// noteMessage makes runCleanups apply a message early if it deletes an instance, and no other message is in its queue. The caller holds
// s.mu.
func (s *station) noteMessage(c *storage.Commit, stored storage.StateChange) {
	m, _ := messages.Parse(stored.Key, stored.Value)
	if m.Run != instance.DeleteMessage {
		return
	}
	for _, change := range c.State {
		if change.Key == m.Queue.LengthKey() && messages.ParseNumber(change.Value) == 1 {
			receiver := m.Queue.Receiver(c.Object)
			s.cleanup = append(s.cleanup, func() error { return s.instances.ApplyDeletion(context.Background(), receiver, m.Value) })
		}
	}
}

// ObjectChanged implements kernel.Observer.
func (*station) ObjectChanged(kernel.ObjectEvent) {}

// runCleanups does what a station does in the background right after a commit: it deletes instances and updates the indexes.
func (s *station) runCleanups() error {
	for len(s.cleanup) > 0 {
		next := s.cleanup[0]
		s.cleanup = s.cleanup[1:]
		if err := next(); err != nil {
			return err
		}
	}
	return nil
}

// store is the kernel.Store of a test. It commits synchronously.
type store struct {
	storage.Storage
	station *station
}

// Up implements kernel.Store.
func (store) Up() bool { return true }

// Begin implements kernel.Store.
func (s store) Begin(commits []storage.Commit, done func([]error)) {
	done(s.Commit(context.Background(), commits))
}

// WriteFile implements kernel.Store. It counts the file toward MaxWritten.
func (s store) WriteFile(ctx context.Context, object id.Object, r io.Reader) (storage.Upload, error) {
	u, err := s.Storage.WriteFile(ctx, object, r) // the content is already in memory
	s.station.mu.Lock()
	defer s.station.mu.Unlock()
	s.station.count(int(u.Size))
	return u, err
}
