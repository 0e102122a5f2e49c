package revert

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
)

const (
	// MaxBytes limits the size of an undo or a restore. Each changed key counts as the size of its current and new values, plus twice the
	// length of its name, plus keyOverhead. The commit must fit in one message to the storage plugin, and the limit leaves room in that
	// message for deleting expired history as well.
	MaxBytes = 96 << 20
	// keyOverhead is an upper bound on the size of a key change and its history entry, excluding the key and the values.
	keyOverhead = 400
)

// Plan describes what an undo or a restore changes.
type Plan struct {
	Changes    []Key // sorted by name
	Conflicts  []Key // sorted by name
	Deleted    int   // how many of the changes delete their key
	Migrations []Migration
	Warnings   []Warning
	Token      Token
	Reversible bool // the history certainly has room for the values that the plan overwrites
}

// Migration is a migration that ran during or after the reverted changes.
type Migration struct {
	Name     string
	Restored bool // its marker is restored together with the data
	Done     bool // its marker says afterward that it has finished
}

// Warning describes a limitation of a plan that the user might not expect.
type Warning struct {
	Code    string
	Message string
}

// Token identifies the state that a preview was based on. When the preview is confirmed, the station uses the token to reconstruct that
// state from the history, so it does not need to store the preview.
type Token struct {
	asOf   hlc.Time // the newest change that the preview saw
	oldest hlc.Time // the oldest history entry that the preview needed; 0 if there is none
	// Version is the script version that was live at the time of the preview. The caller sets and checks this field.
	Version uint64
}

const tokenFormat = "%x.%x.%d"

// String returns the text that ParseToken accepts.
func (t Token) String() string { return fmt.Sprintf(tokenFormat, t.asOf, t.oldest, t.Version) }

// ParseToken parses the result of Token.String, and reports whether the text is valid.
func ParseToken(text string) (t Token, ok bool) {
	_, err := fmt.Sscanf(text, tokenFormat, &t.asOf, &t.oldest, &t.Version)
	return t, err == nil && t.asOf > 0 && t.String() == text
}

// planner plans an operation on a snapshot of an object's state.
type planner struct {
	Selection
	object  id.Object
	state   *memtable.State
	horizon history.Horizon
	now     time.Time

	keys    map[string]Key      // the keys and markers that have something to change or to report
	markers map[string]hlc.Time // the time of each migration's newest change, by marker key
	oldest  hlc.Time            // the oldest selected change; 0 if there is none
	missing map[hlc.Time]int    // for each commit of the selected request, the number of its changes that were not found

	files     int // files that have changed since At
	untracked int // keys without history that have changed since At
}

// use switches the planner to another snapshot. It returns an error if that snapshot's history does not cover the selected changes.
func (p *planner) use(state *memtable.State) error {
	p.state, p.horizon, p.now = state, history.HorizonOf(state), time.Now()
	since := p.horizon.Since
	switch {
	case p.horizon.Off:
		return errs.New(errs.Conflict, "before_history",
			"The history of %q is turned off by `object.history` or by the `history` settings. Restore a backup instead.", p.object)
	case p.restores() && p.moment() < since:
		return errs.New(errs.Conflict, "before_history",
			"The history of %q begins at %s, so it does not reach back to %s. Choose a later time, or restore a backup.",
			p.object, formatTime(since), formatTime(p.moment()))
	case p.Preview.asOf > newest(state), p.Preview.oldest != 0 && p.Preview.oldest <= since:
		return errs.New(errs.Conflict, "preview_outdated",
			"The history of %q no longer contains all the changes that the preview was based on. "+
				"Nothing was changed. Preview again.", p.object)
	}
	return nil
}

// newest returns the time of a state's newest change, but at least 1. The value 0 is reserved: in a Token, it means that there was no
// preview.
func newest(state *memtable.State) hlc.Time { return max(state.Highest(), 1) }

