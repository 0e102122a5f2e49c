package replication

import (
	"context"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// appliedField holds the conflict's ID in the log entry that is committed with its changes. Earlier versions used the same
// field when they merged a branch.
const appliedField = "branch"

// applyRequest tells an object's home to apply a conflict.
type applyRequest struct {
	Name  string `json:"name"`
	Force bool   `json:"force"`
}

// ApplyConflict writes a conflict's keys and files to its object as an operator's edit, and then discards the conflict. Unless force is
// set, it refuses to overwrite the home's own changes. Errors: errs.Conflict if it refuses; those of Conflict and of an update.
func (c *Replicator) ApplyConflict(ctx context.Context, name string, force bool) (Conflict, error) {
	b, ok := parseBranch(name)
	if !ok {
		return Conflict{}, NoSuchConflict(name)
	}
	l, known := c.Registry.Ownership(b.Object)
	if !known {
		return Conflict{}, errOtherOwner(b.Object)
	}
	return c.remote.applyConflict(ctx, l.Home, applyRequest{name, force})
}

func errOtherOwner(object id.Object) error {
	return errs.New(errs.Conflict, "other_instance", "The conflict cannot be applied, because %q was deleted, replaced or created "+
		"separately on one side. Copy what you need from the conflict, and then discard it.", object)
}

// applyConflict runs on the object's home, so concurrent requests apply a conflict only once.
func (c *Replicator) applyConflict(ctx context.Context, _ id.Station, r applyRequest) (Conflict, error) {
	b, holders, err := c.findConflict(ctx, r.Name)
	if err != nil {
		return Conflict{}, err
	}
	unlock, err := c.branches.Lock(ctx, b.Object)
	if err != nil {
		return Conflict{}, err
	}
	defer unlock()
	a := application{Branch: b, registry: c.Registry, force: r.Force}
	a.Content, err = c.readConflict(ctx, holders[0], r.Name, func(r io.Reader) (storage.Upload, error) {
		return c.Store.WriteFile(ctx, b.Object, r)
	})
	if err == nil {
		err = c.applyOnce(ctx, &a)
	}
	c.drop(ctx, storage.Commit{Object: b.Object, Files: a.Files}) // has no effect on uploads that were committed
	if err != nil {
		return Conflict{}, err
	}
	return c.DiscardConflict(ctx, r.Name)
}

// applyOnce applies a conflict, unless the object already has its changes. That happens if the conflict outlived an earlier attempt, or
// if its replica became the home's before it could be replaced.
func (c *Replicator) applyOnce(ctx context.Context, a *application) error {
	if err := c.AwaitOpen(ctx, a.Object); err != nil {
		return err
	}
	if !c.objectState(a.Object).open { // a replica may still have the changes, but is about to lose them
		return model.MovingError(a.Object)
	}
	tip, err := c.Dispatch.Tip(ctx, a.Object)
	if err != nil || tip.Replica().Contains(a.Head) {
		return err
	}
	a.home = tip.Replica()
	q := storage.LogsQuery{Object: a.Object, Levels: []storage.Level{storage.Info}, Limit: 1}
	q.Fields = []storage.FieldFilter{{Name: appliedField, Value: a.Name()}}
	for more := true; more; more = q.Cursor != "" {
		page, err := c.Store.Logs(ctx, q)
		if err != nil || len(page.Entries) > 0 {
			return err
		}
		q.Cursor = page.Next
	}
	return c.Dispatch.Update(ctx, a.Object, "", model.LostState, a.apply)
}

// application is one attempt to apply a conflict.
type application struct {
	Branch
	Content
	registry Registry
	force    bool
	home     lineage.Replica
}

// apply checks the conflict against the object, and stages its changes.
func (a *application) apply(ctx context.Context, tx kernel.Tx) error {
	shared := a.home.CommonAncestor(lineage.Tip{Position: a.Head.Position, Timelines: a.Timelines}.Replica())
	creates, err := a.checkOwner(tx, shared)
	if err != nil {
		return err
	}
	if !creates && !a.force {
		if err := a.checkUnchanged(ctx, tx, shared); err != nil {
			return err
		}
	}
	if err := a.stageKeys(tx, creates); err != nil {
		return err
	}
	for _, f := range a.Files {
		if f.Deleted {
			err = tx.DeleteFile(ctx, f.Name)
		} else {
			_, err = tx.PutFile(ctx, f.Name, f.Type, storage.Upload{ID: f.Upload, Size: f.Size, Hash: f.Hash})
		}
		if err != nil {
			return err
		}
	}
	if r, exists := tx.Instance(); exists { // otherwise an instance that an old conflict creates would expire at once
		r.NoteWrite(time.Now())
		tx.SetReserved(keyspace.Instance, r.Value())
	}
	return tx.AnnounceEdit("a conflict was applied", map[string]any{appliedField: a.Name()})
}

// checkOwner returns an error unless the changes were made to the object that has the name now, or create an instance under a name that
// the home has not used since. The commit of a creation also checks the instance's tenant; see kernel.Instances.
func (a *application) checkOwner(tx kernel.Tx, shared lineage.Replica) (creates bool, err error) {
	l, _ := a.registry.Ownership(a.Object)
	own, exists := tx.Instance()
	theirs := instance.RecordIn(a.State) // empty if the record is older than the branch
	_, ended := tx.Get(keyspace.Ended)
	switch {
	case a.Head.Position.Epoch() < l.FirstEpoch, instance.Ends(a.State), ended && tx.KeyChanged(keyspace.Ended) > shared.Stamp:
	case !a.Object.IsInstance(), exists && theirs.Life == own.Life:
		return false, nil
	case shared.Position.Number() < a.Base: // the home lacks commits that the branch is based on, which may include a deletion
	case exists && theirs.Life == "":
		return false, nil
	case !exists && theirs.Life != "":
		return true, nil
	}
	return false, errOtherOwner(a.Object)
}

// checkUnchanged returns an error if the home has changed a migration marker, or one of the conflict's keys or files, since the shared
// commit. An equal value counts too, because both sides may have added the same amount to a total.
func (a *application) checkUnchanged(ctx context.Context, tx kernel.Tx, shared lineage.Replica) error {
	var changed []string
	if tx.MarkersChanged() > shared.Stamp {
		changed = append(changed, "the data format (by a migration or a restore)")
	}
	for _, c := range a.State {
		if !keyspace.IsReserved(c.Key) && tx.KeyChanged(c.Key) > shared.Stamp {
			changed = append(changed, "the key "+strconv.Quote(c.Key))
		}
	}
	for _, f := range a.Files {
		own, _, err := tx.File(ctx, f.Name)
		if err != nil {
			return err
		}
		if own.Hash != f.Hash && tx.FileChanged(f.Name) > shared.Stamp {
			changed = append(changed, "the file "+strconv.Quote(f.Name))
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return errs.New(errs.Conflict, "conflict_outdated", "The home of %q has changed %s since the replicas diverged. "+
		"To write the conflict's values anyway, apply it with --force.", a.Object, textutil.Clip(strings.Join(changed, ", "), 300))
}

// endsJob reports whether a change removes a job that the home still has, because the branch has run or canceled it. An open request
// counts even if the home no longer has it, because the home has then given it another outcome.
func endsJob(tx kernel.Tx, c storage.StateChange) bool {
	_, waits := tx.Get(c.Key)
	return (waits || jobs.IsOpen(c.Key)) && c.Deleted && keyspace.IsJob(c.Key) && !jobs.IsSchedule(c.Key) && !jobs.IsDelivery(c.Key)
}

// stageKeys stages the keys. It refuses changes that only a script or the station can make, rather than applying a part of a call.
func (a *application) stageKeys(tx kernel.Tx, creates bool) (err error) {
	expires := map[string]time.Time{}
	for _, c := range a.State { // reserved keys sort first
		key, isExpiry := strings.CutPrefix(c.Key, keyspace.Expiry)
		at, temporary := expires[c.Key]
		switch {
		case isExpiry && !c.Deleted:
			expires[key], err = time.Parse(`"`+time.RFC3339+`"`, string(c.Value))
		case creates && (c.Key == keyspace.Instance || keyspace.IsMigration(c.Key)):
			tx.SetReserved(c.Key, c.Value)
		case isWork(c), endsJob(tx, c), keyspace.IsReceipt(c.Key) && !c.Deleted, keyspace.IsMigration(c.Key),
			strings.HasPrefix(c.Key, keyspace.Static):
			return errs.New(errs.Conflict, "conflict_not_applicable", "The conflict cannot be applied, because it includes a job, "+
				"a message, a migration or a deployment. Copy what you need from the conflict, and then discard it.")
		case keyspace.IsReserved(c.Key):
		case c.Deleted, temporary && time.Until(at) <= 0:
			err = tx.Delete(c.Key)
		case temporary:
			err = tx.SetWithTTL(c.Key, c.Value, time.Until(at))
		default:
			err = tx.SetWithTTL(c.Key, c.Value, 0)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
