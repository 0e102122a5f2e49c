package replication_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/kernel/kerneltest"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/framework/services/dataedit"
	"github.com/dbbasic/station/framework/services/losses"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// network runs several stations in one process. They share a registry, which always has a leader.
type network struct {
	t        *testing.T
	registry *clustertest.Memory
	disk     *storagetest.Memory
	ahead    atomic.Int64 // offset of all stations' clocks, in nanoseconds

	historySize int // if not 0, the history size limit of the stations that start afterward

	fetches chan chan struct{} // if not nil, each download of a file sends a channel here and waits until that channel is closed

	mu       sync.Mutex
	stations map[id.Station]*station
	frozen   map[id.Station]chan struct{}            // a station responds once its channel is closed
	lost     func(from id.Station, path string) bool // reports whether to drop a response; nil drops none
}

func (n *network) lose(which func(from id.Station, path string) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lost = which
}

func (n *network) loses(from id.Station, path string) bool {
	n.mu.Lock()
	lost := n.lost
	n.mu.Unlock()
	return lost != nil && lost(from, path)
}

// freeze blocks all requests to a station until thaw is closed.
func (n *network) freeze(name id.Station, thaw chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.frozen = map[id.Station]chan struct{}{name: thaw}
}

func (n *network) thawed(name id.Station) {
	n.mu.Lock()
	thaw := n.frozen[name]
	n.mu.Unlock()
	if thaw != nil {
		<-thaw
	}
}

// disk is an in-memory store that never goes down.
type disk struct {
	*storagetest.Queued
	restarts atomic.Uint64 // added to the boot number
}

func (d *disk) Load(ctx context.Context, object id.Object) (storage.Object, error) {
	o, err := d.Queued.Load(ctx, object)
	o.Boot += d.restarts.Load()
	return o, err
}

func (d *disk) Boot(ctx context.Context) (storage.Boot, error) {
	b, err := d.Queued.Boot(ctx)
	b.Number += d.restarts.Load()
	return b, err
}

func (*disk) Up() bool { return true }

// ledgerDisk is the storage that the kernel uses.
type ledgerDisk struct {
	*disk
	ledger *losses.Ledger
}

func (d ledgerDisk) Load(ctx context.Context, object id.Object) (storage.Object, error) {
	return d.ledger.Load(ctx, object)
}

func (d ledgerDisk) Begin(commits []storage.Commit, done func([]error)) {
	d.ledger.Begin(commits, done)
}

// noScript is a placeholder program. In these tests, objects change only through operator edits.
type noScript struct{ kerneltest.Program }

func (noScript) NewVM(func()) (kernel.VM, error) { return nil, errors.New("there is no script") }

type station struct {
	*replication.Replicator
	name id.Station
	net  *network
	*kernel.Dispatcher
	folder   string // holds the station's files outside storage
	stop     func()
	disk     *disk
	link     *clustertest.Station // connection to the registry
	registry *registry.Registry
	serve    func(http.ResponseWriter, *http.Request, id.Station) // guarded by net.mu, because a test may replace it
	cut      atomic.Bool                                          // the station is partitioned from all others
	deaf     atomic.Bool                                          // the station reaches the others, but they cannot reach it
	patient  atomic.Bool                                          // the station's takeover delay does not pass
}

func newNetwork(t *testing.T, names ...id.Station) *network {
	t.Helper()
	testenv.Parallel(t)
	return newSerialNetwork(t, names...)
}

// newSerialNetwork is like newNetwork, but does not call t.Parallel, which synctest forbids.
func newSerialNetwork(t *testing.T, names ...id.Station) *network {
	t.Helper()
	n := &network{t: t, registry: clustertest.NewMemory(), disk: storagetest.NewMemory(), stations: map[id.Station]*station{}}
	for _, name := range names {
		n.join(name)
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, s := range n.stations {
				t.Logf("%s: %+v %+v", s.name, s.Lag(), s.SyncProgress())
			}
		}
	})
	return n
}

func (n *network) now() time.Time { return time.Now().Add(time.Duration(n.ahead.Load())) }

// join starts a station.
func (n *network) join(name id.Station) *station {
	n.t.Helper()
	return n.start(name, n.t.TempDir())
}

// restart stops a station, and starts a new one with the same name and data.
func (n *network) restart(old *station) *station {
	n.t.Helper()
	old.cutOff(true)
	old.stop()
	must(n.t, old.disk.Close(n.t.Context()))
	return n.start(old.name, old.folder)
}

