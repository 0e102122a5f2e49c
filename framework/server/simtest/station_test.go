package simtest_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/framework/scheduler"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// object is the one that all stations have.
const object id.Object = "o"

// station is a machine: what outlives its processes.
type station struct {
	*world
	name   id.Station
	store  *clustertest.Station
	disk   *storagetest.Memory
	lost   atomic.Bool  // the disk is, and the station has not joined anew yet
	clock  atomic.Int64 // by how much its wall clock is wrong
	folder string
	kept   []backup      // guarded by world.mu
	cloned bool          // it is the second machine with this name
	asked  atomic.Uint64 // how often it has asked for the object's home

	life    chan struct{}       // held by who starts or ends it
	running atomic.Pointer[run] // nil while it is down
}

func (s *station) now() *run { return s.running.Load() }

// chance is that of the world, with numbers of its own for a clone.
func (s *station) chance(n int, name string, args ...any) int {
	if s.cloned {
		name = "clone " + name
	}
	return s.world.chance(n, name, args...)
}

func (s *station) say(format string, args ...any) {
	if s.cloned {
		format = "clone: " + format
	}
	s.world.say(format, args...)
}

// run is a station from its start to its end.
type run struct {
	*station
	ctx      context.Context
	cancel   context.CancelFunc
	tasks    sync.WaitGroup
	storage  storage.Storage
	queued   *storagetest.Queued
	restarts atomic.Uint64 // of storage alone
	opened   atomic.Bool   // the object is open
	registry *registry.Registry
	dispatch *kernel.Dispatcher
	copies   *replication.Replicator
	handlers map[string]func(context.Context, id.Station, []byte) (any, error)

	mu    sync.Mutex
	heard map[id.Station]hello
}

// hello is what a station said last of whom it hears.
type hello struct {
	at    time.Time
	hears []id.Station
}

