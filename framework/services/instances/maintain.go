package instances

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Maintain does the work that instance.Due announces: it deletes an expired instance, updates the instance's row in the index, and deletes
// a deleted tenant's mounted instances. It reports whether there was any work. While the script is out of service, nothing expires.
func (m *Manager) Maintain(ctx context.Context, name id.Object) (worked bool, err error) {
	if p, err := m.Policy(name.Script()); p == nil {
		return false, err
	}
	err = m.Kernel.Maintain(ctx, name, model.Normal, func(_ context.Context, tx kernel.Tx) error {
		worked = m.expire(tx, name)
		return nil
	})
	if err != nil {
		return false, err
	}
	processed, err := m.ProcessMarks(ctx, name)
	return worked || processed, err
}

// expire deletes an instance whose time has come, or postpones that if the instance is in use. It reports whether it did either, or has
// forgotten a released name.
func (m *Manager) expire(tx kernel.Tx, name id.Object) bool {
	r, exists := tx.Instance()
	now := m.Kernel.Now()
	if value, found := tx.Get(keyspace.Retired); found && !exists && !now.Before(instance.ParseRetirement(value).KeptUntil()) {
		tx.SetReserved(keyspace.Retired, nil)
		return true
	}
	if !exists || r.Expire == 0 || now.Before(r.Expires()) || tx.JobsPaused() {
		return false
	}
	inUse := tx.HasListeners() || instance.IsOldID(name) // visitors cannot write to an old ID
	for j := range tx.Jobs().All() {                     // includes the jobs that deliver messages
		if j.Schedule == nil {
			inUse = true
			break
		}
	}
	if !inUse {
		m.releaseUnlessGranted(tx, name)
		tx.DeleteInstance()
		return true
	}
	r.NoteWrite(now)
	tx.SetReserved(keyspace.Instance, r.Value())
	return true
}

// ProcessMarks does the work that an instance's marks call for, and then removes the marks. It reports whether there were any.
func (m *Manager) ProcessMarks(ctx context.Context, name id.Object) (worked bool, err error) {
	return m.at.processMarks(ctx, name, none{})
}

func (m *Manager) processMarksHere(ctx context.Context, name id.Object, _ none) (worked bool, err error) {
	unlock, err := m.processing.Lock(ctx, name) // otherwise a slow cleanup could delete the mounted instances of the next tenant
	if err != nil {
		return false, err
	}
	defer unlock()
	var stale, mounts []byte
	err = m.Kernel.Maintain(ctx, name, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		stale, _ = tx.Get(keyspace.IndexStale)
		mounts, _ = tx.Get(keyspace.MountsLeft)
		return nil
	})
	if err != nil || stale == nil && mounts == nil {
		return false, err
	}
	if stale != nil {
		if err := m.at.reindex(ctx, name.Script(), name); err != nil {
			return false, err
		}
	}
	if mounts != nil {
		if err := m.deleteMounted(ctx, name, mounts); err != nil {
			return false, err
		}
	}
	return true, m.Kernel.Maintain(ctx, name, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		if now, _ := tx.Get(keyspace.IndexStale); stale != nil && bytes.Equal(now, stale) {
			tx.SetReserved(keyspace.IndexStale, nil)
		}
		if mounts != nil {
			tx.SetReserved(keyspace.MountsLeft, nil)
		}
		return nil
	})
}

// reindex copies an instance's indexed value to its script's index, or deletes its row if it has no such value. If the value does not fit,
// reindex marks the row instead, which makes queries fail until repairIndex has stored it.
func (m *Manager) reindex(ctx context.Context, script, name id.Object) error {
	unlock, err := m.indexing.Lock(ctx, name) // otherwise an older value could overwrite a newer one
	if err != nil {
		return err
	}
	defer unlock()
	value, err := m.at.indexValue(ctx, name, none{})
	if err != nil {
		return err
	}
	mark := keyspace.Unindexed + name.Name()
	refusal := m.Kernel.Maintain(ctx, script, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		if _, marked := tx.Get(mark); marked {
			tx.SetReserved(mark, nil)
		}
		switch old, _ := tx.Get(name.Name()); {
		case bytes.Equal(old, value):
			return nil
		case value == nil:
			return tx.Delete(name.Name())
		}
		return tx.Set(name.Name(), value)
	})
	if !errs.Is(refusal, errs.TooLarge) {
		return refusal
	}
	return m.Kernel.Maintain(ctx, script, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		if _, marked := tx.Get(mark); marked {
			return nil
		}
		first := instance.CheckIndex(script, tx.State()) == nil
		tx.SetReserved(mark, []byte("true"))
		if !first {
			return nil
		}
		m.Log.Error("the index is full, so its queries fail", "object", script, "instance", name, "error", refusal)
		return tx.Log(storage.Error, "the index is full, so its queries fail: "+errs.From(refusal).Text(), nil)
	})
}

