package sources

import (
	"context"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// findScript is Find for an instance. It returns the script's entry under the instance's ID, whether or not the instance exists.
func (x *Index) findScript(object id.Object) (Served, error) {
	if _, err := id.ParseObject(string(object)); err != nil {
		return Served{}, err
	}
	s, err := x.Find(object.Script())
	if err == nil && s.OutOfService() == nil {
		if p, broken := s.Script.Instances(); p == nil && broken == nil { // calls report a script that does not load
			return Served{}, noSuchObject(object)
		}
	}
	if err != nil {
		return Served{}, noSuchObject(object)
	}
	s.Object = object
	return s, nil
}

// serveInstances tells the instances' manager which version of a script is in service. p is nil if there is none.
func (o *Manager) serveInstances(object id.Object, version uint64, p *Script) {
	switch {
	case o.Instances == nil:
	case p != nil && p.mayHaveInstances:
		o.Instances.Serve(object, kernel.Source{Version: version, Program: p})
	default:
		o.Instances.Serve(object, kernel.Source{})
	}
}

// importInstance is importHere for an instance. It also works while the script is out of service.
func (a *Archives) importInstance(ctx context.Context, to Importer, e *validator, r io.Reader) (done Imported, err error) {
	s, missing := a.m.Find(e.object)
	earlier, err := a.m.Instances.Retirement(ctx, e.object)
	if !earlier.Until.IsZero() { // otherwise the cleanup after a tenant's deletion could delete the instances that are restored next
		_, err = a.m.Instances.SettleMarks(ctx, e.object)
	}
	if err != nil && !errs.Is(err, errs.Corrupt) { // damaged data must not block its own repair
		return done, err
	}
	err = a.m.Kernel.ReplaceInstance(ctx, e.object, e.restore.Replace, func(after archive.After) error {
		e.after = after
		sent, err := streamArchive(ctx, to, e.object, r, e)
		if sent && retryable.Storage(err) {
			return errs.Wrap(errs.Unknown, "sources.Import", err,
				"It is unknown whether the object %q was imported. Check again when storage is available.", e.object)
		}
		return blameArchive(err)
	})
	if err != nil {
		return done, err
	}
	a.m.Kernel.Thaw(e.object)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storageRetryTime)
	defer cancel()
	if e.header.Object != e.object {
		if err := a.m.Instances.Renamed(ctx, e.object, earlier); err != nil {
			return done, err
		}
	}
	if err := a.m.Instances.Imported(ctx, e.object); err != nil || missing != nil {
		return done, err
	}
	done.Notes = append(a.m.CheckRestored(ctx, e.object), a.checkSkippedMigrations(ctx, s.Script, e)...)
	done.Paused, err = scheduler.Queue{Kernel: a.m.Kernel}.PausedJobs(ctx, e.object, e.header.Object)
	if errs.Is(err, errs.Source) { // the jobs stay paused, uncounted
		return done, nil
	}
	return done, err
}

// checkSkippedMigrations warns of each migration that a restored instance has missed, and that its script no longer lists. An instance that
// is newer than the script's marker does not have that marker either, but does not need the migration.
func (a *Archives) checkSkippedMigrations(ctx context.Context, script *Script, e *validator) (notes []Note) {
	p, _ := script.Instances() // CheckRestored reports a script that does not load
	if p == nil || e.recorded == nil {
		return nil
	}
	q := storage.StateQuery{Object: e.object.Script(), Prefix: keyspace.Migration, Limit: storage.MaxPage}
	markers, err := a.m.Kernel.Directory.State(ctx, q)
	if err != nil {
		return []Note{{Warning: true, Message: fmt.Sprintf("The migrations of %s were not checked: %s", e.object, errs.From(err).Text())}}
	}
	for _, marker := range markers.Items {
		name, _ := migration.NameOf(marker.Key)
		if slices.Contains(p.Migrations, name) || slices.Contains(e.markers, marker.Key) || marker.Stamp.Time < e.recorded.Time {
			continue
		}
		notes = append(notes, Note{Warning: true, Message: fmt.Sprintf(
			"%s has not run the migration %s, which its script no longer lists, so its data may be in an old format.", e.object, name)})
	}
	return notes
}

// Instances yields the existing instances whose IDs have a prefix, such as "cart:", in order. An error is the last value.
func (a *Archives) Instances(ctx context.Context, prefix string) iter.Seq2[id.Object, error] {
	return func(yield func(id.Object, error) bool) {
		for info, err := range a.Stored(ctx, prefix) {
			if (err != nil || instance.Exists(info)) && !yield(info.Object, err) {
				return
			}
		}
	}
}

// Stored is like Instances, but also yields the remnants of deleted instances.
func (a *Archives) Stored(ctx context.Context, prefix string) iter.Seq2[storage.ObjectInfo, error] {
	return func(yield func(storage.ObjectInfo, error) bool) {
		var more bool
		err := Retry(ctx, func() (err error) { more, err = a.m.Instances.HasStored(ctx, id.Object(prefix).Script()); return err })
		for q := (storage.ObjectsQuery{Prefix: prefix, Limit: storage.MaxPage}); more && err == nil; {
			var page []storage.ObjectInfo
			err = Retry(ctx, func() (err error) { page, err = a.m.Kernel.Directory.Objects(ctx, q); return err })
			for _, info := range page {
				if instance.IsKept(info) && !yield(info, nil) {
					return
				}
				q.After = info.Object
			}
			more = len(page) == q.Limit
		}
		if err != nil {
			yield(storage.ObjectInfo{}, err)
		}
	}
}