func (n *network) start(name id.Station, folder string) *station {
	n.t.Helper()
	log := slog.New(slog.DiscardHandler)
	s := &station{name: name, net: n, folder: folder, link: n.registry.Station()}
	s.disk = &disk{Queued: &storagetest.Queued{Storage: n.disk.Open(n.t, plugin.Config{Station: name, DataDir: string(name)})}}
	var err error
	s.registry, err = registry.Open(registry.Options{
		Store: s.link, Station: name, File: filepath.Join(folder, "registry"),
		Log: log, Active: func(id.Station) bool { return true },
	})
	if err != nil {
		n.t.Fatal(err)
	}
	boot, err := s.disk.Boot(n.t.Context())
	if err != nil {
		n.t.Fatal(err)
	}
	limits := kernel.DefaultLimits()
	limits.Time, limits.MaxTime = testenv.Patience, testenv.Patience // a large commit can take many seconds on a busy machine
	limits.History.Size = cmp.Or(n.historySize, limits.History.Size)
	lost := losses.Open(s.disk, folder)
	ledger := replication.OpenLedger(filepath.Join(folder, "replicas.json"), lost)
	s.Dispatcher = kerneltest.New(n.t, kernel.Options{
		Station: name, Store: ledgerDisk{s.disk, lost}, Clock: hlc.NewClock(n.now, boot.High),
		Log: log, Limits: limits, Boot: boot.Number,
		StartEpoch: func(ctx context.Context, object id.Object) error { return s.Replicator.StartEpoch(ctx, object) },
		Replicate:  func(c []storage.Commit) { s.Replicator.Committed(c) },
	})
	s.Replicator = replication.New(replication.Options{
		Station: name, Folder: filepath.Join(folder, "conflicts"), Registry: s.registry,
		Dispatch: s.Dispatcher, Store: s.disk, Peers: s, RPC: rpc.New(name, s.send), Log: log,
		Ledger: ledger, Losses: lost, Writable: func() bool { return true },
		Policy: func(id.Object) (*instance.Policy, error) { return nil, nil },
	})
	s.serve = s.RPC.Serve
	n.mu.Lock()
	n.stations[name] = s
	n.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	tasks.Go(func() { s.registry.Run(ctx) })
	tasks.Go(func() { s.Run(ctx) })
	tasks.Go(func() { lost.Run(ctx) })
	s.stop = sync.OnceFunc(func() {
		cancel()
		tasks.Wait()
		if err := s.Close(context.Background()); err != nil {
			n.t.Error(err)
		}
	})
	n.t.Cleanup(s.stop)
	me := registry.Station{ID: name, Key: []byte(name)}
	if err := s.registry.Bootstrap(n.t.Context(), me, "token"); err != nil {
		n.t.Fatal(err)
	}
	if _, err := s.registry.AddStation(n.t.Context(), me, ""); err != nil {
		n.t.Fatal(err)
	}
	for _, s := range n.stations {
		if s.cut.Load() {
			continue
		}
		if err := s.registry.Sync(n.t.Context()); err != nil {
			n.t.Fatal(err)
		}
	}
	return s
}

func (n *network) reach(from, to id.Station) *station {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s := n.stations[to]; s != nil && to != from && !s.cut.Load() && !s.deaf.Load() && !n.stations[from].cut.Load() {
		return s
	}
	return nil
}

// Active implements replication.Peers.
func (s *station) Active() (all []id.Station) {
	s.net.mu.Lock()
	names := slices.Sorted(maps.Keys(s.net.stations))
	s.net.mu.Unlock()
	return slices.DeleteFunc(names, func(name id.Station) bool { return s.net.reach(s.name, name) == nil })
}

// Lost implements replication.Peers.
func (s *station) Lost(name id.Station) bool {
	return !s.patient.Load() && s.net.reach(s.name, name) == nil
}

// send implements rpc.Transport.
func (s *station) send(w http.ResponseWriter, r *http.Request, to id.Station) error {
	other := s.net.reach(s.name, to)
	if other == nil {
		return errs.New(errs.Unavailable, "home_down", "The station is not responding.")
	}
	if r.URL.Path == "/replication/file" && s.net.fetches != nil {
		proceed := make(chan struct{})
		s.net.fetches <- proceed
		<-proceed
	}
	s.net.thawed(to)
	s.net.mu.Lock()
	serve := other.serve
	s.net.mu.Unlock()
	response := httptest.NewRecorder()
	serve(response, r, s.name)
	if s.net.loses(s.name, r.URL.Path) || s.net.reach(s.name, to) == nil { // a partition also ends the requests in progress
		return errs.New(errs.Unknown, "", "The response was lost.")
	}
	_, err := response.Body.WriteTo(w)
	return err
}

// create creates objects with the given home.
func (n *network) create(home id.Station, objects ...id.Object) {
	n.t.Helper()
	for _, object := range objects {
		v := storage.Version{Hash: storage.Hash([]byte(object)), Text: []byte(object), Time: time.Now()}
		e := registry.Edit{Object: object, Path: string(object) + ".lua", Version: v}
		if _, err := n.stations[home].registry.Publish(n.t.Context(), e); err != nil {
			n.t.Fatal(err)
		}
	}
	for _, s := range n.stations {
		for _, object := range objects {
			s.Serve(object, kernel.Source{Version: 1, Program: noScript{}})
		}
	}
	atHome := func(object id.Object) bool { return n.stations[home].registry.Home(object) == home }
	n.move(home, slices.DeleteFunc(slices.Clone(objects), atHome)...)
}

