package kernel

import (
	"context"
	"slices"

	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Branch holds the changes that another replica made after it diverged from this one.
type Branch struct {
	Since   hlc.Time // Tip.Stamp of the common ancestor
	State   []storage.StateChange
	Files   []storage.FileChange // must refer to local uploads
	Entries []storage.Entry
	Force   bool                            // merge even if the changes conflict
	Record  func(joined bool) storage.Entry // returns a log entry to add after Entries

	Forgotten hlc.Time // the other replica has dropped its tombstones up to this stamp
}

// Join merges a branch into an open object as one commit and reports whether the branch was merged. The merge succeeds if the two sides
// changed different keys and files, have the same migration markers, and have kept their tombstones since they diverged. Otherwise Join
// commits only the log entries. The branch's jobs are added to the home's jobs, but the branch's schedules are ignored because the home
// kept running the schedules in the meantime. For an instance, also see instance.Relation. Join returns the same errors as a call.
func (d *Dispatcher) Join(ctx context.Context, name id.Object, b Branch) (joined bool, err error) {
	b.State = slices.DeleteFunc(slices.Clone(b.State), func(c storage.StateChange) bool { return jobs.IsSchedule(c.Key) })
	err = d.onMailbox(ctx, name, task{rank: rankInternal, data: true, work: func(ctx context.Context, o *object) (_ *pending, err error) {
		m := &merge{Branch: b, tx: &transaction{o: o, merges: true}}
		if m.own, err = o.touchedSince(ctx, b.Since); err != nil {
			return o.latest, err
		}
		if name.IsInstance() {
			joined, err = m.joinInstance()
		} else {
			joined, err = m.joinScript()
		}
		if err != nil {
			m.tx.undo()
			return o.latest, err
		}
		m.tx.entries = append(slices.Clone(m.Entries), b.Record(joined))
		return m.tx.save()
	}})
	return joined, err
}

// merge is one run of Join.
type merge struct {
	Branch
	tx  *transaction
	own lineage.ChangeSet // the home's changes since the branch diverged
}

// join applies the branch unless it conflicts with the home's changes, and reports whether it did.
func (m *merge) join() (bool, error) {
	l := m.tx.live()
	markers := migration.Divergence{Home: m.tx.Get, Changed: l.state.Since(m.Since), Branch: m.State}
	if err := markers.CheckApply(); m.Force && err != nil {
		return false, err
	}
	joined := m.Force || m.Since >= max(l.info.Forgotten, m.Forgotten) && lineage.CanMerge(m.own, m.touched()) && markers.Agrees()
	if joined {
		m.apply(migration.WithoutMarkers(m.State))
	}
	return joined, nil
}

// apply stages the given changes and the branch's files.
func (m *merge) apply(changes []storage.StateChange) {
	tx, state := m.tx, &m.tx.live().state
	tx.o.hub.CloseListeners()
	changes = tx.mergeReceipts(changes)
	tx.apply(memtable.WithExpiries(history.Merge(state, &tx.touched, changes)), m.Files)
	for _, key := range state.Jobs().Replaced(tx.Get) {
		tx.deleteJob(key)
	}
	Tx{tx}.RepairQueues()
}

func (b *Branch) touched() (t lineage.ChangeSet) {
	for i := range b.State {
		t.Keys = append(t.Keys, b.State[i].Key)
	}
	t.Keys = withoutReserved(t.Keys)
	for i := range b.Files {
		t.Files = append(t.Files, b.Files[i].Name)
	}
	return t
}

// touchedSince returns the keys and files that changed after a stamp.
func (o *object) touchedSince(ctx context.Context, since hlc.Time) (t lineage.ChangeSet, err error) {
	files, err := o.fileTable(ctx)
	if err != nil {
		return t, err
	}
	return lineage.ChangeSet{Keys: withoutReserved(o.live.state.Since(since)), Files: files.Since(since)}, nil
}

// withoutReserved returns keys without the reserved ones. Both replicas may have changed the same reserved keys by running the same jobs,
// so those keys must not prevent a merge. Receipts are kept, because a merge would apply the same message twice.
func withoutReserved(keys []string) []string {
	return slices.DeleteFunc(keys, func(key string) bool { return keyspace.IsReserved(key) && !keyspace.IsReceipt(key) })
}
