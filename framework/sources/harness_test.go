package sources

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/reserved"
	"github.com/dbbasic/station/framework/workspace/scriptdir"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// fixture is a Manager with a scripts folder and in-memory storage that survives restarts.
type fixture struct {
	*Manager
	t      *testing.T
	dir    string
	memory *storagetest.Memory
	log    *lockedLog
	limits kernel.Limits
	env    map[string]string
	down   atomic.Bool
	lost   lostVersions
	reads  atomic.Pointer[chan struct{}] // if not nil, each log read first receives from this channel
	end    func()
	stop   func()        // stops only the file watcher
	ahead  time.Duration // how far the wall clock is ahead

	shared bool // other stations can take over the storage

	station id.Station                  // defaults to s1
	cluster cluster.Store               // nil for a standalone station
	members *atomic.Pointer[[]*fixture] // all stations in the cluster, starting with the one that created it
	present atomic.Pointer[Manager]     // the Manager that peers see; nil while the station is down
	leave   func()                      // stops following the registry

	before, after atomic.Pointer[hook] // called around each batch of commits; see storagetest.Memory
}

type hook func([]storage.Commit) error

func hooked(h *atomic.Pointer[hook]) func(context.Context, []storage.Commit) error {
	return func(_ context.Context, batch []storage.Commit) error {
		if f := h.Load(); f != nil {
			return (*f)(batch)
		}
		return nil
	}
}

type lockedLog struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// faultyStore is a store that can be taken down, and whose versions can be damaged.
type faultyStore struct {
	*storagetest.Queued
	down  *atomic.Bool
	lost  *lostVersions
	reads *atomic.Pointer[chan struct{}]
}

// lostVersions maps each unreadable version to the error that is returned when the version is read.
type lostVersions struct {
	sync.Map
	attempts atomic.Int64 // number of attempts to read an unreadable version
}

func (f faultyStore) Version(ctx context.Context, object id.Object, number uint64) (storage.Version, error) {
	if err, ok := f.lost.Load(lostVersion{object, number}); ok {
		f.lost.attempts.Add(1)
		return storage.Version{}, err.(error)
	}
	return f.Storage.Version(ctx, object, number)
}

func (f faultyStore) Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error) {
	if reads := f.reads.Load(); reads != nil {
		select {
		case <-*reads:
		case <-ctx.Done():
		}
	}
	return f.Storage.Logs(ctx, q)
}

// Versions omits the versions that are lost entirely.
func (f faultyStore) Versions(ctx context.Context, q storage.VersionsQuery) ([]storage.Version, error) {
	limit := q.Limit
	q.Limit = storage.MaxPage
	list, err := f.Storage.Versions(ctx, q)
	list = slices.DeleteFunc(list, func(v storage.Version) bool {
		err, ok := f.lost.Load(lostVersion{q.Object, v.Number})
		return ok && errs.Is(err.(error), errs.NotFound)
	})
	return list[:min(limit, len(list))], err
}

type lostVersion struct {
	object id.Object
	number uint64
}

func (f faultyStore) Up() bool { return !f.down.Load() }

func init() { startRetryTime, lateTime = 100*time.Millisecond, 100*time.Millisecond }

// newFixture starts a station with the given scripts. The files argument alternates between paths and contents.
func newFixture(t *testing.T, files ...string) *fixture {
	t.Helper()
	testenv.Parallel(t)
	return newSerialFixture(t, files...)
}

// newSerialFixture is like newFixture, but for a test that must not run in parallel with others.
func newSerialFixture(t *testing.T, files ...string) *fixture {
	t.Helper()
	b := &fixture{t: t, dir: t.TempDir(), memory: storagetest.NewMemory(), log: &lockedLog{}, limits: quickLimits(), end: func() {}}
	b.memory.OnCommit, b.memory.AfterCommit = hooked(&b.before), hooked(&b.after)
	for i := 0; i < len(files); i += 2 {
		b.write(files[i], files[i+1])
	}
	b.start()
	t.Cleanup(func() { b.end() })
	return b
}