// start starts a station over what its disk has.
func (s *station) start() {
	s.life <- struct{}{}
	defer func() { <-s.life }()
	if s.now() != nil || s.lost.Load() {
		return
	}
	s.say("%s starts", s.name)
	r := &run{station: s, heard: map[id.Station]hello{}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.storage = s.disk.New()
	err := r.storage.Configure(r.ctx, plugin.Config{Station: s.name, DataDir: "data"})
	boot, failed := r.storage.Boot(r.ctx)
	if err == nil {
		err = failed
	}
	log := slog.New(slog.NewTextHandler(r, &slog.HandlerOptions{Level: slog.LevelDebug})).With("station", s.name)
	if err == nil {
		r.registry, err = registry.Open(registry.Options{Store: (*store)(r), Station: s.name, File: s.copyFile(), Log: log, Active: func(id.Station) bool { return true }})
	}
	if err != nil {
		s.t.Fatal(err)
	}
	r.queued = &storagetest.Queued{Storage: disk{r.storage, r}}
	acts := scheduler.New()
	r.dispatch = kernel.New(kernel.Options{
		Station: s.name, Store: disk{r.storage, r}, Log: log, Limits: kernel.DefaultLimits(), Boot: boot.Number,
		Clock:      hlc.NewClock(func() time.Time { return time.Now().Add(time.Duration(s.clock.Load())) }, boot.High),
		StartEpoch: r.begin,
		Jobs:       acts,
		Rand:       func() uint64 { return uint64(s.chance(1<<30, "run %s", s.name)) << 34 },
		Replicate: func(all []storage.Commit) {
			for i := range all {
				r.hide(&all[i].Runs)
			}
			r.copies.Committed(all)
		},
	})
	r.copies = replication.New(replication.Options{
		Station: s.name, Folder: s.conflictDir(), Registry: lines{r.registry, r}, Dispatch: told{r.dispatch, r}, Store: disk{r.storage, r}, Peers: r, Log: log,
	})
	r.handlers = r.copies.Handlers()
	r.dispatch.Serve(object, kernel.Source{Version: 1, Program: program{}})
	s.running.Store(r)
	s.connect()
	r.tasks.Go(func() { r.registry.Run(r.ctx) })
	r.tasks.Go(func() {
		acts.Run(r.ctx, scheduler.Options{Queue: scheduler.Queue{Kernel: r.dispatch}, Store: disk{r.storage, r}, IsHome: r.isHome, Log: log})
	})
	r.tasks.Go(func() {
		if err := r.copies.Run(r.ctx); err != nil && s.now() == r { // else its storage is gone
			s.t.Errorf("%s: %v", s.name, err)
		}
	})
	r.tasks.Go(r.keep)
}

// isHome reports whether this station runs the object's jobs: it asks the registry, as framework/cluster does, but in no time.
// A job does not wait for the object with calls, since their order would be by chance.
func (r *run) isHome(object id.Object) bool {
	if !r.opened.Load() {
		return false
	}
	now, err := r.station.store.Change(r.ctx, cluster.Change{ID: fmt.Sprint(r.name, " asks ", r.asked.Add(1))})
	return err == nil && r.registry.Revision() >= now.Revision && r.registry.Home(object) == r.name
}

// begin has the object opened, and lets the calls that wait for it go on one after the other.
func (r *run) begin(ctx context.Context, object id.Object) error {
	place := time.Duration(r.chance(int(time.Millisecond), "begin %s", r.name))
	err := r.copies.StartEpoch(ctx, object)
	pause(r.ctx, place)
	return err
}

func (s *station) copyFile() string    { return filepath.Join(s.folder, "registry") }
func (s *station) conflictDir() string { return filepath.Join(s.folder, "conflicts") }

// crash ends a station at once, as a kill of all its processes does.
func (s *station) crash() {
	s.life <- struct{}{}
	defer func() { <-s.life }()
	r := s.now()
	if r == nil {
		return
	}
	s.say("%s crashes", s.name)
	s.running.Store(nil)
	s.disk.Crash()
	kept, _ := os.ReadFile(s.copyFile()) // before the registry writes it once more
	r.cancel()
	s.connect()
	_ = r.dispatch.Close(r.ctx) // its storage is gone
	r.tasks.Wait()
	if kept != nil {
		if err := os.WriteFile(s.copyFile(), kept, 0o600); err != nil {
			s.t.Fatal(err)
		}
	}
}

// Write adds what the station logs to the story.
func (r *run) Write(text []byte) (int, error) {
	if _, text, _ = bytes.Cut(bytes.TrimSpace(text), []byte("level=")); r.ctx.Err() == nil {
		r.say("%s", text)
	}
	return 0, nil
}

// lines is the registry as copies ask it. The first answer takes a moment, so that what a station begins
// when it is started does not end at the moment of something that it does every second.
type lines struct {
	*registry.Registry
	*run
}

func (l lines) Ownerships() map[id.Object]lineage.Ownership {
	pause(l.ctx, time.Duration(1+l.chance(int(time.Millisecond), "lines %s", l.name)))
	return l.Registry.Ownerships()
}

// told says in the story when a station begins and ceases to run the object.
type told struct {
	*kernel.Dispatcher
	*run
}

func (d told) Open(object id.Object, epoch uint64) {
	d.say("%s opens epoch %d", d.name, epoch)
	d.Dispatcher.Open(object, epoch)
	d.opened.Store(true)
}

func (d told) Yield(ctx context.Context, object id.Object) (lineage.Tip, error) {
	d.opened.Store(false)
	tip, err := d.Dispatcher.Yield(ctx, object)
	d.say("%s yields at %v: %v", d.name, tip.Position, err)
	d.hide(&tip.Sessions)
	return tip, err
}

// disk is the storage of a running station. Who writes to it waits for a moment.
type disk struct {
	storage.Storage
	*run
}

// Boot is another one where storage did not answer: it was started again.
func (d disk) Boot(ctx context.Context) (storage.Boot, error) {
	b, err := d.Storage.Boot(ctx)
	b.Number += d.restarts.Load()
	return b, err
}

func (d disk) Load(ctx context.Context, object id.Object) (storage.Object, error) {
	o, err := d.Storage.Load(ctx, object)
	o.Boot += d.restarts.Load()
	return o, err
}

func (d disk) Up() bool { return d.run.ctx.Err() == nil }

func (d disk) Begin(commits []storage.Commit, done func([]error)) { d.queued.Begin(commits, done) }

func (d disk) Commit(ctx context.Context, commits []storage.Commit) []error {
	pause(d.run.ctx, time.Duration(1+d.chance(3*int(time.Millisecond), "disk %s", d.name)))
	before := make([]storage.ObjectInfo, len(commits))
	for i := range commits {
		o, _ := d.Load(ctx, commits[i].Object)
		before[i] = o.ObjectInfo
	}
	results := d.Storage.Commit(ctx, commits)
	if results[len(results)-1] == nil {
		d.world.judge.stored(d.run, lineage.CommitIDOf(before[0]), commits)
		if d.silent && d.chance(40, "unacknowledged %s", d.name) == 0 {
			d.say("%s does not hear that a commit was stored", d.name)
			d.restarts.Add(1)
			return slices.Repeat([]error{errs.New(errs.Unknown, "", "Storage went away.")}, len(commits))
		}
	}
	return results
}

// store is the registry's store as a running station reaches it.
type store run

func (s *store) Change(ctx context.Context, c cluster.Change) (cluster.Changed, error) {
	pause(ctx, time.Duration(1+s.chance(50*int(time.Millisecond), "change %s", s.name)))
	done, err := s.station.store.Change(ctx, c)
	pause(ctx, time.Duration(1+s.chance(50*int(time.Millisecond), "changed %s", s.name)))
	if err == nil && s.chance(20, "change lost %s", s.name) == 0 {
		err = errs.New(errs.Unavailable, "", "The leader went away.")
	}
	if err == nil {
		err = ctx.Err()
	}
	return done, err
}

func (s *store) Watch(ctx context.Context, after uint64) (cluster.News, error) {
	n, err := s.station.store.Watch(ctx, after)
	pause(ctx, time.Duration(1+s.chance(100*int(time.Millisecond), "news %s", s.name)))
	return n, err
}

// keep says every second who is there, and if this station leads gives the object of a dead station
// to another one, as framework/cluster does.
func (r *run) keep() {
	silent := map[id.Station]time.Time{}
	for pause(r.ctx, time.Duration(r.chance(int(time.Second), "first hello %s", r.name))); r.ctx.Err() == nil; pause(r.ctx, time.Second) {
		for _, s := range r.stations {
			if s.name == r.name {
				continue
			}
			if silent[s.name].IsZero() {
				silent[s.name] = time.Now()
			}
			r.tasks.Go(func() {
				var hears []id.Station
				if _, err := r.request(r.ctx, r, s.name, "hello", nil, &hears); err == nil {
					r.mu.Lock()
					r.heard[s.name] = hello{time.Now(), hears}
					r.mu.Unlock()
				}
			})
		}
		home := r.registry.Home(object)
		r.mu.Lock()
		for name, h := range r.heard {
			silent[name] = h.at
		}
		r.mu.Unlock()
		if home == "" || home == r.name || time.Since(silent[home]) < 10*time.Second || r.leader(r.station) != r.station || r.reached(home) {
			continue
		}
		active := append(r.Active(), r.name)
		to := active[r.chance(len(active), "takeover")]
		r.say("%s gives the object of %s to %s", r.name, home, to)
		_ = r.registry.Move(r.ctx, map[id.Object]id.Station{object: to})
	}
}

// reached reports whether anybody whom this station hears hears another one.
func (r *run) reached(name id.Station) bool {
	active := r.Active()
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(active, func(s id.Station) bool { return slices.Contains(r.heard[s].hears, name) })
}

// Active implements copies.Peers.
func (r *run) Active() (all []id.Station) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.stations {
		if h, has := r.heard[s.name]; has && time.Since(h.at) < 3*time.Second {
			all = append(all, s.name)
		}
	}
	return all
}

