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
	"github.com/dbbasic/station/framework/sources/scriptdir"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// bench is a scripts folder with a station's objects that live on it; the
// memory outlives a restart.
type bench struct {
	*Manager
	t      *testing.T
	dir    string
	memory *storagetest.Memory
	log    *lockedLog
	limits kernel.Limits
	env    map[string]string
	down   atomic.Bool
	lost   lost
	reads  atomic.Pointer[chan struct{}] // each call that reads its log waits for one; nil: none does
	end    func()
	stop   func()        // ends the watch of the files alone
	ahead  time.Duration // of the wall clock, by which it is wrong

	station id.Station                // s1 where it is empty
	cluster cluster.Store             // nil for a station on its own
	members *atomic.Pointer[[]*bench] // stations of the cluster, the one that has founded it first
	present atomic.Pointer[Manager]   // as other stations see them
	leave   func()                    // ends the part in it

	before, after atomic.Pointer[hook] // of each batch of commits, see storagetest.Memory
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

// frail is a store that can be taken down, and whose versions can be damaged.
type frail struct {
	*storagetest.Queued
	down  *atomic.Bool
	lost  *lost
	reads *atomic.Pointer[chan struct{}]
}

// lost are the versions whose texts cannot be read, and what is said of them.
type lost struct {
	sync.Map
	asked atomic.Int64 // how often one was asked for
}

func (f frail) Version(ctx context.Context, object id.Object, number uint64) (storage.Version, error) {
	if err, ok := f.lost.Load(lostVersion{object, number}); ok {
		f.lost.asked.Add(1)
		return storage.Version{}, err.(error)
	}
	return f.Storage.Version(ctx, object, number)
}

func (f frail) Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error) {
	if reads := f.reads.Load(); reads != nil {
		select {
		case <-*reads:
		case <-ctx.Done():
		}
	}
	return f.Storage.Logs(ctx, q)
}