// quickLimits returns the default limits, but lowers any limit that a test would need a long time to reach.
func quickLimits() kernel.Limits {
	l := kernel.DefaultLimits()
	l.State, l.File = 4<<20, 4<<20
	return l
}

func (b *fixture) start() {
	b.t.Helper()
	b.must(b.tryStart())
}

// tryStart starts the station and returns any error from Open.
func (b *fixture) tryStart() error {
	b.t.Helper()
	b.station = cmp.Or(b.station, "s1")
	queued := &storagetest.Queued{Storage: b.memory.Open(b.t, plugin.Config{Station: b.station, DataDir: "d"})}
	store := faultyStore{queued, &b.down, &b.lost, &b.reads}
	log := slog.New(slog.NewTextHandler(b.log, nil))
	boot, err := store.Boot(b.t.Context())
	b.must(err)
	now := func() time.Time { return time.Now().Add(b.ahead) }
	clock := hlc.NewClock(now, boot.High)
	var catalog *reserved.Table
	if b.shared {
		catalog = reserved.NewTable(store, clock, b.station, "scripts")
	}
	d := kernel.New(kernel.Options{
		Station: b.station, Store: store, Clock: clock, Log: log, Limits: b.limits, Boot: boot.Number,
	})
	folder, err := scriptdir.OpenFolder(b.dir, log)
	b.must(err)
	b.stop, b.leave = func() {}, func() {}
	var r *registry.Registry
	if b.cluster != nil {
		r, err = registry.Open(registry.Options{
			Store: b.cluster, Station: b.station, File: b.dir + ".registry", Log: log, Active: func(id.Station) bool { return true },
		})
		b.must(err)
		run, stop := context.WithCancel(context.Background())
		ended := make(chan struct{})
		go func() { r.Run(run); close(ended) }()
		b.leave = func() { stop(); <-ended }
	}
	b.Manager = New(Options{
		Kernel: d, Store: store, Log: log, Limits: luahost.DefaultLimits(), Settings: luahost.Settings{Env: b.env}, Folder: folder,
		Registry: r, Founder: b.members == nil || (*b.members.Load())[0] == b, History: b.fetchVersions, Catalog: catalog,
	})
	b.present.Store(b.Manager)
	began := b.Open(b.t.Context())
	if began == nil {
		b.stop = b.Watch(context.Background())
	}
	b.end = func() {
		b.present.Store(nil)
		b.stop()
		b.leave()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := errors.Join(d.Close(ctx), folder.Close()); err != nil {
			b.t.Error(err)
		}
		b.memory.Crash()
		b.end = func() {}
	}
	return began
}

func (b *fixture) restart() {
	b.t.Helper()
	b.end()
	b.start()
}

func (b *fixture) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *fixture) path(name string) string { return filepath.Join(b.dir, name) }

func (b *fixture) write(name, text string) {
	b.t.Helper()
	b.must(os.MkdirAll(filepath.Dir(b.path(name)), 0o755))
	b.must(os.WriteFile(b.path(name), []byte(text), 0o644))
}

// save replaces a file by renaming, as most editors do.
func (b *fixture) save(name, text string) {
	b.t.Helper()
	b.write(name+"~", text)
	b.must(os.Rename(b.path(name+"~"), b.path(name)))
}

func (b *fixture) file(name string) string {
	b.t.Helper()
	text, err := os.ReadFile(b.path(name))
	b.must(err)
	return string(text)
}

// get returns the response body of an object's GET, or the error code if the call fails.
func (b *fixture) get(object id.Object) string {
	r, err := b.Kernel.Invoke(b.t.Context(), model.Call{Object: object, Method: "GET", RequestID: "r"})
	if err != nil {
		return errs.From(err).CodeOf()
	}
	return string(r.Body)
}