// cutOff partitions a station from the others, or reconnects it.
func (s *station) cutOff(off bool) {
	s.cut.Store(off)
	if off {
		s.link.Disconnect()
	} else {
		s.link.Connect()
	}
}

// move assigns objects to a station.
func (n *network) move(to id.Station, objects ...id.Object) {
	n.t.Helper()
	all := map[id.Object]id.Station{}
	for _, object := range objects {
		all[object] = to
	}
	r := n.stations[to].registry
	if err := errors.Join(r.Sync(n.t.Context()), r.Move(n.t.Context(), all)); err != nil {
		n.t.Fatal(err)
	}
}

// set writes a key on the object's current home.
func (n *network) set(object id.Object, key, value string) {
	n.t.Helper()
	testenv.Until(n.t, "a home accepts a write to "+string(object), func() bool {
		for _, s := range n.stations {
			if !s.cut.Load() && s.registry.Home(object) == s.name && s.set(object, key, value) == nil {
				return true
			}
		}
		return false
	})
}

// set writes a key on this station.
func (s *station) set(object id.Object, key, value string) error {
	return s.editor().SetState(context.Background(), model.StateChange{Object: object, Key: key, Value: []byte(value)})
}

// occupy keeps an object busy with a call until end is called. The started channel is closed once the call has begun.
func (s *station) occupy(object id.Object, started chan struct{}) (end func()) {
	until := make(chan struct{})
	s.Serve(object, kernel.Source{Version: 2, Program: slowScript{started: started, until: until}})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = s.Invoke(context.Background(), model.Call{Object: object, Method: "GET"}) // always fails, because there is no script
	}()
	return func() { close(until); <-ended }
}

// slowScript is a program whose loading blocks until a channel is closed.
type slowScript struct {
	noScript
	started, until chan struct{}
}

func (l slowScript) NewVM(func()) (kernel.VM, error) {
	close(l.started)
	<-l.until
	return noScript{}.NewVM(nil)
}

// put writes a file on this station.
func (s *station) put(object id.Object, name, content string) error {
	u, err := s.disk.WriteFile(context.Background(), object, strings.NewReader(content))
	if err == nil {
		_, _, err = s.editor().PutFile(context.Background(), model.FileChange{Object: object, Name: name}, 1, u)
	}
	return err
}

// dump returns the state, files and log of the station's replica as a string.
func (s *station) dump(object id.Object) string {
	ctx := context.Background()
	var b strings.Builder
	stored, err := s.disk.Load(ctx, object)
	fmt.Fprintf(&b, "%v at %v\n", err, lineage.PositionOf(stored.ObjectInfo))
	for _, c := range stored.State {
		fmt.Fprintf(&b, "%s %s %v %v\n", c.Key, c.Value, c.Deleted, c.Stamp)
	}
	files, err := s.disk.Files(ctx, storage.FilesQuery{Object: object, Limit: storage.MaxPage, Tombstones: true})
	if err != nil {
		s.net.t.Error(err)
	}
	for _, f := range files {
		fmt.Fprintf(&b, "%s %s %v %v\n", f.Name, f.Hash, f.Deleted, f.Stamp)
	}
	for q := (storage.LogsQuery{Object: object, Oldest: true, Limit: storage.MaxPage}); ; {
		page, err := s.disk.Logs(ctx, q)
		if err != nil {
			s.net.t.Error(err)
		}
		for _, e := range page.Entries {
			fmt.Fprintf(&b, "%v %s %s\n", e.ID, e.Message, e.Fields)
		}
		q.Cursor = page.Next
		if q.Cursor == "" {
			return b.String()
		}
	}
}

// equal waits until all replicas of an object are equal, and returns their dump.
func (n *network) equal(object id.Object) string {
	n.t.Helper()
	var all []string
	testenv.Until(n.t, "all replicas of "+string(object)+" are equal", func() bool {
		at := map[lineage.Position]bool{}
		for _, s := range n.stations {
			at[s.position(object)] = true
		}
		if len(at) > 1 { // compare positions first, because dumping is slow
			return false
		}
		all = all[:0]
		for _, s := range n.stations {
			all = append(all, s.dump(object))
		}
		return len(slices.Compact(slices.Clone(all))) == 1
	})
	return all[0]
}

func (s *station) position(object id.Object) lineage.Position {
	infos, err := s.disk.Objects(context.Background(), storage.ObjectsQuery{Prefix: string(object), Limit: 1})
	if err != nil || len(infos) == 0 {
		return 0
	}
	return lineage.PositionOf(infos[0])
}

func (s *station) ownConflicts() []replication.Conflict {
	all, err := s.LocalConflicts()
	if err != nil {
		s.net.t.Error(err)
	}
	return all
}

func (s *station) editor() dataedit.Editor { return dataedit.Editor{Kernel: s.Dispatcher} }
