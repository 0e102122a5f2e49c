package instances

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// An upgrade is the background visit that brings a script's instances up to date with its migrations, schedules and options.

const (
	// A failed upgrade is repeated after retryPause, or after retryShare times its duration if that is longer.
	retryPause = 10 * time.Second
	retryShare = 20
)

// target is the part of a policy that an upgrade applies.
type target struct {
	instance.Settings
	Migrations []string        `json:"migrations,omitzero"`
	Schedules  []jobs.Schedule `json:"schedules,omitzero"`
}

func targetOf(p *instance.Policy) target { return target{p.Settings, p.Migrations, p.Schedules} }

func (t target) equal(other target) bool {
	a, _ := json.Marshal(t) // encoding strings and finite numbers cannot fail
	b, _ := json.Marshal(other)
	return bytes.Equal(a, b)
}

// Upgrade is the progress of a script's latest upgrade. It is stored in the script's object, under keyspace.InstancesVisited.
type Upgrade struct {
	Summary
	Target  target    `json:"target"`
	Reindex bool      `json:"reindex,omitzero"` // the index may be wrong, so it is compared with the instances
	After   id.Object `json:"after,omitzero"`   // the last instance that was visited
	Ended   bool      `json:"ended,omitzero"`   // every instance was visited
	Earlier Summary   `json:"earlier,omitzero"` // the outcome of the previous attempt, while this one is running
}

// Finished reports whether every instance is up to date.
func (u *Upgrade) Finished() bool { return u.Ended && u.Refused == 0 }

// Failures returns the outcome of the latest attempt that found an instance that cannot be upgraded, unless a later one has succeeded.
func (u *Upgrade) Failures() Summary {
	if u.Ended || u.Refused > u.Earlier.Refused {
		return u.Summary
	}
	return u.Earlier
}

// FailureOf returns the failure of an instance that the caller knows to be out of date. For a script, it returns the first failure among
// the instances. failed is false if nothing has failed, or if the instance has yet to be visited.
func (u *Upgrade) FailureOf(object id.Object) (r Refusal, failed bool) {
	all := u.Failures()
	for _, named := range all.Refusals {
		if named.Object == object || !object.IsInstance() {
			return named, true
		}
	}
	visited := u.Ended || u.Earlier.Refused > 0 || object <= u.After
	return Refusal{object, "See the instance's log for the error."}, visited && all.Refused > len(all.Refusals)
}

// Upgrade returns the progress of a script's latest upgrade. The result is the zero value if there is none, or if its record is damaged.
func (m *Manager) Upgrade(ctx context.Context, script id.Object) (u Upgrade, err error) {
	value, err := m.storedKey(ctx, script, keyspace.InstancesVisited)
	if err != nil || json.Unmarshal(value, &u) != nil {
		return Upgrade{}, err
	}
	return u, nil
}

// Status describes a script with instances.
type Status struct {
	Policy    *instance.Policy
	Count     int64
	MountedBy []id.Object // the scripts whose tenants mount this one; the policy's Max applies to each tenant
	Upgrade   Upgrade
	Unindexed id.Object // the first instance whose row did not fit into the index, if any
}

// Status returns the status of a script. It returns errs.NotFound if the script is not in service or has no instances.
func (m *Manager) Status(ctx context.Context, script id.Object) (s Status, err error) {
	s.Policy, err = m.Policy(script)
	if s.Policy == nil {
		return s, cmp.Or(err, error(errs.New(errs.NotFound, "", "There is no script %q that sets `object.instances`.", script)))
	}
	s.MountedBy = m.tenantScripts(script)
	if s.Count, err = m.Directory().Instances(ctx, script); err != nil {
		return s, err
	}
	if s.Unindexed, err = m.unindexed(ctx, script); err != nil {
		return s, err
	}
	s.Upgrade, err = m.Upgrade(ctx, script)
	if !s.Upgrade.Target.equal(targetOf(s.Policy)) { // the upgrade is about to start
		s.Upgrade = Upgrade{}
	}
	return s, err
}

