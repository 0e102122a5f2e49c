package instances

import (
	"context"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

type none = struct{}

// routes lists the work that may have to run on another station. Where it never has to, a route is a plain function call.
type routes struct {
	// At the instance's home:
	delete       rpc.Func[id.Object, deletion, Deleted]
	processMarks rpc.Func[id.Object, none, bool]
	indexValue   rpc.Func[id.Object, none, []byte]
	upgrade      rpc.Action[id.Object, upgradeRequest]
	erase        rpc.Action[id.Object, instance.Selector]
	retire       rpc.Action[id.Object, id.Object]
	fence        rpc.Action[id.Object, none]
	reset        rpc.Action[id.Object, none]
	purge        rpc.Action[id.Object, none]

	// At the script's home:
	objects        rpc.Func[id.Object, storage.ObjectsQuery, []storage.ObjectInfo]
	state          rpc.Func[id.Object, storage.StateQuery, storage.StatePage]
	count          rpc.Func[id.Object, id.Object, int64]
	migrated       rpc.Func[id.Object, []string, map[string][]id.Object]
	unmount        rpc.Action[id.Object, mount]
	resetMount     rpc.Action[id.Object, mount]
	reindex        rpc.Action[id.Object, id.Object]
	awaitCreations rpc.Action[id.Object, none]
	recount        rpc.Action[id.Object, none]
	failing        rpc.Func[id.Object, none, bool]
	reserve        rpc.Stream[id.Object, reservation, none]
	query          rpc.Func[id.Object, []byte, []byte]
	log            rpc.Action[id.Object, []logCopy]

	// On each station:
	loaded rpc.Func[id.Station, mount, []id.Object]
}

func newRoutes(m *Manager, peers *rpc.Endpoint) routes {
	var shards, replicas *rpc.Endpoint = nil, peers
	if m.Shared {
		shards, replicas = peers, nil
	}
	return routes{
		delete:         rpc.Register(peers, "/instance/delete", m.deleteHere),
		processMarks:   rpc.Register(peers, "/instance/settle", m.processMarksHere),
		indexValue:     rpc.Register(shards, "/instance/value", m.indexValue),
		upgrade:        rpc.RegisterAction(shards, "/instance/upgrade", m.upgradeHere),
		erase:          rpc.RegisterAction(peers, "/instance/erase", m.erase),
		retire:         rpc.RegisterAction(peers, "/instance/retire", m.retire),
		fence:          rpc.RegisterAction(peers, "/instance/fence", m.fenceHere),
		reset:          rpc.RegisterAction(shards, "/instance/reset", m.resetIfAbsent),
		purge:          rpc.RegisterAction(shards, "/instance/purge", m.purge),
		objects:        registerRead(replicas, "/script/objects", m.Store.Objects),
		state:          registerRead(replicas, "/script/state", m.Store.State),
		count:          registerRead(replicas, "/script/count", m.Store.Instances),
		migrated:       rpc.Register(replicas, "/script/migrated", m.migratedHere),
		unmount:        rpc.RegisterAction(peers, "/script/unmount", m.unmount),
		resetMount:     rpc.RegisterAction(replicas, "/script/reset", m.resetMount),
		reindex:        rpc.RegisterAction(shards, "/script/reindex", m.reindex),
		awaitCreations: rpc.RegisterAction(peers, "/script/creations", m.awaitCreations),
		recount:        rpc.RegisterAction(shards, "/script/recount", m.recount),
		failing:        rpc.Register(shards, "/script/failing", m.failingHere),
		reserve:        rpc.RegisterStream(shards, "/script/reserve", m.holdReservation),
		query:          rpc.Register(shards, "/script/query", m.queryHere),
		log:            rpc.RegisterAction(shards, "/script/log", m.logHere),
		loaded:         rpc.Register(shards, "/instances/loaded", m.loadedHere),
	}
}

// harmless converts the error of a request that is safe to repeat, so that its outcome is never unknown.
func harmless(err error, object id.Object) error {
	if errs.Is(err, errs.Unknown) {
		return errs.Wrap(errs.Unavailable, "instances", err, "The station that runs %q did not respond. Try again.", object)
	}
	return err
}

// Directory returns a Store that is up to date for every script and its instances. If each station has its own storage, it reads that of
// the script's home, because a replica lags. The prefix of an ObjectsQuery must include the script and the colon.
func (m *Manager) Directory() Store { return directory{m} }

type directory struct{ m *Manager }

func (d directory) Objects(ctx context.Context, q storage.ObjectsQuery) ([]storage.ObjectInfo, error) {
	return d.m.at.objects(ctx, id.Object(q.Prefix).Script(), q)
}

func (d directory) State(ctx context.Context, q storage.StateQuery) (storage.StatePage, error) {
	return d.m.at.state(ctx, q.Object, q)
}

func (d directory) Instances(ctx context.Context, script id.Object) (int64, error) {
	return d.m.at.count(ctx, script, script)
}

// registerRead registers a method of the home's Store.
func registerRead[Q, A any](e *rpc.Endpoint, path string, read func(context.Context, Q) (A, error)) rpc.Func[id.Object, Q, A] {
	at := rpc.Register(e, path, func(ctx context.Context, _ id.Object, q Q) (A, error) { return read(ctx, q) })
	return func(ctx context.Context, object id.Object, q Q) (A, error) {
		result, err := at(ctx, object, q)
		return result, harmless(err, object)
	}
}

// awaitReplica calls Dependencies.AwaitReplica if there is one.
func (m *Manager) awaitReplica(ctx context.Context, object id.Object) error {
	if m.AwaitReplica == nil {
		return nil
	}
	return m.AwaitReplica(ctx, object)
}

// Opened implements kernel.Instances. The previous home may have created instances, and its last commits may have reached this station for
// some objects but not for others.
func (m *Manager) Opened(script id.Object) {
	m.mu.Lock()
	if q := m.quotas[script]; q != nil {
		q.forget()
	}
	m.mu.Unlock()
	m.Recheck(script)
}
