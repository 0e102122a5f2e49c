package sources

import (
	"cmp"
	"context"
	"slices"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/sdk/storage"
)

// moduleChange appends versions from a backup to a module. Any of them can be the newest version after a crash or on a peer, so the
// module's users are held first. The caller holds o.linking for writing.
type moduleChange struct {
	o    *Manager
	at   location
	was  Served // the module before the change; Version is 0 if it was not in service
	head uint64 // the module's newest version so far

	// The versions to append, in this order.
	missing []storage.Version // stored without being served
	kept    []storage.Version // at most one, which makes the text in the file the newest again
	served  []storage.Version // at most one, which has the backup's text
}

// apply makes the change, and adds the numbers of the missing versions to numbers. hash is the hash of the module's newest version.
func (c *moduleChange) apply(ctx context.Context, hash string, numbers map[uint64]uint64) error {
	if len(c.missing)+len(c.served) == 0 {
		return nil
	}
	final := c.head
	for _, v := range slices.Concat(c.missing, c.kept, c.served) {
		if v.Hash != hash { // see registry.Next
			final, hash = final+1, v.Hash
		}
	}
	var users []Served
	for _, user := range c.o.Users(c.at.object) {
		if s, err := c.o.Lookup(user); err == nil {
			users = append(users, s)
		}
	}
	err := forEachParallel(ctx, users, func(ctx context.Context, s Served) error { return c.hold(ctx, s, final) })
	if err != nil {
		return err
	}
	err = c.addMissing(ctx, numbers)
	err = cmp.Or(err, c.serve(ctx, c.kept)) // even after an error, the newest version must again be the one in the file
	switch {
	case err != nil:
		return err
	case len(c.served) > 0:
		defer c.o.Folder.Again(c.at.path, 0) // triggers relink, which retries refused scripts
		return c.serve(ctx, c.served)
	case c.was.Version > 0:
		return forEachParallel(ctx, users, c.release)
	}
	info, err := c.o.Kernel.Info(ctx, c.at.object)
	if err != nil {
		return err
	}
	return c.o.withdraw(ctx, c.at, info)
}

// hold keeps an object at its current modules until the module has a version after final.
func (c *moduleChange) hold(ctx context.Context, s Served, final uint64) error {
	uses := c.o.modules.holding(s.uses)
	for i, u := range uses {
		if u.Module == c.at.object && u.Version < final {
			uses[i].Skips = final
		}
	}
	return c.o.repin(ctx, s, uses, "Keeps its modules during a restore")
}

// release ends the hold on an object that was using the text that the module has kept. s is the object before the hold.
func (c *moduleChange) release(ctx context.Context, s Served) error {
	i := slices.IndexFunc(s.uses, func(u storage.Use) bool { return u.Module == c.at.object && u.Version == c.was.Version })
	if i < 0 {
		return nil
	}
	uses := slices.Clone(s.uses)
	uses[i] = storage.Use{Module: c.at.object, Version: c.head}
	return c.o.repin(ctx, s, uses, changedUses(s.uses, uses))
}

// addMissing stores the missing versions. If the module is in service, each one is marked as the working version, so that after a crash the
// module's file is treated as an edit and becomes the newest version again.
func (c *moduleChange) addMissing(ctx context.Context, numbers map[uint64]uint64) error {
	for _, v := range c.missing {
		s, err := c.next(ctx, v)
		if err != nil {
			return err
		}
		if err := c.o.catchUp(ctx, s); err != nil {
			return err
		}
		p := kernel.Publication{Object: c.at.object, Version: storage.Version(s.Version), FromFile: c.was.Version > 0}
		if err := c.o.Kernel.Publish(ctx, p); err != nil {
			return err
		}
		numbers[v.Number] = s.Version.Number
	}
	return nil
}

// serve stores versions and puts them into service. It does not check that the module loads, because the modules that it requires may not
// have been restored yet.
func (c *moduleChange) serve(ctx context.Context, versions []storage.Version) error {
	for _, v := range versions {
		s, err := c.next(ctx, v)
		if err != nil {
			return err
		}
		if err := c.o.applySource(ctx, c.at, s, nil, false); err != nil {
			return err
		}
	}
	return nil
}

// next assigns the module's next version number to v. It returns errs.Conflict if another station has saved the module in the meantime,
// because the holds do not cover the objects that were saved with it.
func (c *moduleChange) next(ctx context.Context, v storage.Version) (registry.Source, error) {
	e := c.at.edit(c.head, v)
	if !v.Time.IsZero() {
		e.Version.Time = v.Time
	}
	done, err := c.o.nextVersion(ctx, e)
	if err == nil {
		c.head = done.Version.Number
	}
	return done.Source, err
}

// repin saves a version of an object that has the same script and the given uses, which must refer to the same module code. Unlike hold, it
// does not load the script, so a broken script cannot block a restore.
func (o *Manager) repin(ctx context.Context, s Served, uses []storage.Use, message string) error {
	if o.Behind(s.Object) {
		return errBehind
	}
	info, err := o.Kernel.Info(ctx, s.Object)
	if err != nil {
		return err
	}
	at := location{object: s.Object, path: s.Path}
	v := storage.Version{Author: "station", Message: message, Hash: s.Hash, Uses: uses, Text: s.Text}
	done, err := o.nextVersion(ctx, at.edit(info.Head, v))
	switch {
	case err != nil:
		return err
	case !slices.Equal(done.Version.Uses, uses): // another station has saved the same text with other modules
		return errBehind
	}
	return o.applySource(ctx, at, done.Source, nil, o.fileHolds(at, info, s.Hash))
}