// Failing reports whether an upgrade has failed with a script's live version, and not only with one that it may have fixed.
func (m *Manager) Failing(ctx context.Context, script id.Object) (bool, error) {
	failing, err := m.at.failing(ctx, script, none{})
	return failing, harmless(err, script)
}

func (m *Manager) failingHere(_ context.Context, script id.Object, _ none) (bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.scripts[script] != nil && m.scripts[script].failing.Load(), nil
}

// Recheck repeats a script's upgrade in the background, and corrects its index. Call it if the script's object may not match its instances,
// such as after importing the script.
func (m *Manager) Recheck(script id.Object) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.scripts[script]; s != nil {
		m.replace(script, s.source, true)
	}
}

// Imported brings an instance up to date that was imported directly into storage, and may be older than the last upgrade. It counts as a
// write. The instance cannot expire before that, because its jobs are still paused. Imported also removes keyspace.Fenced.
func (m *Manager) Imported(ctx context.Context, name id.Object) error {
	err := m.Kernel.Maintain(ctx, name, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		if _, fenced := tx.Get(keyspace.Fenced); fenced {
			tx.SetReserved(keyspace.Fenced, nil)
		}
		r, exists := tx.Instance()
		if exists {
			r.NoteWrite(m.Kernel.Now())
			tx.SetReserved(keyspace.Instance, r.Value())
		}
		if r.Index != "" || !exists { // the commit also marks a remnant as absent
			tx.MarkIndexStale()
		}
		return nil
	})
	err = cmp.Or(err, m.at.recount(ctx, name.Script(), none{}))
	if err == nil {
		m.CatchUp(ctx, name)
	}
	return err
}

// CatchUp upgrades an instance whose data has gone back to an earlier time, because no visit would. It ignores other objects.
func (m *Manager) CatchUp(ctx context.Context, name id.Object) {
	p, _ := m.Policy(name.Script()) // a script that does not load cannot upgrade anything
	if p == nil || !name.IsInstance() {
		return
	}
	if err := m.upgradeInstance(ctx, name, targetOf(p), false); err != nil { // its next call tries again
		m.Log.Warn("cannot update a restored or reverted instance", "object", name, "error", err)
	}
}

// upgradeLoop upgrades a script's instances until all are up to date, the script moves to another station, or ctx ends.
func (m *Manager) upgradeLoop(ctx context.Context, script id.Object, s *script) {
	for {
		began := time.Now()
		p, err := kernel.PolicyOf(s.source.Program)
		if p == nil && err == nil {
			return
		}
		var u Upgrade
		if err == nil {
			u, err = m.startUpgrade(ctx, script, p, s.recheck.Load())
		}
		if err == nil {
			s.recheck.Store(false)
			err = m.upgrade(ctx, script, s, p, &u)
		}
		switch {
		case err == nil && u.Finished(), m.Elsewhere(script) != "":
			return
		case err != nil && ctx.Err() == nil && !errs.Is(err, errs.Source): // the script's calls report a script that does not load
			m.Log.Warn("cannot update a script's instances; retrying", "object", script, "error", err)
		}
		if !timeutil.Sleep(ctx, max(retryPause, retryShare*time.Since(began))) {
			return
		}
	}
}

// startUpgrade returns the upgrade to run. It resumes the stored one if that has the same target and has not failed.
func (m *Manager) startUpgrade(ctx context.Context, script id.Object, p *instance.Policy, recheck bool) (Upgrade, error) {
	stored, err := m.Upgrade(ctx, script)
	if err != nil {
		return stored, err
	}
	u := Upgrade{Target: targetOf(p), Reindex: recheck || stored.Reindex && !stored.Finished()}
	if u.Target.equal(stored.Target) && !recheck {
		if stored.Finished() || !stored.Ended && stored.After != "" {
			return stored, nil
		}
		u.Earlier = stored.Failures()
	}
	return u, m.saveUpgrade(ctx, script, &u)
}

