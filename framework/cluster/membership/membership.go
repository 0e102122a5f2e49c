// Package membership provides a single cluster interface for both members and standalone stations. Member implements
// the interface on top of the peer network and the replicator. Standalone implements it for a station without peers, and
// Shared for the stations on shared storage.
package membership

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/metrics"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Cluster is the cluster as one station sees it. Implementations are safe for concurrent use.
type Cluster interface {
	// Info returns the leader and the state of every station.
	Info(ctx context.Context) cluster.Info
	// HasLeader reports whether the cluster can make decisions. A standalone station is its own leader.
	HasLeader() bool
	// Stations returns the IDs of all stations, including this one.
	Stations() []id.Station
	// ActivePeers returns the IDs of the other stations that send heartbeats.
	ActivePeers() []id.Station
	// ForwardHTTP forwards a client's request to another station. If it returns an error, nothing has been written to w. Errors:
	// errs.NotFound for an unknown station; errs.Unavailable if the request did not start; errs.Unknown if the request may have started.
	ForwardHTTP(w http.ResponseWriter, r *http.Request, to id.Station) error

	// Home returns the station that runs an object.
	Home(object id.Object) id.Station
	// Elsewhere returns an object's home, or "" if the home is this station.
	Elsewhere(object id.Object) id.Station
	// Route is Elsewhere for a request. On shared storage, it waits briefly for a home that is moving or unreachable, and an object that
	// runs here stays until done is called. done may be called more than once, from any goroutine. A Raft station that was paused
	// first confirms that it is still the home. Errors: errs.Unavailable.
	Route(ctx context.Context, object id.Object) (elsewhere id.Station, done func(), err error)
	// IsHome reports whether this station runs an object right now. It returns false while the station is cut off from its peers.
	IsHome(object id.Object) bool
	// AwaitHome waits until this station, the object's home, has received all commits from previous homes. The wait is bounded by
	// the time limit for calls. Errors: errs.Unavailable.
	AwaitHome(ctx context.Context, object id.Object) error
	// Placement returns an object's home and the lag of each of the object's replicas.
	Placement(ctx context.Context, object id.Object) Placement
	// AwaitReplicas waits, for as long as that makes progress, until a failover would keep the objects' commits so far.
	// It returns at once if there are no replicas. progress receives the number of objects that are done.
	AwaitReplicas(ctx context.Context, objects []id.Object, progress func(done int)) error
	// Move changes an object's home, and returns once the new home is running the object. ctx need not have a deadline.
	Move(ctx context.Context, m Move) (Moved, error)
	// Drain makes a station hand over its objects and stop accepting new ones; undo reverses this. It returns immediately.
	Drain(ctx context.Context, station id.Station, undo bool) error

	// Bootstrap restarts this station as the first member of a new cluster. Empty addresses default to the settings.
	Bootstrap(ctx context.Context, listen, advertise string) error
	// Token returns the secret that other stations use to join.
	Token() (string, error)
	// Remove drains another station and removes it permanently. Unless force is set, it refuses if conflicts or the data of objects would
	// be lost. It returns those objects. ctx need not have a deadline.
	Remove(ctx context.Context, station id.Station, force bool) (lost []id.Object, err error)
	// AcceptIncomplete opens this station's objects that lack a complete replica, or only the given one. It returns their losses.
	AcceptIncomplete(ctx context.Context, only id.Object) []storage.Loss
	// Recover restarts this station as the only voter, after the other voters were lost.
	Recover() error

	// Conflicts returns the unresolved conflicts, sorted by ID, and the stations that did not list theirs.
	Conflicts(ctx context.Context) (all []replication.Conflict, missing []id.Station)
	// Conflict returns a conflict's changes, excluding keys reserved by the station. Errors: errs.NotFound; errs.Corrupt.
	Conflict(ctx context.Context, name string) (replication.ConflictChanges, error)
	// ApplyConflict writes a conflict's changes to its object and discards the conflict. Only with force does it overwrite the home's own
	// changes. Errors: errs.NotFound; errs.Corrupt; errs.Conflict.
	ApplyConflict(ctx context.Context, name string, force bool) (replication.Conflict, error)
	// DiscardConflict resolves a conflict without applying it. Errors: errs.NotFound.
	DiscardConflict(ctx context.Context, name string) (replication.Conflict, error)

	// Health returns the readiness checks of this station, given the state of its plugins. It does no I/O.
	Health(plugins []pluginhost.Status) health.Health
	// PeerReasons returns a health problem for each station that is lagging or that did not respond to a health request.
	PeerReasons(responded func(id.Station) bool) []health.Reason
	// AddMetrics adds the replication metrics to a page.
	AddMetrics(p *metrics.Page)
}

// SyncedRoute returns a function like c.Route that also waits until this station has caught up with the object's previous homes.
func SyncedRoute(c Cluster) func(context.Context, id.Object) (elsewhere id.Station, done func(), err error) {
	return func(ctx context.Context, object id.Object) (id.Station, func(), error) {
		elsewhere, done, err := c.Route(ctx, object)
		if err != nil || elsewhere != "" {
			return elsewhere, done, err
		}
		if err := c.AwaitHome(ctx, object); err != nil {
			done()
			return "", nil, err
		}
		return c.Elsewhere(object), done, nil
	}
}

// Local describes this station. The implementations need all of its fields.
type Local struct {
	Station  id.Station
	Version  string // version of the binary
	Folder   string // holds the station's cluster identity; it exists only on members
	Settings cluster.Settings
	Load     func(ctx context.Context) cluster.Report // measures the station's load; Member adds the replication fields
	Restart  func()                                   // schedules a restart, so that the station loads its new identity

	CannotCluster error // if not nil, the reason why the station cannot create a cluster
}

// Bootstrap implements Cluster. It fails on a member, because the folder already contains an identity.
func (l *Local) Bootstrap(ctx context.Context, listen, advertise string) error {
	if l.CannotCluster != nil {
		return l.CannotCluster
	}
	s := l.Settings
	s.Listen = cmp.Or(listen, s.Listen)
	s.Advertise = cmp.Or(advertise, s.Advertise)
	if _, err := cluster.Bootstrap(ctx, l.Folder, l.Station, s); err != nil {
		return err
	}
	l.Restart()
	return nil
}

// Placement describes where an object runs, and how far its replicas lag.
type Placement struct {
	Station  id.Station // the home
	Since    time.Time  // zero if unknown
	Replicas []Replica  // sorted by station; empty on a standalone station
}

// Replica is the state of an object on a station other than the object's home.
type Replica struct {
	Station id.Station
	Known   bool   // the station responded; otherwise Missing is meaningless
	Missing uint64 // number of the home's commits that the replica does not have yet
	replica.Condition
}

// Move is a request to change an object's home.
type Move struct {
	Object   id.Object
	From     id.Station // the expected current home; empty matches any home
	To       id.Station
	CopyOnly bool // keep the home, and only wait until the replica on To has caught up
}

// Moved is the result of a Move.
type Moved struct {
	From id.Station // the previous home
	Took time.Duration
}
