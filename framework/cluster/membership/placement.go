package membership

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// pollInterval is the pause between two checks of a replica's progress.
const pollInterval = 100 * time.Millisecond

// Placement implements Cluster.
func (m *Member) Placement(ctx context.Context, object id.Object) Placement {
	l, _ := m.Node.Registry.Ownership(object)
	home, at := Placement{Station: l.Home}, m.Replicator.Positions(ctx, object)
	if l.Since > 0 {
		home.Since = time.UnixMilli(l.Since)
	}
	newest, known := at[l.Home]
	for _, s := range m.Node.Registry.Stations() {
		if s.ID == l.Home {
			continue
		}
		c := Replica{Station: s.ID, Condition: at[s.ID].Condition}
		if own, responded := at[s.ID]; responded && known {
			c.Known, c.Missing = true, own.Missing(newest)
		}
		home.Replicas = append(home.Replicas, c)
	}
	return home
}

// Move implements Cluster.
func (m *Member) Move(ctx context.Context, move Move) (Moved, error) {
	began, from := time.Now(), m.Node.Home(move.Object)
	switch {
	case from == "":
		return Moved{}, errs.New(errs.NotFound, "", "There is no object %q.", move.Object)
	case move.Object.IsInstance():
		return Moved{}, errs.New(errs.Invalid, "needs_script",
			"An instance runs where its script runs. Move %q instead.", move.Object.Script())
	case move.From != "" && move.From != from:
		return Moved{}, errs.New(errs.Conflict, "home_mismatch",
			"The object %q runs on station %q, not on %q.", move.Object, from, move.From)
	}
	var err error
	if move.CopyOnly {
		err = m.awaitReplica(ctx, move.Object, move.To)
	} else {
		err = m.Node.Move(ctx, move.Object, move.To)
	}
	return Moved{From: from, Took: time.Since(began)}, err
}

// awaitReplica waits until a station has replicated all commits that the object's home has made so far.
func (m *Member) awaitReplica(ctx context.Context, object id.Object, station id.Station) error {
	if _, known := m.Node.Registry.Station(station); !known {
		return registry.NoSuchStation(station)
	}
	ctx, cancel := context.WithTimeout(ctx, model.MaxLoadWait+m.MaxCallTime)
	defer cancel()
	for first := (replication.Head{}); ; {
		l, _ := m.Node.Registry.Ownership(object)
		at := m.Replicator.Positions(ctx, object)
		if first.Position == 0 {
			first = at[l.Home]
		}
		if own, known := at[station]; known && first.Position > 0 && own.Missing(first) == 0 {
			return nil
		}
		if !timeutil.Sleep(ctx, pollInterval) {
			return errs.New(errs.Unavailable, replica.CodeLagging,
				"Station %q has not fully replicated the object %q yet. Run \"station status %[2]s\" to see its progress.", station, object)
		}
	}
}