// planAll computes the plan for every key that has a history.
func (p *planner) planAll(ctx context.Context) error {
	p.keys, p.markers, p.missing = map[string]Key{}, map[string]hlc.Time{}, map[hlc.Time]int{}
	if p.restores() {
		p.state.Range(p.Prefix, "", false, func(key string, _ []byte) bool {
			if p.isRecent(key) {
				p.untracked++
			}
			return true
		})
	}
	for key, changes := range history.All(p.state) {
		if ctx.Err() != nil {
			return tooSlow(ctx)
		}
		for i := range changes {
			if c := &changes[i]; p.RequestID != "" && p.matches(c) {
				p.missing[c.Time] = cmp.Or(p.missing[c.Time], c.Keys) - 1
			}
		}
		p.plan(key, changes)
		// This key has a history, so remove it from the count of untracked keys. A key with a TTL is an exception because the history does
		// not record its latest changes. It stays in the count unless it is already reported as a conflict.
		if p.restores() && p.isRecent(key) && (p.state.TTL(key, p.now) == 0 || p.keys[key].Conflict != "") {
			p.untracked--
		}
	}
	if p.oldest == 0 && !p.restores() {
		return p.noChanges()
	}
	return nil
}

// isRecent reports whether a selected key exists and has changed since At.
func (p *planner) isRecent(key string) bool {
	item, exists := p.state.Get(key)
	return exists && item.Stamp.Time > p.moment() && !keyspace.IsReserved(key) && strings.HasPrefix(key, p.Prefix) &&
		!p.state.Expired(key, p.now)
}

func (p *planner) noChanges() error {
	hint := "Keys with a ttl have no history, and frequent changes to a key are merged into one entry."
	if p.horizon.Since != 0 {
		hint = fmt.Sprintf("The history begins at %s. %s", formatTime(p.horizon.Since), hint)
	}
	return errs.New(errs.NotFound, "no_such_changes", "The history of %q has no matching changes. %s", p.object, hint)
}

// plan computes the plan for one key from its changes, replacing any earlier plan for the key.
func (p *planner) plan(key string, changes []history.Change) {
	delete(p.keys, key)
	if len(changes) == 0 {
		return
	}
	if keyspace.IsMigration(key) {
		p.markers[key] = changes[0].Until
		if !p.restoresMarkers() {
			return
		}
	}
	if !strings.HasPrefix(key, p.Prefix) {
		return
	}
	for i := range changes {
		if c := &changes[i]; p.selects(c) && (p.oldest == 0 || c.Time < p.oldest) {
			p.oldest = c.Time
		}
	}
	current, _ := p.state.Value(key, p.now)
	expires := p.state.TTL(key, p.now) > 0
	recordedValue := current
	if expires {
		recordedValue = nil // as in the history
	}
	k := p.planKey(changes, recordedValue)
	since, recorded := p.horizon.For(key)
	switch {
	case expires && k.changes():
		k.Conflict = hasTTL
	case expires && k.Conflict == hadTTL:
		return
	case k.changes() && (!recorded || p.restores() && p.moment() < since):
		k.Conflict = unrecorded
	case k.changes() && len(k.Target) > p.MaxValue:
		k.Conflict = tooLarge
	}
	if k.changes() || k.Conflict != "" || k.Earlier != 0 || k.late {
		if k.Name = key; k.Conflict != "" {
			k.Current = current
		}
		p.keys[key] = k
	}
}

// catchUp updates the plan for a later snapshot by replanning the keys that changed between the two snapshots.
func (p *planner) catchUp(state *memtable.State) error {
	old := p.state
	if err := p.use(state); err != nil || state.Highest() == old.Highest() {
		return err
	}
	stale := map[string]bool{}
	for name, item := range state.All {
		if key, ok := recordedKey(name); ok && item.Stamp.Time > old.Highest() {
			stale[key] = true
		}
	}
	for name := range old.All {
		if key, ok := recordedKey(name); ok {
			if _, exists := state.Get(name); !exists {
				stale[key] = true
			}
		}
	}
	for key, k := range p.keys {
		if k.Current == nil { // erasing a deleted key changes nothing but its history
			stale[key] = true
		}
	}
	for key := range stale {
		p.plan(key, history.Of(state, key))
	}
	return nil
}

