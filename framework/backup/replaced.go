package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Before a restore changes anything, it freezes its objects on all stations and saves them to a backup, which reverses the restore.

// freezeHere keeps objects frozen on this station for as long as the request stays open.
func (m *Manager) freezeHere(ctx context.Context, _ id.Station, objects []id.Object, _ io.Reader, confirm func(struct{})) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := m.Sources.Kernel.Freeze(ctx, objects); err != nil {
		return err
	}
	confirm(struct{}{})
	for timeutil.Sleep(ctx, time.Second) {
		confirm(struct{}{}) // fails, and thereby ends the request, if the other station is gone
	}
	return nil
}

// freeze freezes the restore's objects on all stations until ctx is done. It returns the outcome for each station. It keeps trying
// the stations that failed, and those that restart.
func (r *restore) freeze(ctx context.Context) map[id.Station]error {
	objects := slices.Collect(maps.Keys(r.targets))
	active := append([]id.Station{r.Station}, r.Cluster.ActivePeers()...)
	outcomes := map[id.Station]chan error{}
	for _, station := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(active, r.Cluster.Stations())))) {
		first := make(chan error, 1)
		outcomes[station] = first
		go func() {
			var once sync.Once
			report := func(err error) { once.Do(func() { first <- err }) }
			for ok := true; ok; ok = timeutil.Sleep(ctx, pollPause) {
				report(r.freezeAt(ctx, station, objects, nil, func(struct{}) { report(nil) }))
			}
		}()
	}
	limited, cancel := context.WithTimeout(ctx, r.Sources.Kernel.Limits.MaxTime+peerTimeout) // a call may have to finish first
	defer cancel()
	results := map[id.Station]error{}
	for station, first := range outcomes {
		results[station] = errs.New(errs.Unavailable, "", "It did not respond.")
		if slices.Contains(active, station) {
			select {
			case results[station] = <-first:
			case <-limited.Done():
			}
		}
	}
	return results
}

// saveReplaced saves the restore's objects as they are now, and sets r.done.Saved. unfrozen is the result of freeze.
func (r *restore) saveReplaced(ctx context.Context, unfrozen map[id.Station]error) (err error) {
	var lacks *Failure
	r.done.Saved, err = r.SaveReplaced(ctx, func(w io.Writer) (Manifest, error) {
		c := r.newCreation(ctx, w, cmp.Or(instance.Selector(r.As), r.Only))
		c.manifest.Replaced = true
		if err := r.writeReplaced(ctx, c, unfrozen); err != nil {
			return Manifest{}, err
		}
		if i := slices.IndexFunc(c.manifest.Failed, func(f Failure) bool { return !f.Lost }); i >= 0 {
			lacks = &c.manifest.Failed[i]
		}
		if lacks != nil && !r.Discard {
			return Manifest{}, errs.New(errs.Unavailable, "", "Cannot read %s: %s", lacks.Name, lacks.Error)
		}
		if r.checkRoom(ctx) != nil {
			return Manifest{}, errs.New(errs.Unavailable, "", "The disk has no room for both the saved and the restored data.")
		}
		return c.manifest, nil
	})
	switch {
	case ctx.Err() != nil:
		return errs.Wrap(errs.Unavailable, "backup.Restore", context.Cause(ctx), "The restore was canceled. Nothing was changed.")
	case err != nil && !r.Discard && slices.ContainsFunc(r.plan.Objects, isReplaced):
		return errs.New(errs.Conflict, "needs_discard", "Nothing was restored, because the current data could not be saved first. %s "+
			"Fix that and try again, or pass --discard to restore anyway.", errs.From(err).Text())
	case err != nil:
		r.done.Warnings = []string{"The earlier data was not saved, so this restore cannot be reversed. " + errs.From(err).Text()}
	case lacks != nil:
		r.done.Warnings = []string{fmt.Sprintf("Some of the earlier data was not saved, such as %s: %s", lacks.Name, lacks.Error)}
	}
	return nil
}

// writeReplaced writes the objects that exist to c, and lists the others as absent. It adds the modules that the restore may change.
func (r *restore) writeReplaced(ctx context.Context, c *creation, unfrozen map[id.Station]error) error {
	inventory, err := r.Sources.Archives.Inventory(ctx)
	if err != nil {
		return err
	}
	stored := map[id.Object]bool{}
	for _, s := range inventory {
		stored[s.Object] = true
	}
	for i, p := range r.plan.Objects {
		entries := len(c.manifest.Objects) + len(c.manifest.Failed)
		if stored[p.ID.Script()] {
			home := cmp.Or(r.Cluster.Elsewhere(p.ID), r.Station)
			if err := unfrozen[home]; err != nil {
				c.fail(string(p.ID), errs.New(errs.Unavailable, "", "Station %q did not stop its writes: %s", home, errs.From(err).Text()))
			}
			if err := c.add(ctx, sources.Listed{Object: p.ID}); err != nil {
				return err
			}
		}
		if entries == len(c.manifest.Objects)+len(c.manifest.Failed) && !p.Replaced {
			c.manifest.Absent = append(c.manifest.Absent, p.ID)
		}
		r.Progress(Progress{Saving: true, Done: i + 1, Total: len(r.plan.Objects)})
	}
	_, modules := r.usedModules()
	for _, item := range r.backup.Modules {
		modules[item.ID] = modules[item.ID] || r.Only == "" || r.backup.Replaced
	}
	for _, s := range inventory {
		if !modules[s.Object] {
			continue
		}
		if err := c.add(ctx, s); err != nil {
			return err
		}
	}
	c.listLosses(ctx, func(object id.Object) bool { return r.targets[object] })
	return c.close()
}