// expect waits until a GET request to an object returns want, and returns how long that took.
func (b *fixture) expect(object id.Object, want string) time.Duration {
	b.t.Helper()
	began := time.Now()
	for got := b.get(object); got != want; got = b.get(object) {
		if time.Since(began) > time.Minute {
			b.t.Fatalf("GET %s = %q, want %q\n%s", object, got, want, b.log)
		}
		time.Sleep(time.Millisecond)
	}
	return time.Since(began)
}

func (b *fixture) until(what string, ok func() bool) {
	b.t.Helper()
	for end := time.Now().Add(testenv.Patience); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			b.t.Fatalf("timed out waiting until %s\n%s", what, b.log)
		}
	}
}

// settle waits until the station has processed all file changes so far. It saves a marker twice, because a scan that is already in
// progress may see the first marker but miss earlier changes.
func (b *fixture) settle() {
	b.t.Helper()
	name := "mark_" + string(b.station) // a cluster member also receives the markers of its peers
	for range 2 {
		n := marks.Add(1)
		b.save(name+".lua", returns(fmt.Sprint("mark ", n)))
		b.expect(id.Object(name), fmt.Sprint("mark ", n))
	}
}

var marks atomic.Int64

// versions returns the sources of an object's versions, oldest first. The version numbers must be consecutive.
func (b *fixture) versions(object id.Object) []string {
	b.t.Helper()
	list, err := b.Store.Versions(b.t.Context(), storage.VersionsQuery{Object: object, Limit: storage.MaxPage})
	b.must(err)
	texts := make([]string, len(list))
	for i, v := range list {
		if v.Number != list[0].Number-uint64(i) { // the first number is above 1 if the object replaces a deleted object
			b.t.Fatalf("version %d of %s is out of sequence at index %d of %d", v.Number, object, i, len(list))
		}
		full, err := b.Store.Version(b.t.Context(), object, v.Number)
		b.must(err)
		texts[len(list)-1-i] = string(full.Text)
	}
	return texts
}

func (b *fixture) wantVersions(object id.Object, want ...string) {
	b.t.Helper()
	if d := gocmp.Diff(want, b.versions(object)); d != "" {
		b.t.Errorf("versions of %s (-want +got):\n%s\n%s", object, d, b.log)
	}
}

func (b *fixture) info(object id.Object) storage.ObjectInfo {
	b.t.Helper()
	info, err := b.Kernel.Info(b.t.Context(), object)
	b.must(err)
	return info
}

func (b *fixture) entries(object id.Object) string {
	b.t.Helper()
	page, err := b.Store.(faultyStore).Logs(b.t.Context(), storage.LogsQuery{Object: object, Limit: storage.MaxPage, Oldest: true})
	b.must(err)
	var all strings.Builder
	for _, e := range page.Entries {
		fmt.Fprintf(&all, "%s %s %s\n", e.Level, e.Message, e.Fields)
	}
	return all.String()
}

// put saves a source on top of the newest version, like a request over HTTP.
func (b *fixture) put(object id.Object, text string) error {
	_, err := b.Publish(b.t.Context(), Publication{Object: object, Text: []byte(text), Author: "someone"})
	return err
}

// putUnwritten is like put, but blocks writing the file, so that only storage has the new source.
func (b *fixture) putUnwritten(object id.Object, text string) error {
	path := cmp.Or(b.PathOf(object), string(object)+".lua")
	draft := b.path(filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".station"))
	b.must(os.MkdirAll(filepath.Join(draft, "in the way"), 0o755))
	defer os.RemoveAll(draft) //nolint:errcheck // the folder is temporary
	return b.put(object, text)
}

// returns builds a script whose GET returns text.
func returns(text string) string { return fmt.Sprintf("function GET() return %q end", text) }

const broken = "local x = 1\nfunction GET( end"

func (b *fixture) rollback(object id.Object, version uint64) (RolledBack, error) {
	return b.Rollback(b.t.Context(), Publication{Object: object}, version)
}
