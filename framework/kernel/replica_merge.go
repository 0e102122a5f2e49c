package kernel

import (
	"context"
	"slices"

	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Branch is what another copy of an object has beside its line.
type Branch struct {
	Since   hlc.Time // the Stamp of the Tip up to which both are the same
	State   []storage.StateChange
	Files   []storage.FileChange // with uploads of this station
	Entries []storage.Entry
	Force   bool                            // it is joined whatever the object has changed
	Record  func(joined bool) storage.Entry // is added to the log behind Entries

	Forgotten hlc.Time // of the other copy: it has forgotten the deletions up to this one
}

// Join makes a branch one commit of an open object if the object has changed none of the same keys
// and files since, and both still know what they have deleted since; else the commit has the log entries
// alone. Jobs of the branch come to those of the home, but the home has gone on with the schedules. Errors are those of a call.
func (d *Dispatcher) Join(ctx context.Context, name id.Object, b Branch) (joined bool, err error) {
	b.State = slices.DeleteFunc(slices.Clone(b.State), func(c storage.StateChange) bool { return jobs.IsSchedule(c.Key) })
	err = d.onMailbox(ctx, name, task{rank: rankInternal, data: true, work: func(ctx context.Context, o *object) (*pending, error) {
		own, err := o.touchedSince(ctx, b.Since)
		if err != nil {
			return o.latest, err
		}
		joined = b.Force || b.Since >= max(o.live.info.Forgotten, b.Forgotten) && lineage.CanMerge(own, b.touched())
		tx := &transaction{o: o, entries: append(slices.Clone(b.Entries), b.Record(joined))}
		if joined {
			tx.apply(b.State, b.Files)
			for _, key := range o.live.jobs().Replaced(tx.Get) {
				tx.deleteJob(key)
			}
		}
		return tx.save()
	}})
	return joined, err
}

func (b *Branch) touched() (t lineage.ChangeSet) {
	for i := range b.State {
		t.Keys = append(t.Keys, b.State[i].Key)
	}
	t.Keys = withoutJobs(t.Keys)
	for i := range b.Files {
		t.Files = append(t.Files, b.Files[i].Name)
	}
	return t
}

// touchedSince gives the keys and files that have changed since a stamp.
func (o *object) touchedSince(ctx context.Context, since hlc.Time) (t lineage.ChangeSet, err error) {
	files, err := o.fileTable(ctx)
	if err != nil {
		return t, err
	}
	return lineage.ChangeSet{Keys: withoutJobs(o.live.state.since(since)), Files: files.since(since)}, nil
}

// withoutJobs leaves out the station's own keys, which never stand in the way of a join: both sides may have run the same jobs.
func withoutJobs(keys []string) []string {
	return slices.DeleteFunc(keys, func(key string) bool { return key < jobs.End })
}
