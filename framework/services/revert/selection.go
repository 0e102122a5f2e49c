package revert

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/hlc"
)

// Filter selects changes from the history. Every condition that is set must hold. Times have millisecond precision.
type Filter struct {
	Prefixes []string // a key must have one of them
	Requests []string // a change must have one of these request IDs
	Version  uint64
	Since    time.Time // inclusive
	Until    time.Time // exclusive
}

// matches reports whether the filter selects at least some of the changes that a history entry covers. It ignores Prefixes.
func (f *Filter) matches(c *history.Change) bool {
	return (len(f.Requests) == 0 || slices.Contains(f.Requests, c.RequestID)) && (f.Version == 0 || f.Version == c.Version) &&
		c.Until >= hlc.At(f.Since) && (f.Until.IsZero() || c.Time < hlc.At(f.Until))
}

// includes reports whether the filter selects a key. It never selects the station's reserved keys.
func (f *Filter) includes(key string) bool {
	return !keyspace.IsReserved(key) &&
		(len(f.Prefixes) == 0 || slices.ContainsFunc(f.Prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) }))
}

// Selection describes an undo.
type Selection struct {
	Filter           // an undo to a time uses only Prefixes
	To     time.Time // if not zero, every change after this time is reverted
	Field  string    // if not empty, only this top-level field is reverted

	// SkipConflicts applies the rest of a plan that has conflicts.
	SkipConflicts bool
	// Force allows what Key.NeedsForce marks. It never reverts a message, or a migration's writes without its marker.
	Force bool
	// Repeats is the request ID under which an undo in all instances may already have been applied. A key that it has reverted is not a
	// conflict while it still has the reverted value.
	Repeats string
	// KeepsSetup refuses to delete what the object's first transaction stored. It replaces the operator's review in an undo of all
	// instances, whose preview lists no keys.
	KeepsSetup bool
	// Live is the live script version.
	Live uint64
	// MaxValue is the size limit for a value. Merging two values can produce a result that exceeds it.
	MaxValue int
	// Published is when Version was saved, so that the plan can tell whether the history covers all of the version's changes.
	Published time.Time
	// Preview is the token of the preview to apply. Unless To is set, no changes that were made after it are selected.
	Preview Token

	// batches holds the commits that changed a migration marker: a migration's batches, and undos with RevertsAll. The planner finds them.
	batches map[hlc.Time]bool
}

func (s *Selection) byTime() bool { return !s.To.IsZero() }

// whole reports whether the operation covers all the data of the selected transactions.
func (s *Selection) whole() bool { return len(s.Prefixes) == 0 && s.Field == "" }

// RevertsAll reports whether all keys go back to a time, in which case the migration markers go back with the data.
func (s *Selection) RevertsAll() bool { return s.byTime() && s.whole() }

// moment returns the latest hybrid logical clock timestamp that falls within the same millisecond as s.To.
func (s *Selection) moment() hlc.Time { return hlc.At(s.To.Add(time.Millisecond)) - 1 }

// selects reports whether the operation reverts at least some of the changes that a history entry covers.
func (s *Selection) selects(c *history.Change) bool {
	if s.byTime() {
		return c.Until > s.moment()
	}
	if s.Version != 0 && s.batches[c.Time] && !c.Merged() { // a version's migrations stay
		return false
	}
	return s.matches(c) && (s.Preview.asOf == 0 || c.Time <= s.Preview.asOf)
}

// selectsAt reports whether the operation certainly selects a change at time t, which the selected entry c covers. An entry knows the
// request ID of its first change only.
func (s *Selection) selectsAt(c *history.Change, t hlc.Time) bool {
	part := history.Change{Time: t, Until: t, Version: c.Version}
	if t == c.Time {
		part.RequestID = c.RequestID
	}
	return s.selects(&part)
}

// overshoots reports whether a selected entry might also cover changes that are not selected.
func (s *Selection) overshoots(c *history.Change) bool {
	return !s.selectsAt(c, c.Time) || !s.selectsAt(c, c.Until)
}

// Accounts is the key prefix used by the login module. Keys with this prefix are reverted only when explicitly requested, so that an old
// password or a deleted account does not come back by accident.
const Accounts = "login:"

// spares reports whether the operation must leave a key unchanged because the key holds account data that was not explicitly selected.
func (s *Selection) spares(key string) bool {
	return strings.HasPrefix(key, Accounts) && !slices.ContainsFunc(s.Prefixes, func(prefix string) bool {
		return len(prefix) >= len(Accounts) && strings.HasPrefix(key, prefix)
	})
}

