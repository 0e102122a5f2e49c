// Package workspacetest provides the fixture for the tests of packages sources and workspace.
package workspacetest

import (
	"bytes"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/framework/code/sites"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/workspace"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/kernel/kerneltest"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/services/migrate"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// Station is a sources.Manager with a scripts folder and in-memory storage that survives restarts.
type Station struct {
	*sources.Manager
	T         *testing.T
	Workspace *workspace.Workspace // nil on a server
	Storage   FaultyStore
	Archives  *archives.Manager

	// Changes to these fields take effect at the next Boot.
	ID           id.Station
	Dir          string // the scripts folder
	Server       bool   // the station calls workspace.Seed instead of opening a workspace
	Memory       *storagetest.Memory
	Output       *LockedLog
	KernelLimits kernel.Limits
	ScriptLimits luahost.Limits
	Env          map[string]string
	Homes        *rpc.Endpoint

	// These fields inject faults.
	Ahead         time.Duration // how far the wall clock is ahead
	Down          atomic.Bool
	Lost          LostVersions
	Reads         atomic.Pointer[chan struct{}] // if not nil, each log read first receives from this channel
	Before, After atomic.Pointer[Hook]          // called around each batch of commits; see storagetest.Memory

	Pause func() // stops watching the folder and following the registry until Resume is called
	Crash func() // stops the station without closing its storage

	cluster cluster.Store                   // nil for a standalone station
	members *atomic.Pointer[[]*Station]     // all stations in the cluster, starting with the founder
	present atomic.Pointer[sources.Manager] // the Manager that peers see; nil while the station is down
}

// Prepare returns a station that has not booted yet. The files argument alternates between paths and contents. Unlike the other
// constructors, Prepare does not make the test parallel.
func Prepare(t *testing.T, files ...string) *Station {
	t.Helper()
	b := &Station{
		T: t, ID: "s1", Memory: storagetest.NewMemory(), Output: &LockedLog{},
		KernelLimits: QuickLimits(), ScriptLimits: luahost.DefaultLimits(), Crash: func() {},
	}
	b.Memory.OnCommit, b.Memory.AfterCommit = hooked(&b.Before), hooked(&b.After)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the log of %s:\n%s", b.ID, b.Output)
		}
	})
	b.UseFolder(files...)
	return b
}

// New boots a station with a workspace that holds the given files.
func New(t *testing.T, files ...string) *Station {
	t.Helper()
	testenv.Parallel(t)
	b := Prepare(t, files...)
	b.Boot()
	return b
}

// NewServer boots a station without a workspace, and seeds it with the given files.
func NewServer(t *testing.T, files ...string) *Station {
	t.Helper()
	testenv.Parallel(t)
	b := Prepare(t, files...)
	b.Server = true
	b.Boot()
	return b
}

// Boot starts the station.
func (b *Station) Boot() {
	b.T.Helper()
	b.Must(b.TryBoot())
}

// TryBoot starts the station and returns any error from loading the scripts.
func (b *Station) TryBoot() error {
	b.T.Helper()
	queued := &storagetest.Queued{Storage: b.Memory.Open(b.T, plugin.Config{Station: b.ID, DataDir: "d"})}
	store := FaultyStore{queued, &b.Down, &b.Lost, &b.Reads}
	log := slog.New(slog.NewTextHandler(b.Output, nil))
	boot, err := store.Boot(b.T.Context())
	b.Must(err)
	clock := hlc.NewClock(func() time.Time { return time.Now().Add(b.Ahead) }, boot.High)
	d := kerneltest.New(b.T, kernel.Options{Station: b.ID, Store: store, Clock: clock, Log: log, Limits: b.KernelLimits, Boot: boot.Number})
	r, leave := b.openRegistry(log)
	var hosts sites.Records
	if r == nil {
		table := reserved.NewTable(store, clock, b.ID, "hosts")
		b.Must(table.Load(b.T.Context()))
		hosts = table
	} else {
		hosts = r.Hosts()
	}
	b.Manager = sources.New(sources.Options{
		Kernel: d, Store: store, Log: log, Limits: b.ScriptLimits, Settings: luahost.Settings{Env: b.Env},
		Migrations: migrate.New(store), Jobs: &scheduler.Admin{Store: store}, Homes: b.Homes,
		Catalog: reserved.NewTable(store, clock, b.ID, "scripts"), HostRecords: hosts,
		Registry: r, Founder: r != nil && (*b.members.Load())[0] == b, History: b.fetchVersions,
	})
	b.Sites.RetryDelay = 100 * time.Millisecond
	b.Archives = archives.New(b.Manager, store)
	b.present.Store(b.Manager)
	b.Storage, b.Workspace, b.Pause = store, nil, func() {}
	b.Crash = sync.OnceFunc(func() {
		b.present.Store(nil)
		b.Pause()
		leave()
		kerneltest.Close(b.T, d)
		if b.Workspace != nil {
			b.Workspace.Close()
		}
		b.Memory.Crash()
	})
	b.T.Cleanup(b.Crash)
	if err := b.Open(b.T.Context()); err != nil {
		return err
	}
	o := workspace.Options{
		Folder: b.Dir, Sources: b.Manager, Table: reserved.NewTable(store, clock, b.ID, "workspace"), Log: log,
		OnEdit: func(id.Object, string, uint64) {},
	}
	if b.Server {
		err = workspace.Seed(b.T.Context(), o)
	} else {
		b.Workspace, err = workspace.Open(b.T.Context(), o)
	}
	if err == nil {
		b.Resume()
	}
	return err
}

// Resume starts the work that Pause stops.
func (b *Station) Resume() {
	stopSources, stopWatching := b.Start(context.Background()), func() {}
	if b.Workspace != nil {
		stopWatching = timeutil.Background(context.Background(), b.Workspace.Watch)
	}
	b.Pause = func() {
		stopWatching()
		stopSources()
	}
}

// Restart calls Crash and Boot.
func (b *Station) Restart() {
	b.T.Helper()
	b.Crash()
	b.Boot()
}

// QuickLimits returns the default limits, but lowers any limit that a test would need a long time to reach.
func QuickLimits() kernel.Limits {
	l := kernel.DefaultLimits()
	l.State, l.File = 4<<20, 4<<20
	return l
}

// Must stops the test if err is not nil.
func (b *Station) Must(err error) {
	b.T.Helper()
	if err != nil {
		b.T.Fatal(err)
	}
}

// LockedLog collects the log output of a station.
type LockedLog struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *LockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *LockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}