// recordedKey maps the name of a state row to the key whose plan depends on that row. ok is false for rows that affect no plan, such as
// jobs and history entries.
func recordedKey(name string) (key string, ok bool) {
	key = strings.TrimPrefix(name, keyspace.Expiry)
	return key, !keyspace.IsReserved(key) || keyspace.IsMigration(key)
}

// writes yields the keys and markers to write, in no particular order.
func (p *planner) writes(yield func(Key) bool) {
	for _, k := range p.keys {
		if k.changes() && !p.spares(k.Name) && !yield(k) {
			return
		}
	}
}

// check returns an error if the plan cannot be applied.
func (p *planner) check() error {
	size, count, marker := 0, 0, ""
	for k := range p.writes {
		size += 2*len(k.Name) + len(k.Current) + len(k.Target) + keyOverhead
		count++
		if name, ok := migration.NameOf(k.Name); ok {
			marker = name
		}
	}
	if size > MaxBytes {
		return errs.New(errs.TooLarge, "revert_limit",
			"Changing %d keys would require a transaction of %s, but the limit is %s. Use a prefix to revert fewer keys at a time.",
			count, textutil.Size(int64(size)), textutil.Size(MaxBytes))
	}
	for _, k := range p.keys {
		if marker != "" && k.late && !p.spares(k.Name) { // the key would not match the restored marker
			return errs.New(errs.Conflict, "preview_outdated",
				"%q has changed since the preview, and a restore across the migration %q cannot keep later changes. "+
					"The state was not changed. Preview again, or restore without a preview (--yes).", p.object, marker)
		}
	}
	return nil
}

// result summarizes the plan. historySize is the size limit of the object's history.
func (p *planner) result(historySize int64) *Plan {
	plan := &Plan{Token: Token{asOf: newest(p.state)}}
	if p.oldest != 0 {
		plan.Token.oldest = max(p.oldest, p.horizon.Since+1)
	}
	if p.Preview.asOf != 0 {
		plan.Token = p.Preview
	}
	var t tally
	for _, name := range slices.Sorted(maps.Keys(p.keys)) {
		k := p.keys[name]
		switch {
		case keyspace.IsMigration(name):
			continue
		case p.spares(name):
			if k.changes() || k.Conflict != "" {
				t.accounts++
			}
			continue
		case k.Conflict != "":
			plan.Conflicts = append(plan.Conflicts, k)
			continue
		case k.changes():
			plan.Changes = append(plan.Changes, k)
			t.recorded += int64(len(name) + len(k.Current) + keyOverhead)
			if k.Target == nil {
				plan.Deleted++
			}
		}
		if k.Earlier != 0 {
			t.earlier = append(t.earlier, name)
		}
		if k.late && p.restores() {
			t.late++
		}
	}
	plan.Migrations = p.migrations()
	plan.Reversible = t.recorded <= historySize
	p.warn(plan, &t, historySize)
	return plan
}

// migrations returns the migrations that ran during or after the changes that the operation reverts.
func (p *planner) migrations() (all []Migration) {
	after := p.oldest - 1
	if p.restores() {
		after = p.moment()
	}
	for _, key := range slices.Sorted(maps.Keys(p.markers)) {
		k := p.keys[key]
		if p.restoresMarkers() && !k.changes() || p.markers[key] <= after {
			continue
		}
		marker, _ := migration.Parse(key, k.Target) // a missing marker is not done
		all = append(all, Migration{Name: marker.Name, Restored: p.restoresMarkers(), Done: marker.Done})
	}
	return all
}