// repairLoop retries the marked rows of the indexes on this station until ctx ends.
func (m *Manager) repairLoop(ctx context.Context) {
	for ctx.Err() == nil {
		for _, script := range m.Scripts() {
			if err := m.repairIndex(ctx, script); err != nil { // health reports the marks that are left
				m.Log.Debug("cannot complete an index; retrying", "object", script, "error", err)
			}
		}
		timeutil.Sleep(ctx, retryPause)
	}
}

// repairIndex stores the marked rows of a script's index, until one does not fit.
func (m *Manager) repairIndex(ctx context.Context, script id.Object) error {
	for tried := id.Object(""); m.Elsewhere(script) == ""; {
		name, err := m.unindexed(ctx, script)
		if err != nil || name == "" || name == tried {
			return err
		}
		if err := m.at.reindex(ctx, script, name); err != nil {
			return err
		}
		tried = name
	}
	return nil
}

// unindexed returns the first instance whose row did not fit into its script's index, or "" if the index is complete.
func (m *Manager) unindexed(ctx context.Context, script id.Object) (id.Object, error) {
	first, err := storage.FirstKey(ctx, m.Directory().State, storage.StateQuery{Object: script, Prefix: keyspace.Unindexed})
	name, found := strings.CutPrefix(first.Key, keyspace.Unindexed)
	if !found {
		return "", err
	}
	return id.Object(instance.Prefix(script) + name), err
}

// indexValue returns an instance's indexed value, or nil.
func (m *Manager) indexValue(ctx context.Context, name id.Object, _ none) (value []byte, err error) {
	err = m.Kernel.Maintain(ctx, name, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		if r, _ := tx.Instance(); r.Index != "" {
			value, _ = tx.Get(r.Index)
		}
		return nil
	})
	return value, err
}

// deleteMounted deletes a deleted tenant's mounted instances. list is the value of keyspace.MountsLeft.
func (m *Manager) deleteMounted(ctx context.Context, tenant id.Object, list []byte) error {
	var scripts []id.Object
	if err := json.Unmarshal(list, &scripts); err != nil {
		return errs.Wrap(errs.Corrupt, "instances", err, "The list of the scripts that %q has mounted is damaged.", tenant)
	}
	// Messages within the tenant would otherwise reach the name's next owner.
	err := m.Kernel.Maintain(ctx, tenant, model.AnyCondition, func(_ context.Context, tx kernel.Tx) error {
		tx.DiscardMessages(instance.Selector(tenant).Has)
		return nil
	})
	if err != nil {
		return err
	}
	if err := m.awaitReplica(ctx, tenant); err != nil { // otherwise a failover could bring back the tenant without its instances
		return err
	}
	for _, script := range scripts {
		if err := m.at.unmount(ctx, script, mount{Tenant: tenant, Script: script}); err != nil {
			return err
		}
	}
	return nil
}

// mount selects a tenant's instances of one script.
type mount struct {
	Tenant id.Object `json:"tenant"`
	Script id.Object `json:"script"`
}

// unmount deletes a deleted tenant's instances of one script, at that script's home. It includes those that do not exist, because they can
// still have undelivered messages, listeners or a VM.
func (m *Manager) unmount(ctx context.Context, _ id.Object, t mount) error {
	if err := m.at.awaitCreations(ctx, t.Script, none{}); err != nil {
		return err
	}
	names, err := m.loaded(ctx, t)
	if err != nil {
		return err
	}
	stored, err := m.storedMounted(ctx, t.Tenant, func(storage.ObjectInfo) bool { return true }, t.Script)
	if err != nil {
		return err
	}
	names = append(names, stored...)
	slices.Sort(names)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(visitors)
	for _, name := range slices.Compact(names) {
		g.Go(func() error {
			// A backup that has the tenant must also have its instances.
			if err := m.AwaitBackups(ctx, t.Tenant, name); err != nil {
				return err
			}
			return m.at.erase(ctx, name, instance.Selector(t.Tenant))
		})
	}
	return g.Wait()
}
