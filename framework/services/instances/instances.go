// Package instances manages the instances of scripts that set `object.instances`: it limits their creation, deletes them, keeps each
// script's index up to date, and visits all instances of a script. The kernel runs their calls. See DESIGN.md.
package instances

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/framework/internal/objectlock"
	"github.com/dbbasic/station/framework/internal/perclient"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/internal/wiring"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Store is the part of storage that a Manager reads.
type Store interface {
	Objects(ctx context.Context, q storage.ObjectsQuery) ([]storage.ObjectInfo, error)
	State(ctx context.Context, q storage.StateQuery) (storage.StatePage, error)
	Instances(ctx context.Context, script id.Object) (int64, error)
}

// Options configures a Manager.
type Options struct {
	Store Store // this station's storage; see Directory
	Log   *slog.Logger
	Rate  int // the number of instances that one visitor address may create per hour
}

// Dependencies holds the parts that are created after the Manager, because they need it. See Attach.
type Dependencies struct {
	Kernel *kernel.Dispatcher
	// CheckHosts returns an error if a new tenant would not be served under its script's wildcards.
	CheckHosts func(ctx context.Context, tenant id.Object, wildcards []string) error
	// TokenNaming is token.Manager.Naming.
	TokenNaming func(tenant id.Object) string
	// AwaitBackups is backup.Manager.AwaitCuts.
	AwaitBackups func(ctx context.Context, from, to id.Object) error
	// Elsewhere returns an object's home, or "" if that is this station.
	Elsewhere func(object id.Object) id.Station
	// Stations lists all stations, including this one.
	Stations func() []id.Station

	// Peers is nil on a standalone station.
	Peers *rpc.Endpoint `wiring:"optional"`
	// Shared means that the stations share their storage, and that each instance has its own home. Otherwise, an instance runs at its
	// script's home.
	Shared bool
	// AwaitReplica waits, unless that stalls, until another station has stored an object's commits. It is required if the peers have
	// their own storage, and nil otherwise.
	AwaitReplica func(ctx context.Context, object id.Object) error `wiring:"optional"`
}

// Isolated returns the Dependencies for a kernel without sites, tokens, backups or peers, such as that of a script test.
func Isolated(k *kernel.Dispatcher) Dependencies {
	return Dependencies{
		Kernel:       k,
		CheckHosts:   func(context.Context, id.Object, []string) error { return nil },
		TokenNaming:  func(id.Object) string { return "" },
		AwaitBackups: func(context.Context, id.Object, id.Object) error { return nil },
		Elsewhere:    func(id.Object) id.Station { return "" },
		Stations:     func() []id.Station { return []id.Station{k.Station} },
	}
}

// Manager is the station's kernel.Instances. It is safe for concurrent use.
type Manager struct {
	Options
	Dependencies

	at                   routes
	visitors             perclient.Table[netip.Addr, *rate.Limiter]
	processing, indexing objectlock.Table // see processMarksHere and reindex

	mu      sync.Mutex
	scripts map[id.Object]*script // the scripts in service that may have instances
	quotas  map[id.Object]*quota
	copies  map[id.Object]*logCopies // by script; an entry exists while writeCopies runs
	running context.Context          // nil until Start; ends the background visits
	visits  sync.WaitGroup
}

var _ kernel.Instances = (*Manager)(nil)

// script is a version of a script that is in service.
type script struct {
	source  kernel.Source
	cancel  context.CancelFunc // ends the version's background visit
	ended   chan struct{}      // closed when that visit has ended; nil if it has not started
	recheck atomic.Bool        // Recheck was called, and no stored upgrade records that yet
	failing atomic.Bool        // the visit has found an instance that cannot be upgraded
}

// New returns a Manager that visits no instances until Start is called.
func New(o Options) *Manager {
	m := &Manager{Options: o, scripts: map[id.Object]*script{}, quotas: map[id.Object]*quota{}}
	m.copies = map[id.Object]*logCopies{}
	m.visitors = perclient.New[netip.Addr](maxVisitors, func() *rate.Limiter { return perHour(m.Rate) })
	return m
}

