package sources

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/storage"
)

// Apply saves a ChangeSet and returns the steps with the resulting versions. Each object switches its script, modules and embedded
// files in one version, but objects switch one after another.
//
// Apply blocks all other source changes, checks the set as Check does, and passes the plan to approve, which may be nil and must
// not change sources. If a step is not possible or approve fails, nothing changes, and Apply returns the plan with that error.
// After any other error, some steps might have been applied. Apply is idempotent, so calling it again finishes the change.
func (o *Manager) Apply(ctx context.Context, set ChangeSet, approve func(Plan) error) (Plan, error) {
	if err := set.validate(); err != nil {
		return nil, err
	}
	shared := set.embedded()
	o.Folder.Expect(shared)
	o.loadSharedTexts(ctx, shared)
	plan, err := o.applyHere(ctx, set, approve)
	for began := time.Now(); errors.Is(err, errBehind) && time.Since(began) < aloneTime && sleep(ctx, followPause); {
		plan, err = o.applyHere(ctx, set, approve)
	}
	if err != nil {
		return plan, err
	}
	waiting, cancel := context.WithTimeout(ctx, aloneTime)
	defer cancel()
	// The wait can only time out, and a slow peer catches up later.
	_ = forEachParallel(waiting, plan, func(ctx context.Context, s Step) error {
		if s.Action != Keep {
			o.AwaitPeers(ctx, s.Object, s.Version)
		}
		return nil
	})
	return plan, nil
}

func (o *Manager) applyHere(ctx context.Context, set ChangeSet, approve func(Plan) error) (Plan, error) {
	o.switching.Lock()
	defer o.switching.Unlock()
	o.linking.Lock()
	defer o.linking.Unlock()
	if o.lagsBehind(set) {
		return nil, errBehind
	}
	plan, err := o.newPlanner().plan(ctx, set)
	if err != nil {
		return nil, err
	}
	if err := plan.Err(); err != nil {
		return plan, err
	}
	for i := range plan {
		if err := o.checkNotImporting(plan[i].Object); err != nil {
			return plan, err
		}
	}
	if approve != nil {
		if err := approve(plan); err != nil {
			return plan, err
		}
	}
	o.sites.moving.Store(true)
	defer o.sites.moving.Store(false)
	defer o.relinkLater() // retries refused scripts, and finishes the relink after an error
	if err := o.applySteps(ctx, set, plan); err != nil {
		return plan, err
	}
	if err := o.relinkObjects(ctx); err != nil {
		return plan, err
	}
	for i := range plan {
		now, _ := o.Lookup(plan[i].Object) // zero after a removal
		plan[i].Version = now.Version
	}
	_ = o.sites.settle(ctx) // only avoids a false alarm about a moving host name; see setHostNames
	return plan, nil
}

// lagsBehind reports whether the cluster has a change to a module or to a script of the set that this station has not applied yet.
func (o *Manager) lagsBehind(set ChangeSet) bool {
	if o.Registry == nil || !o.watching {
		return false
	}
	mentioned := map[string]bool{}
	for _, path := range append(set.paths(), set.Remove...) {
		mentioned[path] = true
	}
	for _, s := range o.Registry.Sources() {
		here, _ := o.Lookup(s.Object) // zero if it is not in service
		switch {
		case s.Deleted, !mentioned[s.Path] && !isModule(s.Object) && len(s.Version.Uses) == 0:
		case s.Removed && here.Version > 0, !s.Removed && here.Version < s.Version.Number && o.storedError(s.Object).Kind != Refused:
			return true
		}
	}
	return false
}

// applySteps saves and removes the sources that the set mentions. The caller holds o.linking.
func (o *Manager) applySteps(ctx context.Context, set ChangeSet, plan Plan) error {
	var sites, others, removed []Step
	for _, s := range plan {
		switch {
		case s.Action == Remove:
			removed = append(removed, s)
		case s.outside:
		case isModule(s.Object):
			if err := o.saveStep(ctx, set, s); err != nil {
				return err
			}
		case slices.ContainsFunc(s.hosts, func(name string) bool { return o.sites.find(name) != s.Object }):
			sites = append(sites, s)
		default:
			others = append(others, s)
		}
	}
	// An object that gains a host name goes first, so that the name is served without a gap.
	for _, steps := range [][]Step{sites, others} {
		if err := forEachParallel(ctx, steps, func(ctx context.Context, s Step) error { return o.saveStep(ctx, set, s) }); err != nil {
			return err
		}
	}
	for _, s := range removed {
		if err := o.takeOut(ctx, locationOf(s.Object, s.Path)); err != nil {
			return err
		}
	}
	o.modules.edited = true // an earlier attempt may have saved the modules
	return nil
}

func (o *Manager) saveStep(ctx context.Context, set ChangeSet, s Step) error {
	if s.Action == Keep {
		return nil
	}
	info, err := o.newest(ctx, s.Object)
	if err != nil {
		return err
	}
	at := locationOf(s.Object, s.Path)
	e := at.edit(info.Head, storage.Version{Author: set.Author, Message: set.Message, Hash: s.Hash, Text: s.Text})
	e.Always = s.Action == Create // only a new version brings back the files of a removed source
	_, err = o.install(ctx, at, e, s.program, false)
	return err
}

// takeOut takes an object or module out of service and removes its file. Its data and versions are kept. The caller holds the lock.
func (o *Manager) takeOut(ctx context.Context, at location) error {
	info, err := o.Kernel.Info(ctx, at.object)
	if err != nil {
		return err
	}
	if err := o.withdraw(ctx, at, info); err != nil {
		return err
	}
	if err := o.removeSeen(ctx, at, info); err != nil {
		return err
	}
	if info.Working != info.Head && info.Hash != "" { // otherwise the missing file would be restored
		if err := o.Kernel.SetWorking(ctx, at.object, info.Head); err != nil {
			return err
		}
	}
	o.remove(at)
	return nil
}
