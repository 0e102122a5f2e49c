package server

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Here is what operators ask about the homes of objects and their copies on other stations.

// Move has another station run an object, or only copy it, and returns when it does.
func (h *Host) Move(ctx context.Context, m membership.Move) (membership.Moved, error) {
	if h.node == nil {
		return membership.Moved{}, errNoCluster()
	}
	began, from := time.Now(), h.node.Home(m.Object)
	switch {
	case from == "":
		return membership.Moved{}, errs.New(errs.NotFound, "", "There is no object %q.", m.Object)
	case m.From != "" && m.From != from:
		return membership.Moved{}, errs.New(errs.Conflict, "home_mismatch",
			"The object %q runs on the station %q, not on %q.", m.Object, from, m.From)
	}
	var err error
	if m.CopyOnly {
		err = h.awaitCopy(ctx, m.Object, m.To)
	} else {
		err = h.node.Move(ctx, m.Object, m.To)
	}
	return membership.Moved{From: from, Took: time.Since(began)}, err
}

// copyPause is how long awaitCopy waits before it asks again.
const copyPause = 100 * time.Millisecond

// awaitCopy waits until a station has all of an object that its home has now.
func (h *Host) awaitCopy(ctx context.Context, object id.Object, station id.Station) error {
	if _, known := h.node.Registry.Station(station); !known {
		return errs.New(errs.NotFound, "no_such_station", "There is no station %q in the cluster.", station)
	}
	for first := (lineage.CommitID{}); ; {
		l, _ := h.node.Registry.Ownership(object)
		at := h.copies.Positions(ctx, object)
		if first.Position == 0 {
			first = at[l.Home]
		}
		if own, known := at[station]; known && first.Position > 0 && missing(own, first) == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return errs.New(errs.Unavailable, "replica_behind",
				"Station %q has not fully replicated the object %q yet; \"station status %[2]s\" shows its progress.", station, object)
		case <-time.After(copyPause):
		}
	}
}

// missing says how many commits a copy lacks of the one of the home, at least.
func missing(own, at lineage.CommitID) uint64 {
	n := at.Position.Number() - min(at.Position.Number(), own.Position.Number())
	if own.Session != at.Session {
		n = max(n, 1)
	}
	return n
}

// homeOf says where an object is.
func (h *Host) homeOf(ctx context.Context, object id.Object) membership.Home {
	if h.node == nil {
		return membership.Home{Station: h.station}
	}
	l, _ := h.node.Registry.Ownership(object)
	home, at := membership.Home{Station: l.Home}, h.copies.Positions(ctx, object)
	if l.Since > 0 {
		home.Since = time.UnixMilli(l.Since)
	}
	newest, known := at[l.Home]
	for _, s := range h.node.Registry.Stations() {
		if s.ID == l.Home {
			continue
		}
		c := membership.Copy{Station: s.ID}
		if own, answers := at[s.ID]; answers && known {
			c.Known, c.Missing = true, missing(own, newest)
		}
		home.Copies = append(home.Copies, c)
	}
	return home
}

const queuesPath = "/queues"

// Queues says how many calls wait for each of some objects, whichever stations run them. What is not in service, or runs on a
// station that does not answer, is left out.
func (h *Host) Queues(ctx context.Context, objects []id.Object) map[id.Object]int {
	all := map[id.Object]int{}
	for _, queues := range askAll(ctx, h, h.stations(), queuesPath, objects, h.queues) {
		maps.Copy(all, queues)
	}
	return all
}

// queues does so for those that this station runs.
func (h *Host) queues(objects []id.Object) map[id.Object]int {
	own := map[id.Object]int{}
	for _, object := range objects {
		if s, err := h.dispatch.Status(object); err == nil && h.Elsewhere(object) == "" {
			own[object] = s.Queued
		}
	}
	return own
}

// Drain has a station give its objects to the others and get no new ones, until that is undone. It returns at once;
// Cluster shows how many are left.
func (h *Host) Drain(ctx context.Context, station id.Station, undo bool) error {
	if h.node == nil {
		return errNoCluster()
	}
	return h.node.Drain(ctx, station, undo)
}

// tellCopying tells a function how far this station is until it has all, and the log how long it took. Tell may be nil.
func (h *Host) tellCopying(ctx context.Context, tell func(replication.Copying)) {
	for began := time.Now(); ; {
		now := h.copies.SyncProgress()
		if tell != nil && now.Objects > 0 {
			tell(now)
		}
		if now.Done {
			if now.Objects > 0 {
				h.log.Info("the station has caught up with its peers",
					"objects", now.Objects, "bytes", now.Bytes, "took", time.Since(began).Round(time.Millisecond))
			}
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(copyPause):
		}
	}
}

// Aside gives the changes that were set aside on the stations that answer, by their ids. There are
// none on a station on its own.
func (h *Host) Aside(ctx context.Context) []replication.Aside { return h.copies.Conflicts(ctx) }

// AsideChange gives changes that were set aside, by their id, without those of the station's own keys.
func (h *Host) AsideChange(ctx context.Context, name string) (replication.AsideChange, error) {
	c, err := h.copies.Conflict(ctx, name)
	c.State = slices.DeleteFunc(c.State, func(s storage.StateChange) bool { return s.Key < jobs.End })
	return c, err
}

// ApplyAside makes changes that were set aside, whatever the object has changed since, forgets them, and gives what
// they were.
func (h *Host) ApplyAside(ctx context.Context, name string) (replication.Aside, error) {
	return h.copies.ApplyConflict(ctx, name)
}

// DiscardAside deletes changes that were set aside, and gives what they were. Errors: errs.NotFound.
func (h *Host) DiscardAside(ctx context.Context, name string) (replication.Aside, error) {
	return h.copies.DiscardConflict(ctx, name)
}
