package revert

import (
	"fmt"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/sdk/hlc"
)

// tally holds information about a plan's keys that is needed only for warnings.
type tally struct {
	accounts int   // account keys that are spared
	recorded int64 // approximate size of the history entries that the operation adds
}

// keptFormat explains why an undo of a version leaves out a migration.
const keptFormat = "The writes of the migration %q are kept. To revert them, undo all keys to a time before it ran."

// warn adds the warnings to a plan.
func (p *planner) warn(plan *Plan, t *tally, historySize int64) {
	add := func(code, format string, args ...any) {
		plan.Warnings = append(plan.Warnings, Warning{code, fmt.Sprintf(format, args...)})
	}
	if p.Version != 0 && p.horizon.Since >= max(hlc.At(p.Published), hlc.At(p.Since), 1) {
		add("history_incomplete",
			"The history begins at %s, after version %d was saved. Any earlier changes made by that version are not undone.",
			formatTime(p.horizon.Since), p.Version)
	}
	if p.byTime() && p.horizon.Since == 0 && plan.Deleted > 0 && p.moment() < p.first() {
		add("before_creation", "That time is before the first recorded change (%s), so this undo would only delete keys. "+
			"Check the date. If the object was deleted and created again, only a backup has its earlier data.",
			formatTime(p.first()))
	}
	if missing := p.lost(); missing > 0 {
		add("history_incomplete", "The selected changes to %s are no longer in the history because of erasure, expiration "+
			"or damage. Those changes are not undone.", textutil.Count(missing, "key"))
	}
	if p.untracked > 0 {
		add("no_history", "Not reverted: %s without history, such as keys with a ttl, that changed after that time.",
			textutil.Count(p.untracked, "key"))
	}
	if t.accounts > 0 {
		add("accounts", "Accounts are skipped to avoid bringing back old passwords. To include them (%s), use the prefix %q.",
			textutil.Count(t.accounts, "key"), Accounts)
	}
	files := len(p.selected(history.FilesKey))
	if files > 0 {
		add("files",
			"The selected transactions also added, changed or deleted files. Files have no history; if any are missing, use a backup.")
	}
	if len(p.selected(history.JobsKey)) > 0 {
		add("jobs", "The selected transactions also created, canceled or ran jobs. Jobs are not reverted.")
	}
	if p.Force && p.selectsMessages() {
		add("messages", "The selected transactions also sent or applied messages. Sent messages are still delivered, and applied "+
			"messages are not delivered again. Check the other objects.")
	}
	if p.kept != "" {
		add("migration_kept", keptFormat, p.kept)
	}
	if p.Force && !p.RevertsAll() && p.oldest != 0 && p.oldest <= p.migrated {
		add("migration", "This operation goes back to a time before a migration, which will not run again. "+
			"Reverted values may be in the old format.")
	}
	for _, m := range plan.Migrations {
		switch {
		case m.Done:
			add("migration", "The migration %q had already finished at that time, so it will be marked as done.", m.Name)
		default:
			twice := ""
			if p.untracked+t.accounts+files+len(plan.Conflicts) > 0 {
				twice = " Data that is not reverted will then be converted a second time."
			}
			add("migration", "The migration %q had not finished at that time, so it will run again if the live script lists it.%s",
				m.Name, twice)
		}
	}
	_, used := p.state.HistorySize()
	switch {
	case len(plan.Changes) == 0:
	case !plan.Reversible:
		add("irreversible", "The overwritten values may exceed history.size (%s). In that case, this operation discards the history "+
			"and cannot be reversed. Create a backup first.", textutil.Size(historySize))
	case used+t.recorded > historySize:
		add("history_full", "The history is nearly full (%s), so recording this operation will discard the oldest changes.",
			textutil.Size(historySize))
	}
	if p.Version != 0 && p.Version == p.Live {
		add("version_is_live", "Version %d is still live and could repeat these changes. Roll back or fix the script first.", p.Live)
	}
}
