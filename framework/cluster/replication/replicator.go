// Package replication implements asynchronous primary-replica replication of object data. An object's home sends its commits to the
// other stations and waits for none of them. A replica that has missed commits requests them.
//
// Start with Replicator; DESIGN.md explains how the parts work together. The rules that decide which replica wins are in package
// lineage.
package replication

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/internal/fanout"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/framework/observe/changefeed"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Registry says who runs each object. *registry.Registry is one.
type Registry interface {
	Ownership(object id.Object) (lineage.Ownership, bool)
	Ownerships() map[id.Object]lineage.Ownership
	Stations() []registry.Station
	OwnershipChanges(ctx context.Context) ([]id.Object, error)
	Sync(ctx context.Context) error
	StartEpochs(ctx context.Context, starts map[id.Object]lineage.EpochStart) error
}

// Dispatch reads and writes this station's objects. The kernel implements it.
type Dispatch interface {
	Open(object id.Object, epoch uint64)
	Yield(ctx context.Context, object id.Object) (lineage.Tip, error)
	Tip(ctx context.Context, object id.Object) (lineage.Tip, error)
	ApplyCommit(ctx context.Context, object id.Object, before lineage.CommitID, c storage.Commit) error
	Part(ctx context.Context, object id.Object, since lineage.Tip, limit int) (kernel.Part, error)
	Reset(ctx context.Context, object id.Object) error
	Join(ctx context.Context, object id.Object, b kernel.Branch) (joined bool, err error)
}

// Store is what else is needed of this station's storage.
type Store interface {
	Boot(ctx context.Context) (storage.Boot, error)
	Objects(ctx context.Context, q storage.ObjectsQuery) ([]storage.ObjectInfo, error)
	Files(ctx context.Context, q storage.FilesQuery) ([]storage.File, error)
	ReadFile(ctx context.Context, object id.Object, name string, from int64) (storage.File, io.ReadCloser, error)
	Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error)
	WriteFile(ctx context.Context, object id.Object, r io.Reader) (storage.Upload, error)
	DropUpload(ctx context.Context, object id.Object, upload string) error
}

// Peers are the other stations. *cluster.Node is one.
type Peers interface {
	// Request calls one of a peer's handlers. A []byte is sent as it is, and any other value as JSON.
	Request(ctx context.Context, to id.Station, path string, request, response any) error
	// Active gives the stations that answer.
	Active() []id.Station
	// Fetch reads a file of a peer's replica. Reading fails if the content does not match the hash.
	Fetch(ctx context.Context, to id.Station, object id.Object, file, hash string) (io.ReadCloser, error)
}

// Options configure a Replicator. All fields but Changes and Finishing are required.
type Options struct {
	Station  id.Station
	Folder   string // for pending branches and conflicts
	Registry Registry
	Dispatch Dispatch
	Store    Store
	Peers    Peers
	Log      *slog.Logger
	Changes  *changefeed.Feed // is told which objects have another home; nil for nobody

	// Finishing reports whether an object has work in progress that a move should wait for. It may be nil.
	Finishing func(id.Object) bool
}

// Replicator are those of all objects on this station, and what the other stations lack of them. Its
// methods are safe for concurrent use.
type Replicator struct {
	Options
	branches, pulling, writing locks // of objects; who needs several takes them in this order
	starts                     batch[lineage.EpochStart, struct{}]
	starting                   singleflight.Group // of objects whose epochs are being begun

	renaming        sync.Mutex    // keeps a listing of Folder from missing a file that is being renamed
	branchWork      chan struct{} // see wakeBranches
	copyingConflict atomic.Bool   // the station is not ready meanwhile

	current   chan struct{}   // closed when the registry here has what was decided before Run began, see sync
	running   chan struct{}   // closed when Run has begun, as are
	ctx       context.Context //nolint:containedctx // Run's, for what goes on when who asked for it is gone
	startedAt time.Time
	tasks     sync.WaitGroup

	mu           sync.Mutex
	objects      map[id.Object]*object
	changes      uint64 // counts commits of objects that are open here, from 1: an item with positions has it
	queues       map[id.Station]*queue
	pulls        pulls
	yieldBatches map[id.Station]*batch[uint64, map[id.Object]lineage.CommitID]
	unreachable  map[id.Station]time.Time // when stations that are not active were asked in vain last, see ask
	heard        map[id.Station]bool      // active stations that have told the positions of all their objects
	syncProgress SyncProgress

	compared bool // all active stations have been heard since the start
}

// object is the known state of this station's replica of an object.
type object struct {
	at       lineage.CommitID
	sessions string // as the other stations were told
	known    bool   // at is valid; false until the replica has been read
	open     bool   // this station is the home and has begun the epoch
	epoch    uint64 // that it has begun
	yielded  uint64 // the latest epoch for which a home has asked this station to stop; it takes no commits of earlier ones
	change   uint64 // the value of Replicator.changes at its last commit here
	saved    bool   // begin has saved a branch, see wakeIfSaved
}