// Attach completes the Manager. Call it once, before any method other than Directory. It panics if a required dependency is missing.
func (m *Manager) Attach(d Dependencies) {
	wiring.Require(d)
	if d.Peers != nil && !d.Shared && d.AwaitReplica == nil {
		panic("instances.Dependencies.AwaitReplica is not set")
	}
	m.Dependencies = d
	m.at = newRoutes(m, d.Peers)
}

// Start applies the scripts' changes to their instances and repairs their indexes in the background, until ctx ends or stop is called.
func (m *Manager) Start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = ctx
	m.visits.Go(func() { m.repairLoop(ctx) })
	for name, s := range m.scripts {
		m.replace(name, s.source, false)
	}
	return func() {
		m.mu.Lock()
		cancel()
		m.mu.Unlock()
		m.visits.Wait()
	}
}

// Serve reports that a version of a script has gone into service. source is zero if the script has left service or cannot have instances.
// Serve does not block.
func (m *Manager) Serve(name id.Object, source kernel.Source) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.replace(name, source, false)
}

// replace ends a script's background visit, and starts one for the given version. The caller holds m.mu.
func (m *Manager) replace(name id.Object, source kernel.Source, recheck bool) {
	previous := m.scripts[name]
	if previous != nil {
		previous.cancel()
	}
	if source.Program == nil {
		delete(m.scripts, name)
		return
	}
	s := &script{source: source, cancel: func() {}}
	s.recheck.Store(recheck || previous != nil && previous.recheck.Load())
	m.scripts[name] = s
	if m.running == nil || m.running.Err() != nil || m.Elsewhere(name) != "" {
		return
	}
	ctx, cancel := context.WithCancel(m.running)
	s.cancel, s.ended = cancel, make(chan struct{})
	var after <-chan struct{}
	if previous != nil {
		after = previous.ended
	}
	m.visits.Go(func() {
		defer close(s.ended)
		if after != nil {
			<-after
		}
		m.upgradeLoop(ctx, name, s)
	})
}

// Policy returns the `object.instances` of a script, or nil if the script is not in service or has no instances.
func (m *Manager) Policy(name id.Object) (*instance.Policy, error) {
	m.mu.Lock()
	s := m.scripts[name]
	m.mu.Unlock()
	if s == nil {
		return nil, nil
	}
	return kernel.PolicyOf(s.source.Program)
}

// Scripts returns the IDs of the scripts in service that have instances, in order. It omits scripts that do not load.
func (m *Manager) Scripts() []id.Object {
	return slices.DeleteFunc(m.candidates(), func(name id.Object) bool {
		p, _ := m.Policy(name) // the script's calls report the error
		return p == nil
	})
}

func (m *Manager) candidates() []id.Object {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.scripts))
}

// tenantScripts returns the scripts with instances that mount the given script.
func (m *Manager) tenantScripts(mounted id.Object) []id.Object {
	return slices.DeleteFunc(m.candidates(), func(name id.Object) bool {
		p, _ := m.Policy(name) // a script that does not load has no tenants
		return p == nil || !slices.Contains(p.Mounts, mounted)
	})
}

// storedKey reads one of an object's keys from storage, without loading the object. It returns nil if the key does not exist.
func (m *Manager) storedKey(ctx context.Context, object id.Object, key string) ([]byte, error) {
	first, err := storage.FirstKey(ctx, m.Directory().State, storage.StateQuery{Object: object, Prefix: key})
	if err != nil || first.Key != key {
		return nil, err
	}
	return first.Value, nil
}

// RecordOf reads an instance's record from storage, and applies the script's current options to it. If the instance does not exist, the
// record's Life is empty.
func (m *Manager) RecordOf(ctx context.Context, name id.Object) (instance.Record, error) {
	value, err := m.storedKey(ctx, name, keyspace.Instance)
	r := instance.Parse(value)
	if p, _ := m.Policy(name.Script()); p != nil { // a script that does not load leaves the stored options
		r.Apply(p.Settings, m.Kernel.Now())
	}
	return r, err
}
