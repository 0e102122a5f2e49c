package revert

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/hlc"
)

// Filter selects changes from the history. Every condition that is set must hold. Times have millisecond precision.
type Filter struct {
	Prefix    string
	RequestID string
	Version   uint64
	Since     time.Time // inclusive
	Until     time.Time // exclusive
}

// matches reports whether the filter selects at least some of the changes that a history entry covers. It ignores Prefix.
func (f *Filter) matches(c *history.Change) bool {
	return (f.RequestID == "" || f.RequestID == c.RequestID) && (f.Version == 0 || f.Version == c.Version) &&
		c.Until >= hlc.At(f.Since) && (f.Until.IsZero() || c.Time < hlc.At(f.Until))
}

// overshoots reports whether a matching entry might also cover changes that the filter does not select.
func (f *Filter) overshoots(c *history.Change) bool {
	return c.Merged() && f.RequestID != "" || c.Time < hlc.At(f.Since) || !f.Until.IsZero() && c.Until >= hlc.At(f.Until)
}

// Selection describes an undo or a restore.
type Selection struct {
	Filter           // a restore uses only Prefix
	At     time.Time // the time that a restore goes back to; zero for an undo
	Field  string    // if not empty, only this top-level field is reverted

	// MaxValue is the size limit for a value. Merging two values can produce a result that exceeds it.
	MaxValue int
	// Published is when Version was saved, so that the plan can tell whether the history covers all of the version's changes.
	Published time.Time
	// Preview is the token of the preview to apply. If it is the zero value, the plan is based on the current state.
	Preview Token
}

func (s *Selection) restores() bool { return !s.At.IsZero() }

// restoresMarkers reports whether the selection restores all keys, in which case the migration markers must be restored along with the
// data.
func (s *Selection) restoresMarkers() bool { return s.restores() && s.Prefix == "" && s.Field == "" }

// moment returns the latest hybrid logical clock timestamp that falls within the same millisecond as s.At.
func (s *Selection) moment() hlc.Time { return hlc.At(s.At.Add(time.Millisecond)) - 1 }

// selects reports whether the operation reverts at least some of the changes that a history entry covers.
func (s *Selection) selects(c *history.Change) bool {
	if s.restores() {
		return c.Until > s.moment()
	}
	return s.matches(c)
}

// Accounts is the key prefix used by the login module. Keys with this prefix are reverted only when explicitly requested, so that an old
// password or a deleted account is not restored by accident.
const Accounts = "login:"

// spares reports whether the operation must leave a key unchanged because the key holds account data that was not explicitly selected.
func (s *Selection) spares(key string) bool {
	return strings.HasPrefix(key, Accounts) && !strings.HasPrefix(s.Prefix, Accounts)
}

// Reasons for a conflict.
const (
	changedAgain = "it was changed again later"
	changedLate  = "it was changed after the preview"
	thinned      = "it changed so often that the history did not keep each change"
	hasTTL       = "it has a ttl"
	hadTTL       = "it had a ttl, so its earlier value was not recorded"
	tooLarge     = "the merged value would be too large"
	unrecorded   = "its history does not reach back that far"
)

// Key is the plan for one key. A nil value means that the key does not exist.
type Key struct {
	Name     string
	Current  []byte
	Target   []byte
	Conflict string   // why the key cannot be set to Target; empty if it can
	Earlier  hlc.Time // if not 0, the value to restore was thinned out, and Target is the value from before this time

	late bool // the key has changed since the preview
}

// changes reports whether the plan writes the key.
func (k *Key) changes() bool { return k.Conflict == "" && !bytes.Equal(k.Current, k.Target) }

// Note returns an explanation of why the key has a conflict or why its target value is not exact.
func (k *Key) Note() string {
	if k.Conflict == "" && k.Earlier != 0 {
		return fmt.Sprintf("history was thinned; this is the value from before %s", formatTime(k.Earlier))
	}
	return k.Conflict
}

func formatTime(t hlc.Time) string { return t.Wall().Format("2006-01-02T15:04:05.000Z") }

// planKey computes the plan for a key from its changes, which are ordered newest first.
//
// If the selection has a preview, planKey reproduces the preview's plan for the key and then merges the result with any later changes.
func (s *Selection) planKey(changes []history.Change, current []byte) Key {
	asOf := s.Preview.asOf
	if asOf == 0 || changes[0].Until <= asOf {
		return s.revert(changes, current)
	}
	seen := current
	for len(changes) > 0 && changes[0].Time > asOf {
		seen, changes = changes[0].Before, changes[1:]
	}
	k := Key{Current: current, Target: current, late: true}
	if len(changes) == 0 {
		return k
	}
	if changes[0].Until > asOf { // thinning has dropped the value that the preview saw
		k = s.revert(changes, current)
		if s.selects(&changes[0]) {
			k.Conflict = changedLate
		}
		k.late = true
		return k
	}
	previewed := s.revert(changes, seen)
	target, clean := merge(previewed.Target, seen, current, "")
	k.Target, k.Earlier = target, previewed.Earlier
	switch {
	case bytes.Equal(target, current):
	case previewed.Conflict != "":
		k.Conflict = previewed.Conflict
	case !clean:
		k.Conflict = changedLate
	}
	return k
}

// revert computes the plan for a key. current is the key's value after the given changes.
func (s *Selection) revert(changes []history.Change, current []byte) Key {
	if s.restores() {
		return s.restore(changes, current)
	}
	return s.undo(changes, current)
}

// restore computes the plan that resets a key to the value it had just before its first change after s.At.
func (s *Selection) restore(changes []history.Change, current []byte) Key {
	k := Key{Current: current, Target: current}
	n := 0
	for n < len(changes) && s.selects(&changes[n]) {
		n++
	}
	if n == 0 {
		return k
	}
	oldest := &changes[n-1]
	if oldest.Time <= s.moment() {
		k.Earlier = oldest.Time
		if _, migrated := migration.OfRequest(oldest.RequestID); migrated { // the earlier value would never be migrated again
			k.Conflict = thinned
		}
	}
	k.Target, _ = merge(oldest.Before, current, current, s.Field) // nothing conflicts with the current value itself
	switch {
	case oldest.BeforeTTL:
		k.Target, k.Conflict = current, hadTTL
	case oldest.Written > s.moment(): // an erasure has removed the changes in between
		k.Target, k.Conflict = current, unrecorded
	}
	return k
}

// undo reverts each run of consecutive selected changes, starting with the newest.
func (s *Selection) undo(changes []history.Change, current []byte) Key {
	k := Key{Current: current, Target: current}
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
		target, clean := merge(before, after, k.Target, s.Field)
		k.Target = target
		if overshoots {
			k.Conflict = thinned
		} else if !clean && k.Conflict == "" {
			k.Conflict = changedAgain
		}
	}
	if k.Conflict == changedAgain && bytes.Equal(k.Target, current) { // the key has already been repaired
		k.Conflict = ""
	}
	return k
}