// New returns a station's Replicator. It does nothing until Run is called.
func New(o Options) *Replicator {
	c := &Replicator{
		Options: o, current: make(chan struct{}), running: make(chan struct{}), changes: 1, objects: map[id.Object]*object{}, queues: map[id.Station]*queue{},
		yieldBatches: map[id.Station]*batch[uint64, map[id.Object]lineage.CommitID]{}, unreachable: map[id.Station]time.Time{}, heard: map[id.Station]bool{},
		pulls: pulls{wanted: map[id.Object]*wanted{}, behind: map[id.Station]int{}},
	}
	c.branchWork = make(chan struct{}, 1)
	c.pulls.more = sync.NewCond(&c.mu)
	c.starts.do = func(ctx context.Context, starts map[id.Object]lineage.EpochStart) (struct{}, error) {
		ctx, cancel := context.WithTimeout(ctx, registryTimeout)
		defer cancel()
		return struct{}{}, o.Registry.StartEpochs(ctx, starts)
	}
	return c
}

const (
	// tick is how often positions are told and failed attempts repeated.
	tick = time.Second
	// registryTimeout is how long a change of the registry may take.
	registryTimeout = 10 * time.Second
	// syncTimeout is how long a station that starts waits for a leader.
	syncTimeout = 3 * time.Second
)

// Run sends, asks and begins until ctx ends. It gives an error if storage cannot list its objects.
func (c *Replicator) Run(ctx context.Context) error {
	boot := c.boot(ctx)
	if err := c.scanReplicas(ctx, false); err != nil {
		return err
	}
	c.removeDrafts()
	c.ctx, c.startedAt = ctx, time.Now()
	close(c.running)
	c.tasks.Go(c.sync)
	c.tasks.Go(c.follow)
	c.tasks.Go(c.maintainBranches)
	for range maxConcurrentPulls {
		c.tasks.Go(c.catchUp)
	}
	for every := time.NewTicker(tick); ctx.Err() == nil; {
		c.updateQueues()
		c.wakeBranches()
		select {
		case <-ctx.Done():
		case <-every.C:
		}
		if now := c.boot(ctx); now != 0 && now != boot && c.scanReplicas(ctx, true) == nil { // it may have commits of which it did not say so
			boot = now
		}
	}
	c.mu.Lock() // nobody begins a task from now on
	c.pulls.more.Broadcast()
	c.mu.Unlock()
	c.tasks.Wait()
	return nil
}

// sync has the registry here catch up after a start. It may lack that an object has moved: after a power
// cut at all stations two homes would write. Without a leader the station goes on with what it knows.
func (c *Replicator) sync() {
	defer close(c.current)
	ctx, cancel := context.WithTimeout(c.ctx, syncTimeout)
	defer cancel()
	for ctx.Err() == nil && c.Registry.Sync(ctx) != nil {
		pause(ctx, yieldTimeout)
	}
}

// boot is that of storage, 0 while it does not answer.
func (c *Replicator) boot(ctx context.Context) uint64 {
	ctx, cancel := context.WithTimeout(ctx, tick)
	defer cancel()
	b, err := c.Store.Boot(ctx)
	if err != nil {
		return 0
	}
	return b.Number
}

// scanReplicas records the heads of this station's replicas. On later scans (again is true), it only updates open objects that are
// ahead of their recorded head, so that the peers are notified.
func (c *Replicator) scanReplicas(ctx context.Context, again bool) error {
	for q := (storage.ObjectsQuery{Limit: storage.MaxPage}); ; {
		page, err := c.Store.Objects(ctx, q)
		if err != nil {
			return err
		}
		c.mu.Lock()
		for _, o := range page {
			known, at := c.object(o.Object), lineage.CommitIDOf(o)
			switch {
			case !again:
				known.at, known.known = at, true
			case known.open && at.Position > known.at.Position:
				c.changes++
				known.at, known.change = at, c.changes
			}
		}
		c.mu.Unlock()
		if len(page) < q.Limit {
			return nil
		}
		q.After = page[len(page)-1].Object
	}
}

// object gives what is known of an object. The caller holds c.mu.
func (c *Replicator) object(name id.Object) *object {
	o := c.objects[name]
	if o == nil {
		o = &object{}
		c.objects[name] = o
	}
	return o
}

// objectState gives what is known of an object now.
func (c *Replicator) objectState(name id.Object) object {
	c.mu.Lock()
	defer c.mu.Unlock()
	return *c.object(name)
}

// Handlers are what other stations ask, see cluster.Service.
func (c *Replicator) Handlers() map[string]fanout.Handler {
	all := map[string]fanout.Handler{
		storePath:     c.store,
		positionsPath: fanout.Typed(c.positions),
		yieldPath:     fanout.Typed(c.yield),
		partPath:      fanout.Typed(c.part),
		offerPath:     fanout.Typed(c.acceptBranch),
		savedPath:     fanout.Typed(c.savedPiece),
		inventoryPath: fanout.Typed(c.serveInventory),
		applyPath:     fanout.Typed(c.applyConflict),
		resolvedPath:  fanout.Typed(c.receiveTombstones),
	}
	for path, response := range all {
		all[path] = func(ctx context.Context, from id.Station, request []byte) (any, error) {
			select {
			case <-c.running: // the local replicas are unknown until then
			case <-time.After(yieldTimeout):
				return nil, errs.New(errs.Unavailable, "", "The station %q has just been started; ask again.", c.Station)
			}
			return response(ctx, from, request)
		}
	}
	return all
}

// The paths of what stations ask each other.
const (
	storePath     = "/replication/commits"
	positionsPath = "/replication/positions"
	yieldPath     = "/replication/yield"
	partPath      = "/replication/part"
	offerPath     = "/branches/offer"
	savedPath     = "/branches/file"
	inventoryPath = "/branches/inventory"
	applyPath     = "/conflicts/apply"
	resolvedPath  = "/conflicts/resolved"
)