// Reasons for a conflict.
const (
	changedAgain = "it was changed again later"
	erased       = "a key that was changed in the same transaction is no longer in the history"
	stillOpen    = "this request is open, and its response would continue on the reverted state"
	waiting      = "this job was created or retried by the selected changes, and would still run"
	messaged     = "the selected changes sent or applied messages, which cannot be taken back"
	thinned      = "it changed so often that the history did not keep each change"
	hasTTL       = "it has a ttl"
	hadTTL       = "it had a ttl, so its earlier value was not recorded"
	tooLarge     = "the merged value would be too large"
	unrecorded   = "its history does not reach back that far"

	migrated        = "a migration wrote it, which only an undo of all keys to an earlier time can revert"
	oldFormat       = "it was changed before a migration, so its earlier value may be in the old format"
	migratedAccount = "a migration wrote it, and accounts are not reverted"

	migratedUntracked = "keys without history have changed, and would not go back with the migration"
)

// maxLater limits Key.Later.
const maxLater = 5

// Key is the plan for one key. A nil value means that the key does not exist. Name is empty in a conflict with an unknown key.
type Key struct {
	Name     string
	Current  []byte
	Target   []byte
	Conflict string   // why the key cannot be set to Target; empty if it can
	Later    []string // the first maxLater requests whose later changes cause the conflict
	Job      bool     // Name is the name of a waiting job rather than a key
	Messages bool     // the conflict concerns messages rather than a key

	NeedsForce bool // the conflict cannot be skipped without Selection.Force
}

// Position returns a nonempty string that orders the entries of a plan: first jobs, then keys, each by name, and then messages.
func (k *Key) Position() string {
	if k.Messages {
		return "messages"
	}
	if k.Job {
		return "job " + k.Name
	}
	return "key " + k.Name
}

// changes reports whether the plan writes the key.
func (k *Key) changes() bool { return k.Conflict == "" && !bytes.Equal(k.Current, k.Target) }

func formatTime(t hlc.Time) string { return t.Wall().Format("2006-01-02T15:04:05.000Z") }

// revert computes the plan for a key. current is the key's value after the given changes.
func (s *Selection) revert(changes []history.Change, current []byte) Key {
	if s.byTime() {
		return s.undoToTime(changes, current)
	}
	return s.undo(changes, current)
}

// undoToTime computes the plan that resets a key to the value it had just before its first change after s.To.
func (s *Selection) undoToTime(changes []history.Change, current []byte) Key {
	k := Key{Current: current, Target: current}
	n := 0
	for n < len(changes) && s.selects(&changes[n]) {
		n++
	}
	if n == 0 {
		return k
	}
	oldest := &changes[n-1]
	if s.overshoots(oldest) {
		k.Conflict = thinned
	}
	k.Target = merge(oldest.Before, current, current, s.Field)
	switch {
	case oldest.BeforeTTL:
		k.Target, k.Conflict = current, hadTTL
	case oldest.Written > s.moment(): // an erasure has removed the changes in between
		k.Target, k.Conflict = current, unrecorded
	}
	return k
}

// undo reverts each run of consecutive selected changes, starting with the newest. It then looks for later changes to what it reverted.
func (s *Selection) undo(changes []history.Change, current []byte) Key {
	k := Key{Current: current, Target: current}
	runs := map[int]footprint{} // what each run changed, by the index of its oldest change
	for i := 0; i < len(changes); i++ {
		if !s.selects(&changes[i]) {
			continue
		}
		after := changes[i].After
		overshoots := s.overshoots(&changes[i])
		for i+1 < len(changes) && s.selects(&changes[i+1]) {
			i++
			overshoots = overshoots || s.overshoots(&changes[i])
		}
		if changes[i].BeforeTTL {
			return Key{Current: current, Target: current, Conflict: hadTTL}
		}
		before := changes[i].Before
		if s.Field != "" && before == nil { // the key stays, so the field goes back to its first value
			before = changes[i].After
			overshoots = overshoots || changes[i].Merged() && fieldsOf(before) != nil
		}
		k.Target = merge(before, after, k.Target, s.Field)
		runs[i] = footprintOf(before, after, s.Field)
		if overshoots {
			k.Conflict = thinned
		}
	}
	isRepeat := func(c history.Change) bool { return s.Repeats != "" && c.RequestID == s.Repeats }
	if bytes.Equal(k.Target, current) && slices.ContainsFunc(changes, isRepeat) {
		return k
	}
	reverted := footprint{}
	for i := range slices.Backward(changes) {
		maps.Copy(reverted, runs[i])
		if c := &changes[i]; !s.selects(c) && reverted.overlaps(c) {
			k.Conflict = cmp.Or(k.Conflict, changedAgain)
			if c.RequestID != "" && len(k.Later) < maxLater && !slices.Contains(k.Later, c.RequestID) {
				k.Later = append(k.Later, c.RequestID)
			}
		}
	}
	return k
}
