package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Table stores records for all stations. A standalone station uses a reserved.Table, and a cluster uses its registry.
type Table interface {
	// Update first brings this station's copy of the records up to date, even if it then changes nothing.
	reserved.Updater
	// Records returns this station's copy, which can lag behind the changes of other stations.
	Records() map[string]json.RawMessage
}

// Scope is the set of IDs that a backup or a restore accounts for. An instance in a backup's scope that the backup lacks did not exist.
type Scope struct {
	Selectors []instance.Selector `json:"selectors"`
	Sparse    bool                `json:"sparse,omitzero"` // it accounts for only some of the instances that its wildcards select
}

// has reports whether s includes an ID or a whole wildcard.
func (s Scope) has(only instance.Selector) bool {
	return slices.ContainsFunc(s.Selectors, func(own instance.Selector) bool { return own.Has(id.Object(only)) })
}

func (s Scope) covers(other Scope) bool {
	lacks := func(only instance.Selector) bool {
		if _, many := only.Stem(); s.Sparse && !other.Sparse {
			return many || !slices.Contains(s.Selectors, only)
		}
		return !s.has(only)
	}
	return !slices.ContainsFunc(other.Selectors, lacks)
}

func scopeOf(selectors ...instance.Selector) Scope { return Scope{Selectors: selectors} }

// scope returns the backup's scope. That of a whole backup consists of its scripts with their instances.
func (m *Manifest) scope() Scope {
	s := Scope{Sparse: m.Replaced} // version 0.2.0 saved only the instances that it replaced
	switch {
	case m.Scope.Selectors != nil:
		return m.Scope
	case m.Only != "":
		s.Selectors = []instance.Selector{m.Only}
		return s
	}
	for _, item := range m.Objects {
		if !item.ID.IsInstance() {
			s.Selectors = append(s.Selectors, instance.Selector(item.ID), instance.All(item.ID))
		}
	}
	return s
}

// Task is the record of a restore that has begun to change objects, and has not finished.
type Task struct {
	Command  string     `json:"command"`         // finishes the restore
	Backup   time.Time  `json:"backup,omitzero"` // the time of its backup; zero for a rename
	Scope    Scope      `json:"scope"`
	Source   string     `json:"source,omitzero"`   // see RestoreOptions
	Accounts bool       `json:"accounts,omitzero"` // likewise
	Saved    string     `json:"saved,omitzero"`    // see Restored
	WayBack  string     `json:"way_back,omitzero"` // if set, replaces the advice to restore Saved
	Station  id.Station `json:"station"`
	Started  time.Time  `json:"started"`

	From   id.Object   `json:"from,omitzero"`   // for a rename, the old name
	To     id.Object   `json:"to,omitzero"`     // and the new one
	Paused []id.Object `json:"paused,omitzero"` // for a rename, the new IDs of the objects whose jobs were paused before
}

// UnfinishedRestore is the Failure.Name of an entry in Manifest.Unfinished.
const UnfinishedRestore = "the rest of a restore"

const (
	taskPrefix     = "restore."
	unknownCommand = "station restore" // for a record that is damaged, or from version 0.2.0; any restore ends it
)

// key is the same for all runs of one restore.
func (t *Task) key() string {
	return taskPrefix + storage.Hash(fmt.Append(nil, t.Command, t.Backup.UnixMicro()))[:16]
}

// lifeOfCopy returns the life of a copy that the restore creates. A rerun recognizes the copy by it.
func (t *Task) lifeOfCopy(name id.Object) string {
	return storage.Hash(fmt.Append(nil, name, t.Started.UnixNano()))[:16]
}

func (t *Task) problem() string {
	if t.From != "" {
		return fmt.Sprintf("The rename of %s to %s did not finish.", t.From, t.To)
	}
	what := "A restore"
	if !t.Backup.IsZero() {
		what = "The restore of the backup of " + t.Backup.Format(time.RFC3339)
	}
	return what + " did not finish, so some objects may be restored and others not."
}

func (t *Task) advice() string {
	advice := fmt.Sprintf(`Run "%s" again to finish it.`, t.Command)
	if t.From != "" { // the instance is whole under one of its names, and the saved backup would discard its later writes
		return advice
	}
	return advice + t.wayBack()
}

func (t *Task) wayBack() string { return cmp.Or(t.WayBack, wayBack(t.Saved, t.Accounts)) }

