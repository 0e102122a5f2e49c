package membership

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Member implements Cluster for a station that has peers.
type Member struct {
	Local
	Node        *cluster.Node
	Replicator  *replication.Replicator
	MaxCallTime time.Duration // limits how long AwaitHome waits
}

var _ Cluster = (*Member)(nil)

// Report returns the load and the replication lag that this station sends to its peers.
func (m *Member) Report(ctx context.Context) cluster.Report {
	r := m.Load(ctx)
	progress := m.Replicator.SyncProgress()
	r.Syncing, r.Copied, r.Replicas = !progress.Done, progress.Bytes, m.Replicator.Status()
	r.CaughtUp = progress.LagBytes
	r.Lags = map[id.Station]time.Duration{}
	for station, lag := range m.Replicator.Lag() {
		r.Lags[station] = lag.Time
	}
	return r
}

// Info implements Cluster.
func (m *Member) Info(context.Context) cluster.Info {
	return m.Node.Members()
}

// HasLeader implements Cluster.
func (m *Member) HasLeader() bool {
	return m.Node.Members().Leader != ""
}

// Stations implements Cluster.
func (m *Member) Stations() []id.Station {
	var all []id.Station
	for _, s := range m.Node.Registry.Stations() {
		all = append(all, s.ID)
	}
	return all
}

// ActivePeers implements Cluster.
func (m *Member) ActivePeers() []id.Station {
	return m.Node.ActiveMembers()
}

// ForwardHTTP implements Cluster.
func (m *Member) ForwardHTTP(w http.ResponseWriter, r *http.Request, to id.Station) error {
	return m.Node.ForwardHTTP(w, r, to)
}

// Home implements Cluster.
func (m *Member) Home(object id.Object) id.Station {
	return m.Node.Home(object)
}

// Elsewhere implements Cluster.
func (m *Member) Elsewhere(object id.Object) id.Station {
	if home := m.Node.Home(object); home != m.Station {
		return home
	}
	return ""
}

// Route implements Cluster.
func (m *Member) Route(ctx context.Context, object id.Object) (id.Station, func(), error) {
	err := m.Node.ConfirmHome(ctx, object, time.Now().Add(m.MaxCallTime))
	if err != nil && m.Elsewhere(object) == "" {
		return "", nil, err
	}
	return m.Elsewhere(object), func() {}, nil
}

// IsHome implements Cluster.
func (m *Member) IsHome(object id.Object) bool {
	return m.Node.IsHome(object)
}

// AwaitHome implements Cluster.
func (m *Member) AwaitHome(ctx context.Context, object id.Object) error {
	ctx, cancel := context.WithTimeout(ctx, m.MaxCallTime)
	defer cancel()
	return m.Replicator.AwaitOpen(ctx, object)
}

// Drain implements Cluster.
func (m *Member) Drain(ctx context.Context, station id.Station, undo bool) error {
	return m.Node.Drain(ctx, station, undo)
}

// Token implements Cluster.
func (m *Member) Token() (string, error) {
	return m.Node.Token()
}

// Remove implements Cluster.
func (m *Member) Remove(ctx context.Context, station id.Station, force bool) ([]id.Object, error) {
	if !force && slices.Contains(m.Node.Active(), station) {
		if err := m.Replicator.CheckNoConflicts(ctx, station); errs.Is(err, errs.Conflict) { // CheckRemovable repeats this after the drain
			return nil, err
		}
	}
	return m.Node.Remove(ctx, station, force, m.Replicator)
}

// AcceptIncomplete implements Cluster.
func (m *Member) AcceptIncomplete(ctx context.Context, only id.Object) []storage.Loss {
	return m.Replicator.AcceptIncomplete(ctx, only)
}

// AwaitReplicas implements Cluster.
func (m *Member) AwaitReplicas(ctx context.Context, objects []id.Object, progress func(done int)) error {
	return m.Replicator.AwaitReplicas(ctx, objects, progress)
}

// Recover implements Cluster.
func (m *Member) Recover() error {
	if leader := m.Node.Members().Leader; leader != "" {
		return errs.New(errs.Conflict, "has_leader",
			"There is nothing to recover: %s is the leader, and the cluster accepts changes.", leader)
	}
	if err := cluster.Recover(m.Folder); err != nil {
		return err
	}
	m.Restart()
	return nil
}

// Conflicts implements Cluster.
func (m *Member) Conflicts(ctx context.Context) ([]replication.Conflict, []id.Station) {
	return m.Replicator.Conflicts(ctx)
}

// Conflict implements Cluster.
func (m *Member) Conflict(ctx context.Context, name string) (replication.ConflictChanges, error) {
	c, err := m.Replicator.Conflict(ctx, name)
	c.State = slices.DeleteFunc(c.State, func(s storage.StateChange) bool { return s.Key < keyspace.End })
	return c, err
}

// ApplyConflict implements Cluster.
func (m *Member) ApplyConflict(ctx context.Context, name string, force bool) (replication.Conflict, error) {
	return m.Replicator.ApplyConflict(ctx, name, force)
}

// DiscardConflict implements Cluster.
func (m *Member) DiscardConflict(ctx context.Context, name string) (replication.Conflict, error) {
	return m.Replicator.DiscardConflict(ctx, name)
}