// Versions leaves out those of which not even the row is left.
func (f frail) Versions(ctx context.Context, q storage.VersionsQuery) ([]storage.Version, error) {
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

func (f frail) Up() bool { return !f.down.Load() }

func init() { startPatience, lateTime = 100*time.Millisecond, 100*time.Millisecond }

// newBench gives a folder with scripts, given as path and text, and starts.
func newBench(t *testing.T, files ...string) *bench {
	t.Helper()
	testenv.Parallel(t)
	return newSerialBench(t, files...)
}

// newSerialBench is newBench for a test that must not run in parallel with others.
func newSerialBench(t *testing.T, files ...string) *bench {
	t.Helper()
	b := &bench{t: t, dir: t.TempDir(), memory: storagetest.NewMemory(), log: &lockedLog{}, limits: quickLimits(), end: func() {}}
	b.memory.OnCommit, b.memory.AfterCommit = hooked(&b.before), hooked(&b.after)
	for i := 0; i < len(files); i += 2 {
		b.write(files[i], files[i+1])
	}
	b.start()
	t.Cleanup(func() { b.end() })
	return b
}

// quickLimits are those of a station, but for what takes a test long to exceed.
func quickLimits() kernel.Limits {
	l := kernel.DefaultLimits()
	l.State, l.File = 4<<20, 4<<20
	return l
}

func (b *bench) start() {
	b.t.Helper()
	b.must(b.begin())
}

// begin starts, or says why it does not.
func (b *bench) begin() error {
	b.t.Helper()
	b.station = cmp.Or(b.station, "s1")
	store := frail{&storagetest.Queued{Storage: b.memory.Open(b.t, plugin.Config{Station: b.station, DataDir: "d"})}, &b.down, &b.lost, &b.reads}
	log := slog.New(slog.NewTextHandler(b.log, nil))
	boot, err := store.Boot(b.t.Context())
	b.must(err)
	now := func() time.Time { return time.Now().Add(b.ahead) }
	d := kernel.New(kernel.Options{
		Station: b.station, Store: store, Clock: hlc.NewClock(now, boot.High), Log: log, Limits: b.limits, Boot: boot.Number,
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
		Registry: r, Founder: b.members == nil || (*b.members.Load())[0] == b, History: b.askOthers,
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

func (b *bench) restart() {
	b.t.Helper()
	b.end()
	b.start()
}

func (b *bench) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) path(name string) string { return filepath.Join(b.dir, name) }

func (b *bench) write(name, text string) {
	b.t.Helper()
	b.must(os.MkdirAll(filepath.Dir(b.path(name)), 0o755))
	b.must(os.WriteFile(b.path(name), []byte(text), 0o644))
}

// save replaces a file as most editors do.
func (b *bench) save(name, text string) {
	b.t.Helper()
	b.write(name+"~", text)
	b.must(os.Rename(b.path(name+"~"), b.path(name)))
}

func (b *bench) file(name string) string {
	b.t.Helper()
	text, err := os.ReadFile(b.path(name))
	b.must(err)
	return string(text)
}

// answer gives what GET of an object answers, or its error's code.
func (b *bench) answer(object id.Object) string {
	r, err := b.Kernel.Invoke(b.t.Context(), model.Call{Object: object, Method: "GET", RequestID: "r"})
	if err != nil {
		return errs.From(err).CodeOf()
	}
	return string(r.Body)
}

// expect waits until GET of an object answers something, and gives how long that took.
func (b *bench) expect(object id.Object, want string) time.Duration {
	b.t.Helper()
	began := time.Now()
	for got := b.answer(object); got != want; got = b.answer(object) {
		if time.Since(began) > time.Minute {
			b.t.Fatalf("%s answers %q; want %q\n%s", object, got, want, b.log)
		}
		time.Sleep(time.Millisecond)
	}
	return time.Since(began)
}

func (b *bench) until(what string, ok func() bool) {
	b.t.Helper()
	for end := time.Now().Add(testenv.Patience); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			b.t.Fatalf("this did not happen: %s\n%s", what, b.log)
		}
	}
}

// rest waits until whatever was done to the files so far has been looked at. The folder may
// just be read when it begins: then the first mark is seen, and what came before it is not.
func (b *bench) rest() {
	b.t.Helper()
	name := "mark_" + string(b.station) // a station of a cluster gets those of the others
	for range 2 {
		n := marks.Add(1)
		b.save(name+".lua", returns(fmt.Sprint("mark ", n)))
		b.expect(id.Object(name), fmt.Sprint("mark ", n))
	}
}

var marks atomic.Int64

// versions gives the texts of an object's versions, oldest first, whose numbers
// must be 1, 2, and so on.
func (b *bench) versions(object id.Object) []string {
	b.t.Helper()
	list, err := b.Store.Versions(b.t.Context(), storage.VersionsQuery{Object: object, Limit: storage.MaxPage})
	b.must(err)
	texts := make([]string, len(list))
	for i, v := range list {
		if v.Number != list[0].Number-uint64(i) { // they begin with 1, unless the object takes the place of a deleted one
			b.t.Fatalf("version %d of %s is the %dth of %d", v.Number, object, i, len(list))
		}
		full, err := b.Store.Version(b.t.Context(), object, v.Number)
		b.must(err)
		texts[len(list)-1-i] = string(full.Text)
	}
	return texts
}

func (b *bench) wantVersions(object id.Object, want ...string) {
	b.t.Helper()
	if d := gocmp.Diff(want, b.versions(object)); d != "" {
		b.t.Errorf("versions of %s (-want +got):\n%s\n%s", object, d, b.log)
	}
}

func (b *bench) info(object id.Object) storage.ObjectInfo {
	b.t.Helper()
	info, err := b.Kernel.Info(b.t.Context(), object)
	b.must(err)
	return info
}

func (b *bench) entries(object id.Object) string {
	b.t.Helper()
	page, err := b.Store.(frail).Logs(b.t.Context(), storage.LogsQuery{Object: object, Limit: storage.MaxPage, Oldest: true})
	b.must(err)
	var all strings.Builder
	for _, e := range page.Entries {
		fmt.Fprintf(&all, "%s %s %s\n", e.Level, e.Message, e.Fields)
	}
	return all.String()
}

// put saves a text as a call over HTTP does, based on the newest version.
func (b *bench) put(object id.Object, text string) error {
	_, err := b.Publish(b.t.Context(), Publication{Object: object, Text: []byte(text), Author: "someone"})
	return err
}

// putUnwritten does so while the file cannot be written, so that storage alone has the text.
func (b *bench) putUnwritten(object id.Object, text string) error {
	path := cmp.Or(b.PathOf(object), string(object)+".lua")
	draft := b.path(filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".station"))
	b.must(os.MkdirAll(filepath.Join(draft, "in the way"), 0o755))
	defer os.RemoveAll(draft) //nolint:errcheck // the test ends with its folder
	return b.put(object, text)
}

// returns is a script whose GET answers a text.
func returns(text string) string { return fmt.Sprintf("function GET() return %q end", text) }

const broken = "local x = 1\nfunction GET( end"

func (b *bench) rollback(object id.Object, version uint64) (Published, error) {
	return b.Rollback(b.t.Context(), Publication{Object: object}, version)
}