// affects reports whether the task may have changed a selection, which has the given objects. A task of unknown scope affects all.
func (t *Task) affects(only instance.Selector, items []Item) bool {
	return only == "" || t.Scope.Selectors == nil || slices.ContainsFunc(t.Scope.Selectors, scopeOf(only).has) ||
		slices.ContainsFunc(items, func(item Item) bool { return t.Scope.has(instance.Selector(item.ID)) })
}

func decodeTasks(records map[string]json.RawMessage) map[string]Task {
	all := map[string]Task{}
	for key, record := range records {
		if t := (Task{Command: unknownCommand}); strings.HasPrefix(key, taskPrefix) {
			_ = json.Unmarshal(record, &t) // a damaged record still counts
			all[key] = t
		}
	}
	return all
}

// syncTasks waits until this station has the records that other stations have stored or deleted so far. If that fails,
// for example because the cluster has no leader, the known records still count.
func (m *Manager) syncTasks(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	_ = m.updateTasks(ctx, nil)
}

// tasks returns the unfinished restores, oldest first. It does no I/O, so its result can be stale without syncTasks.
func (m *Manager) tasks() []Task {
	return slices.SortedFunc(maps.Values(decodeTasks(m.Tasks.Records())), func(a, b Task) int { return a.Started.Compare(b.Started) })
}

// Needs reports whether a backup is the source or the reversal of an unfinished restore. It does no I/O.
func (m *Manager) Needs(backup string) bool {
	return slices.ContainsFunc(m.tasks(), func(t Task) bool { return t.Source == backup || t.Saved == backup })
}

// CheckFinished returns an error with advice if a running or unfinished restore affects an object, or any object if the ID is empty.
func (m *Manager) CheckFinished(ctx context.Context, object id.Object) error {
	affects := func(t Task) bool { return t.affects(instance.Selector(object), []Item{{ID: object}}) }
	if slices.ContainsFunc(m.tasks(), affects) { // another station may just have finished it
		m.syncTasks(ctx)
	}
	for _, t := range m.tasks() {
		switch {
		case !affects(t):
		case m.Sources.Kernel.AnyFrozen():
			return errs.New(errs.Unavailable, model.Restoring,
				"Objects are being restored or saved. Try again when that has finished.")
		default:
			return errs.New(errs.Conflict, "import_in_progress", "%s %s", t.problem(), t.advice())
		}
	}
	return nil
}

// updateTasks atomically deletes the records for which ends, if not nil, returns true, and stores the given ones.
func (m *Manager) updateTasks(ctx context.Context, ends func(*Task) bool, add ...Task) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupTime)
	defer cancel()
	return m.Tasks.Update(ctx, func(records map[string]json.RawMessage) (changed map[string]json.RawMessage, err error) {
		changed = map[string]json.RawMessage{}
		for key, t := range decodeTasks(records) {
			if ends != nil && ends(&t) {
				changed[key] = nil
			}
		}
		for _, t := range add {
			if changed[t.key()], err = json.Marshal(t); err != nil {
				return nil, err
			}
		}
		return changed, nil
	})
}

// convertStarted turns the record that version 0.2.0 kept in Staging into a Task.
func (m *Manager) convertStarted(ctx context.Context) error {
	record := m.Staging.Record(startedKey)
	if record == nil {
		return nil
	}
	t := Task{Command: unknownCommand, Station: m.Station, Started: time.Now()}
	_ = json.Unmarshal(record, &t.Saved) // a damaged record still counts
	if err := m.updateTasks(ctx, nil, t); err != nil {
		return err
	}
	return m.setRecord(ctx, startedKey, nil)
}

// newTask returns the record of a restore whose backup has been read, and whose options are still those of the request.
func (r *restore) newTask() Task {
	t := Task{Command: "station restore", Backup: r.backup.Time, Scope: r.backup.scope(), Source: r.Source, Accounts: r.Accounts}
	if r.Only != "" {
		t.Command += " " + quoted(r.Only)
		if !scopeOf(r.Only).covers(t.Scope) || t.Scope.Selectors == nil {
			_, many := r.Only.Stem()
			t.Scope = Scope{[]instance.Selector{r.Only}, many && !t.Scope.covers(scopeOf(r.Only))}
		}
	}
	if r.As != "" {
		_, many := r.As.Stem()
		t.Command, t.Scope = t.Command+" --as "+quoted(r.As), Scope{[]instance.Selector{r.As}, many}
	}
	t.Command += " " + r.sourceFlag()
	if r.Accounts {
		t.Command += " --accounts"
	}
	return t
}