// Request implements copies.Peers.
func (r *run) Request(ctx context.Context, to id.Station, path string, question, answer any) error {
	if done, err := r.planted(ctx, to, path, question, answer); done {
		return err
	}
	_, err := r.request(ctx, r, to, path, question, answer)
	return err
}

func (w *world) find(name id.Station) *station {
	return w.stations[slices.IndexFunc(w.stations, func(s *station) bool { return s.name == name })]
}

// Fetch implements copies.Peers.
func (r *run) Fetch(ctx context.Context, to id.Station, object id.Object, file, hash string) (io.ReadCloser, error) {
	var b []byte
	if _, err := r.request(ctx, r, to, "file", [2]string{file, hash}, &b); err != nil {
		return nil, err
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}

// answer answers what other stations ask.
func (r *run) answer(ctx context.Context, from id.Station, path string, question []byte) (any, error) {
	switch path {
	case "hello":
		return r.Active(), nil
	case "call":
		return nil, r.call(ctx, question)
	case "file":
		var q [2]string
		if err := json.Unmarshal(question, &q); err != nil {
			return nil, err
		}
		f, content, err := r.storage.ReadFile(ctx, object, q[0], 0)
		if err != nil || f.Hash != q[1] {
			return nil, errs.New(errs.Unavailable, "", "The file has changed: %v.", err)
		}
		return io.ReadAll(content)
	}
	if r.plant == plantGap && strings.HasSuffix(path, "/commits") {
		question = r.close(question)
	}
	return r.handlers[path](ctx, from, question)
}

// call runs a call of the object here.
func (r *run) call(ctx context.Context, body []byte) error {
	_, err := r.dispatch.Invoke(ctx, model.Call{Object: object, Method: "POST", RequestID: "r", Body: body})
	return err
}

// take answers a client: the station runs the call, or passes it on to the object's home. Errors:
// errs.Unavailable if the call has not begun.
func (s *station) take(c change) error {
	r := s.now()
	if r == nil {
		return errs.New(errs.Unavailable, "", "The station is down.")
	}
	home := r.registry.Home(object)
	if home == "" {
		return errs.New(errs.Unavailable, "", "There is no object yet.")
	}
	begun, err := true, error(nil)
	if home == s.name {
		err = r.call(r.ctx, text(c))
	} else {
		begun, err = r.request(r.ctx, r, home, "call", c, nil)
	}
	if broken := r.ctx.Err() != nil || err != nil && errs.From(err).Code == "home_down"; begun && broken {
		return errs.New(errs.Unknown, "outcome_unknown", "The call may have run.")
	}
	return err
}
