package kernel

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// advances reports whether a transaction's commit is part of the object's replicated history. Replicas need an instance's exact due time,
// because it decides when they may forget a tombstone, and whether the jobs are paused after a failover.
func (tx *transaction) advances(c *storage.Commit) bool {
	return hasData(c) || tx.updatesDue && tx.o.id.IsInstance()
}

func hasData(c *storage.Commit) bool { return len(c.State)+len(c.Entries)+len(c.Files) > 0 }

// Tip returns the tip of an object's local replica, once all of the object's commits are durable.
func (d *Dispatcher) Tip(ctx context.Context, name id.Object) (tip lineage.Tip, err error) {
	err = d.runInternal(ctx, name, func(ctx context.Context, o *object) (_ *pending, err error) {
		tip, err = o.tip(ctx)
		return nil, err
	})
	return tip, err
}

func (o *object) tip(ctx context.Context) (lineage.Tip, error) {
	if err := o.latest.acknowledged(ctx); err != nil {
		return lineage.Tip{}, err
	}
	l := o.live
	t := lineage.Tip{
		Position:    lineage.PositionOf(l.info),
		Stamp:       l.highest(),
		Incarnation: lineage.IncarnationOf(l.info.Incarnation),
		Timelines:   l.info.Timelines,
		Due:         l.info.Due,
	}
	if o.id.IsInstance() { // its deletions are commits, so each station counts them by itself
		t.Incarnation = 1
	}
	last, err := o.d.Store.Logs(ctx, storage.LogsQuery{Object: o.id, Limit: 1})
	if len(last.Entries) > 0 {
		t.Entry = last.Entries[0].ID
	}
	return t, err
}

// ApplyCommit appends another station's changes to the local replica, whose head must equal the before argument. c can
// be one commit, several merged commits, or a Part.
//
// ApplyCommit uses the fields State, Entries, Files, Stamp, Source, RequestID, Forget, Due and Position. Entries keep
// their IDs, Files must refer to local uploads, and Position is 0 for every Part but the last.
//
// It returns errs.OutOfSequence if the replica has a different head, errs.Conflict if the object is open, or a storage
// error.
func (d *Dispatcher) ApplyCommit(ctx context.Context, name id.Object, before lineage.CommitID, c storage.Commit) error {
	return d.runInternal(ctx, name, func(ctx context.Context, o *object) (*pending, error) {
		if o.isOpen() {
			return nil, errNotReplica(name)
		}
		if at := lineage.CommitIDOf(o.live.info); at != before || lineage.Position(c.Position) < at.Position {
			return nil, errs.New(errs.OutOfSequence, "", "The replica of %q is at %v, so it cannot apply a commit from %v to %v.",
				name, at, before, lineage.Position(c.Position))
		}
		return o.applyCommit(ctx, c)
	})
}

func (o *object) applyCommit(ctx context.Context, c storage.Commit) (*pending, error) {
	if !o.d.Store.Up() {
		return nil, storageDown()
	}
	if _, err := o.fileTable(ctx); err != nil {
		return nil, err
	}
	l := o.live
	c.Object, c.Version = o.id, nil
	c.Incarnation, c.Sequence, c.Position = max(l.info.Incarnation, 1), l.info.Sequence+1, max(c.Position, lineage.NoData)
	var err error
	c.State, err = l.missing(c.State)
	if err != nil {
		return nil, err
	}
	o.dropVM() // the script may have cached old data
	if o.id.IsInstance() {
		l.followLifeCycle(&c)
	}
	return o.submit(&c, &pending{})
}

func errNotReplica(name id.Object) error {
	return errs.New(errs.Conflict, "", "The object %q runs on this station, so it cannot accept commits from another station.", name)
}

// missing returns the changes that the replica does not have yet.
func (l *live) missing(changes []storage.StateChange) ([]storage.StateChange, error) {
	out := make([]storage.StateChange, 0, len(changes))
	for _, c := range changes {
		switch order := l.state.Stamp(c.Key).Compare(c.Stamp); {
		case order < 0:
			out = append(out, c)
		case order > 0:
			return nil, errs.New(errs.OutOfSequence, "", "The replica has a later change to the key %q.", c.Key)
		}
	}
	return out, nil
}

// Reset empties an object's local replica so that the replica can be refilled from another station. The object keeps
// its source versions and stays in service. recovered has another station's copies of the versions that are damaged or missing here.
// Reset returns errs.Conflict if the object is open, or a storage error. After an error, the replica may be empty.
func (d *Dispatcher) Reset(ctx context.Context, name id.Object, recovered ...storage.Version) error {
	return d.runInternal(ctx, name, func(ctx context.Context, o *object) (*pending, error) {
		if o.isOpen() {
			return nil, errNotReplica(name)
		}
		if err := o.latest.acknowledged(ctx); err != nil {
			return nil, err
		}
		versions, err := o.versions(ctx, recovered)
		if err != nil {
			return nil, err
		}
		defer o.reload()
		defer d.Observer.ObjectChanged(ObjectEvent{Object: name, Kind: ObjectReset})
		return nil, o.d.storeNow(o.live.reset(name, d.stamp(), versions))
	})
}

func (d *Dispatcher) stamp() hlc.Stamp {
	at, _ := d.Clock.Next()
	return hlc.Stamp{Time: at, Station: d.Station}
}

// versions reads all of an object's source versions, oldest first. It prefers the recovered ones, unless they are newer than the head.
func (o *object) versions(ctx context.Context, recovered []storage.Version) (all []storage.Version, err error) {
	all = slices.DeleteFunc(slices.Clone(recovered), func(v storage.Version) bool { return v.Number > o.live.info.Head })
	var missing error
	err = model.EachVersion(ctx, o.d.Store, o.id, func(v *storage.Version) bool {
		if slices.ContainsFunc(all, func(r storage.Version) bool { return r.Number == v.Number }) {
			return false
		}
		var whole storage.Version
		whole, missing = o.d.Store.Version(ctx, o.id, v.Number)
		all = append(all, whole)
		return missing != nil
	})
	slices.SortFunc(all, func(a, b storage.Version) int { return cmp.Compare(a.Number, b.Number) })
	return all, cmp.Or(err, missing)
}

// reset returns the commits that start a new incarnation containing only the given source versions.
func (l *live) reset(name id.Object, stamp hlc.Stamp, versions []storage.Version) []storage.Commit {
	commits := make([]storage.Commit, max(len(versions), 1))
	for i := range commits {
		commits[i] = storage.Commit{
			Object:      name,
			Incarnation: lineage.NextReset(l.info.Incarnation),
			Sequence:    l.info.Sequence + 1 + uint64(i),
			Stamp:       stamp,
			Position:    lineage.NoData,
			Absent:      name.IsInstance(),
		}
		if len(versions) > 0 {
			commits[i].Version = &versions[i]
		}
	}
	return commits
}

// storeNow writes an object's commits directly to storage and waits for the results. The object must have no other
// commit in flight. Each batch is applied atomically, unless storage fails partway through the batch.
func (d *Dispatcher) storeNow(commits []storage.Commit) error {
	for len(commits) > 0 {
		n, size := 1, sizeOf(&commits[0])
		for ; n < len(commits) && size+sizeOf(&commits[n]) <= maxBatch; n++ {
			size += sizeOf(&commits[n])
		}
		done := make(chan error, 1)
		d.Store.Begin(commits[:n:n], func(results []error) { done <- errors.Join(results...) })
		if err := <-done; err != nil {
			return d.pipe.uncertain(&commits[0], err)
		}
		commits = commits[n:]
	}
	return nil
}