// sourceFlag returns the flag of "station restore" that selects the backup.
func (r *restore) sourceFlag() string {
	if r.Source == "" {
		return "--from FILE"
	}
	return "--backup " + r.Source
}

// quoted returns a selector as it is written in a shell.
func quoted(only instance.Selector) string {
	if _, many := only.Stem(); many {
		return "'" + string(only) + "'"
	}
	return string(only)
}

// earlierRun returns the record of an interrupted run of this restore, and reports whether there is one.
func (r *restore) earlierRun() (Task, bool) {
	t, found := decodeTasks(r.Tasks.Records())[r.task.key()]
	return t, found
}

// beginTask records the restore. A rerun has saved a mix of old and restored data, so the record keeps the first run's reversal.
func (r *restore) beginTask(ctx context.Context) error {
	r.task.Station, r.task.Started, r.task.Saved = r.Station, time.Now(), cmp.Or(r.task.Saved, r.done.Saved)
	if first, found := r.earlierRun(); found && !r.Rename {
		r.task.Started, r.task.Saved, r.task.WayBack = first.Started, first.Saved, first.WayBack
		r.warn("An earlier restore had not finished.%s", first.wayBack())
	}
	if r.task.WayBack != "" { // a warning has the commands instead
		r.done.Saved = ""
	}
	return r.updateTasks(ctx, nil, r.task)
}

func (r *restore) reverses(t *Task) bool { return r.Source != "" && r.Source == t.Saved }

// endTask deletes the records of this restore and of those that it covers. If the backup was made during an unfinished restore, that
// restore is unfinished again.
func (r *restore) endTask(ctx context.Context) error {
	unrelated := func(t Task) bool { return r.As != "" || !t.affects(r.Only, r.items) }
	inherited := slices.DeleteFunc(slices.Clone(r.backup.Unfinished), unrelated)
	return r.updateTasks(ctx, func(t *Task) bool {
		unread := slices.ContainsFunc(r.backup.Failed, func(f Failure) bool {
			return !f.Lost && t.affects(instance.Selector(f.Name), []Item{{ID: id.Object(f.Name)}})
		})
		return t.key() == r.task.key() || !r.Rename && r.task.Scope.covers(t.Scope) && (!unread || r.reverses(t))
	}, inherited...)
}

// acceptUnfinished deletes the records of the unfinished restores within a selection, and returns a sentence for each.
func (m *Manager) acceptUnfinished(ctx context.Context, only instance.Selector) (accepted []string, err error) {
	m.syncTasks(ctx)
	selects := func(t *Task) bool { return only == "" || t.Scope.Selectors != nil && scopeOf(only).covers(t.Scope) }
	selected := slices.DeleteFunc(m.tasks(), func(t Task) bool { return !selects(&t) })
	if len(selected) == 0 {
		return nil, nil
	}
	all, err := m.statuses(ctx)
	if err != nil || anyChanging(all) { // a running restore is no loss
		return nil, err
	}
	for _, t := range selected {
		if err := m.abandonRename(ctx, &t); err != nil {
			return nil, err
		}
		accepted = append(accepted, t.problem())
	}
	return accepted, m.updateTasks(ctx, selects)
}

// listUnfinished makes the backup incomplete if an unfinished restore affects it.
func (c *creation) listUnfinished() {
	for _, t := range c.tasks() {
		if m := &c.manifest; t.affects(m.Only, m.Objects) {
			m.Unfinished, m.Failed = append(m.Unfinished, t), append(m.Failed, Failure{Name: UnfinishedRestore, Error: t.problem()})
		}
	}
}

// taskReasons reports the unfinished restores. Only the station that began one knows whether it is still running.
func (m *Manager) taskReasons() (all []health.Reason) {
	for _, t := range m.tasks() {
		if !slices.Contains(m.Cluster.ActivePeers(), t.Station) {
			advice := t.advice() + ` To keep the data as it is, run "station accept-loss --all". Until then, backups are incomplete.`
			all = append(all, health.Reason{
				Kind: health.ReasonRestore, Grade: health.Warning, Since: t.Started, Problem: t.problem(), Advice: advice,
			})
		}
	}
	return all
}
