package sources

import (
	"context"
	"slices"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/sdk/storage"
)

// moduleChange appends versions from a backup to a module. The caller holds o.linking for writing.
type moduleChange struct {
	o    *Manager
	at   location
	was  Served // the module before the change; Version is 0 if it was not in service
	head uint64 // the module's newest version so far

	// The versions to append, in this order.
	missing []storage.Version // stored without a path, so that they are never served, even after a crash
	current *storage.Version  // put into service; nil if the module stays as it is
}

// apply makes the change, and adds the numbers of the missing versions to numbers.
func (c *moduleChange) apply(ctx context.Context, numbers map[uint64]uint64) error {
	for _, v := range c.missing {
		s, err := c.next(ctx, v, "")
		if err == nil {
			err = c.o.store(ctx, s)
		}
		if err != nil {
			return err
		}
		numbers[v.Number] = s.Version.Number
	}
	switch {
	case c.current != nil:
		return c.serve(ctx)
	case len(c.missing) > 0:
		return c.o.withdraw(ctx, c.at.object)
	}
	return nil
}

// serve puts c.current into service. It holds the module's users first, so that they keep their code. It does not check that the module
// loads, because the modules that it requires may not have been restored yet.
func (c *moduleChange) serve(ctx context.Context) error {
	var users []Served
	for _, user := range c.o.Users(c.at.object) {
		if s, err := c.o.Lookup(user); err == nil {
			users = append(users, s)
		}
	}
	err := forEachParallel(ctx, users, func(ctx context.Context, s Served) error { return c.hold(ctx, s, c.head+1) })
	if err != nil {
		return err
	}
	s, err := c.next(ctx, *c.current, c.at.path)
	if err == nil {
		err = c.o.applySource(ctx, c.at, s, nil)
	}
	if err != nil || c.current.Hash != c.was.Hash {
		return err
	}
	return forEachParallel(ctx, users, c.release)
}

// hold keeps an object at its current modules until the module has a version after final.
func (c *moduleChange) hold(ctx context.Context, s Served, final uint64) error {
	if c.current.Hash == c.was.Hash && slices.Contains(s.uses, c.was.use()) {
		return nil // its code does not change, and after a crash the hold would skip the module's next version
	}
	uses := c.o.modules.holding(s.uses)
	for i, u := range uses {
		if u.Module == c.at.object && u.Version < final {
			uses[i].Skips = final
		}
	}
	return c.o.repin(ctx, s, uses, "Keeps its modules during a restore")
}

// release updates the pin of an object that was using the text that the module has kept.
func (c *moduleChange) release(ctx context.Context, s Served) error {
	i := slices.IndexFunc(s.uses, func(u storage.Use) bool { return u.Module == c.at.object && u.Version == c.was.Version })
	if i < 0 || s.uses[i].Hash != c.was.Hash {
		return nil
	}
	uses := slices.Clone(s.uses)
	uses[i] = storage.Use{Module: c.at.object, Version: c.head, Hash: c.was.Hash}
	return c.o.repin(ctx, s, uses, changedUses(s.uses, uses))
}

// next assigns the module's next version number to v. It returns errs.Conflict if another station has saved the module in the meantime,
// because the holds do not cover the objects that were saved with it.
func (c *moduleChange) next(ctx context.Context, v storage.Version, path string) (registry.Source, error) {
	e := c.at.edit(c.head, v)
	e.Version.Path, e.Always = path, true
	if !v.Time.IsZero() {
		e.Version.Time = v.Time
	}
	done, err := c.o.nextVersion(ctx, e, c.o.sameCode(e.Object, v))
	if err == nil {
		c.head = done.Version.Number
	}
	return done.Source, err
}
