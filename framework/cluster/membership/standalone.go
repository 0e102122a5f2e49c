package membership

import (
	"context"
	"net/http"
	"time"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/metrics"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

// Standalone implements Cluster for a station without peers. Such a station is its own leader and the home of every object.
// See Cluster for the method documentation.
type Standalone struct{ Local }

var _ Cluster = (*Standalone)(nil)

// errNoCluster is returned by the operations that only a member supports.
func errNoCluster() error {
	return errs.New(errs.Conflict, "no_cluster", "This station is not in a cluster. Run \"station cluster init\" to create one.")
}

// Info lists this station as the only member.
func (s *Standalone) Info(ctx context.Context) cluster.Info {
	load := s.Load(ctx)
	self := cluster.Member{
		Station:   s.Station,
		Version:   s.Version,
		Active:    true,
		Heartbeat: time.Now(),
		CPU:       load.CPU,
		Memory:    load.Memory,
		Objects:   load.Objects,
		Voter:     true,
		Homes:     load.Objects,
	}
	return cluster.Info{Leader: s.Station, Members: []cluster.Member{self}}
}

// HasLeader returns true.
func (s *Standalone) HasLeader() bool { return true }

// Stations returns this station.
func (s *Standalone) Stations() []id.Station { return []id.Station{s.Station} }

// ActivePeers returns nil.
func (s *Standalone) ActivePeers() []id.Station { return nil }

// ForwardHTTP fails, because there is no other station.
func (s *Standalone) ForwardHTTP(_ http.ResponseWriter, _ *http.Request, to id.Station) error {
	return errNoSuchPeer(to)
}

// Home returns this station.
func (s *Standalone) Home(id.Object) id.Station { return s.Station }

// Elsewhere returns "", because every object runs on this station.
func (s *Standalone) Elsewhere(id.Object) id.Station { return "" }

// Route returns "", like Elsewhere.
func (s *Standalone) Route(context.Context, id.Object) (id.Station, func(), error) {
	return "", func() {}, nil
}

// IsHome returns true.
func (s *Standalone) IsHome(id.Object) bool { return true }

// AwaitHome returns immediately.
func (s *Standalone) AwaitHome(context.Context, id.Object) error { return nil }

// Placement returns this station, without replicas.
func (s *Standalone) Placement(context.Context, id.Object) Placement {
	return Placement{Station: s.Station}
}

// Move always fails, because the station is not in a cluster.
func (s *Standalone) Move(context.Context, Move) (Moved, error) { return Moved{}, errNoCluster() }

// Drain always fails, because the station is not in a cluster.
func (s *Standalone) Drain(context.Context, id.Station, bool) error { return errNoCluster() }

// Token always fails, because the station is not in a cluster.
func (s *Standalone) Token() (string, error) { return "", errNoCluster() }

// Remove always fails, because the station is not in a cluster.
func (s *Standalone) Remove(context.Context, id.Station, bool) ([]id.Object, error) {
	return nil, errNoCluster()
}

// AcceptIncomplete returns nil, because the station has no replicas.
func (s *Standalone) AcceptIncomplete(context.Context, id.Object) []storage.Loss { return nil }

// Recover always fails, because the station is not in a cluster.
func (s *Standalone) Recover() error { return errNoCluster() }

// Conflicts returns nil.
func (s *Standalone) Conflicts(context.Context) ([]replication.Conflict, []id.Station) {
	return nil, nil
}

// Conflict returns errs.NotFound, because a standalone station has no conflicts.
func (s *Standalone) Conflict(_ context.Context, name string) (replication.ConflictChanges, error) {
	return replication.ConflictChanges{}, replication.NoSuchConflict(name)
}

// ApplyConflict returns errs.NotFound, because a standalone station has no conflicts.
func (s *Standalone) ApplyConflict(_ context.Context, name string, _ bool) (replication.Conflict, error) {
	return replication.Conflict{}, replication.NoSuchConflict(name)
}

// DiscardConflict returns errs.NotFound, because a standalone station has no conflicts.
func (s *Standalone) DiscardConflict(_ context.Context, name string) (replication.Conflict, error) {
	return replication.Conflict{}, replication.NoSuchConflict(name)
}

// Health checks only the plugins.
func (s *Standalone) Health(plugins []pluginhost.Status) health.Health {
	return health.Of(plugins, plugin.Health{OK: true})
}

// PeerReasons returns nil.
func (s *Standalone) PeerReasons(func(id.Station) bool) []health.Reason { return nil }

// AddMetrics does nothing, because a standalone station has no replication metrics.
func (s *Standalone) AddMetrics(*metrics.Page) {}

func errNoSuchPeer(station id.Station) error {
	return errs.New(errs.NotFound, "no_such_station", "There is no station %q, because this station is not in a cluster.", station)
}

// AwaitReplicas implements Cluster.
func (s *Standalone) AwaitReplicas(context.Context, []id.Object, func(int)) error { return nil }
