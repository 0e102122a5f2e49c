package sources

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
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

// RestoreModule adds a module's versions from a backup to this station, skipping any whose text is already stored. It returns the number
// that each version has on this station. If serve is set, the last version becomes the module's current text; otherwise, the current text
// is left unchanged. Objects keep running their current module code, even after an error or a crash: they are held if the text changes.
func (in *Imports) RestoreModule(ctx context.Context, path string, versions []storage.Version, serve bool) (map[uint64]uint64, error) {
	if err := in.Sync(ctx); err != nil {
		return nil, err
	}
	at := locationOf("", path)
	at.object = luahost.ModuleID(at.module)
	numbers, head, err := in.restoreModule(ctx, at, versions, serve)
	for began := time.Now(); mustWait(err) && time.Since(began) < aloneTime && timeutil.Sleep(ctx, followPause); {
		numbers, head, err = in.restoreModule(ctx, at, versions, serve)
	}
	if err == nil && head > 0 {
		in.m.await(ctx, at.object, head)
	}
	return numbers, err
}

// restoreModule implements RestoreModule. head is the version that is now in service, or 0 if there is none.
func (in *Imports) restoreModule(
	ctx context.Context, at location, versions []storage.Version, serve bool,
) (numbers map[uint64]uint64, head uint64, err error) {
	defer in.m.lock(at)()
	was, _ := in.m.Lookup(at.object)
	switch {
	case in.m.frozen.Load() != nil:
		return nil, 0, errFrozen
	case was.Version > 0 && in.m.Behind(at.object):
		return nil, 0, errBehind
	case was.Path != "":
		at = locationOf(at.object, was.Path)
	}
	info, err := in.m.newest(ctx, at.object)
	if err != nil {
		return nil, 0, err
	}
	numbers, missing, err := in.matchVersions(ctx, at.object, versions)
	if err != nil {
		return nil, 0, err
	}
	c := &moduleChange{o: in.m, at: at, was: was, head: info.Head, missing: missing}
	last := versions[len(versions)-1]
	switch n := len(missing); {
	case serve && n > 0 && missing[n-1].Number == last.Number:
		c.missing, c.current = missing[:n-1], &last
	case serve && (was.Version == 0 || was.Hash != last.Hash):
		c.current = &storage.Version{Author: "station", Message: "Restored from a backup", Hash: last.Hash, Text: last.Text}
	case n > 0 && was.Version > 0:
		c.current = &storage.Version{Author: "station", Message: "Kept during a restore", Hash: was.Hash, Text: was.Text}
	}
	if err := c.apply(ctx, numbers); err != nil {
		return nil, 0, err
	}
	now, _ := in.m.Lookup(at.object)
	if now.Version > 0 && now.Hash == last.Hash {
		numbers[last.Number] = now.Version
	}
	return numbers, now.Version, nil
}

// matchVersions returns the local numbers of the versions whose text a module already has, and the remaining versions.
func (in *Imports) matchVersions(
	ctx context.Context, module id.Object, versions []storage.Version,
) (numbers map[uint64]uint64, missing []storage.Version, err error) {
	hashes, byHash := map[uint64]string{}, map[string]uint64{}
	var unread error
	err = model.EachVersion(ctx, in.m.Store, module, func(v *storage.Version) bool {
		_, err := in.m.Store.Version(ctx, module, v.Number)
		switch {
		case err == nil:
			hashes[v.Number], byHash[v.Hash] = v.Hash, v.Number
		case errs.Is(err, errs.Corrupt), errs.Is(err, errs.NotFound): // a lost text is restored as a new version
		default:
			unread = err
		}
		return unread != nil
	})
	if err := cmp.Or(err, unread); err != nil {
		return nil, nil, err
	}
	numbers = map[uint64]uint64{}
	for _, v := range versions {
		switch {
		case hashes[v.Number] == v.Hash:
			numbers[v.Number] = v.Number
		case byHash[v.Hash] > 0:
			numbers[v.Number] = byHash[v.Hash]
		default:
			missing = append(missing, v)
		}
	}
	return numbers, missing, nil
}