// upgrade visits the remaining instances, and stores the progress after each page.
func (m *Manager) upgrade(ctx context.Context, script id.Object, version *script, p *instance.Policy, u *Upgrade) error {
	if err := m.at.awaitCreations(ctx, script, none{}); err != nil { // they may have used the previous version
		return err
	}
	if u.Reindex && !u.Ended && u.After == "" {
		if err := m.pruneIndex(ctx, script); err != nil {
			return err
		}
	}
	for !u.Ended {
		request := upgradeRequest{targetOf(p), version.source.Version, u.Reindex}
		deadline := time.Now().Add(outageWait)
		page, next, err := m.Visit(ctx, instance.All(script), u.After, func(ctx context.Context, name id.Object) (bool, error) {
			return true, m.upgradeAtHome(ctx, name, request, deadline)
		})
		if err != nil || ctx.Err() != nil {
			return errs.Wrap(errs.Unavailable, "instances.upgrade", err, "The update was interrupted.")
		}
		u.Add(page)
		u.After, u.Ended = next, next == ""
		if err := m.saveUpgrade(ctx, script, u); err != nil {
			return err
		}
		if page.Refused > 0 {
			version.failing.Store(true)
		}
	}
	return nil
}

// upgradeInstance applies a policy to one instance. A failed migration does not keep the other changes from being applied.
func (m *Manager) upgradeInstance(ctx context.Context, name id.Object, p target, reindex bool) error {
	nothing := func(context.Context, kernel.Tx) error { return nil }
	err := m.Kernel.Maintain(ctx, name, model.Normal, nothing) // applies p.Settings
	if err == nil && reindex {
		err = m.at.reindex(ctx, name.Script(), name)
	}
	if err == nil {
		plan := func(ctx context.Context, tx kernel.Tx) error { return tx.PlanSchedules(ctx) }
		err = m.Kernel.UpdateJobs(ctx, name, model.AnyCondition, plan)
	}
	if err != nil || len(p.Migrations) == 0 {
		return err
	}
	_, err = migration.Run(func(next string) ([]migration.Marker, error) {
		b, err := m.Kernel.Migrate(ctx, name, next)
		return b.Pending, err
	})
	if errs.Is(err, errs.NotFound) { // deleted in the meantime
		return nil
	}
	return err
}

// saveUpgrade stores an upgrade's progress. Once the upgrade has finished, the script's object also gets the markers of the migrations, so
// that deployments and "station migrations" can treat it like an ordinary object.
func (m *Manager) saveUpgrade(ctx context.Context, script id.Object, u *Upgrade) error {
	value, err := json.Marshal(u)
	if err != nil {
		return errs.Wrap(errs.Internal, "instances.saveUpgrade", err, "")
	}
	return m.Kernel.UpdateJobs(ctx, script, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		tx.OmitHistory()
		tx.SetReserved(keyspace.InstancesVisited, value)
		for _, name := range u.Target.Migrations {
			if u.Finished() {
				tx.SetReserved(migration.Key(name), migration.Marker{Done: true}.Value())
			}
		}
		return nil
	})
}

// pruneIndex deletes the rows of a script's index whose instances do not exist.
func (m *Manager) pruneIndex(ctx context.Context, script id.Object) error {
	for q := (storage.StateQuery{Object: script, After: keyspace.Last, Limit: storage.MaxPage}); q.After != ""; {
		page, err := m.Store.State(ctx, q)
		if err != nil {
			return err
		}
		for _, row := range page.Items {
			name := id.Object(instance.Prefix(script) + row.Key)
			exists, err := m.Kernel.Exists(ctx, name)
			if err == nil && !exists {
				err = m.at.reindex(ctx, name.Script(), name)
			}
			if err != nil {
				return err
			}
		}
		q.After = page.Next
	}
	return nil
}
