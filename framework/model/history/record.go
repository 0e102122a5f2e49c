package history

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/sdk/hlc"
)

// Limits bounds the history of each object.
type Limits struct {
	Keep time.Duration // how long a change is kept
	Size int           // bytes, counted like the state; 0 turns the history off
}

// DefaultLimits returns the limits that apply unless the station is configured otherwise.
func DefaultLimits() Limits { return Limits{Keep: 30 * 24 * time.Hour, Size: 64 << 20} }

// Policy is a script's `object.history`.
type Policy struct {
	Except []string // prefixes of the keys that have no history; the empty prefix excludes all keys
}

// Commit describes a transaction that is about to commit.
type Commit struct {
	Time      hlc.Time // later than every stamp in the state
	RequestID string
	Version   uint64
	Operator  string
	Policy    *Policy // nil if the script is not loaded; the policy of the previous commit then applies
}

// maxCommitBytes limits the size of a commit's state changes, including the history. It leaves room for log entries and files in a message
// to the storage plugin, which cannot exceed 128 MiB.
const maxCommitBytes = 96 << 20

// Started reports whether an object has begun to record its history.
func Started(s *memtable.State) bool {
	_, ok := s.Get(startKey)
	return ok
}

// Record adds history rows for the changes in a transaction's undo log and removes rows that exceed the limits. It adds its own changes to
// the same log, so the rows are committed or undone with the transaction. If the transaction wrote a recorded key without changing its
// value, Record restores the key's previous stamp, and the caller must leave the key out of the commit.
func Record(s *memtable.State, log *memtable.UndoLog[memtable.Item], limits Limits, c Commit) {
	start, started := startOf(s)
	w := writer{s: s, log: log, limits: limits, now: c.Time, start: start, gaps: gapsOf(s), room: maxCommitBytes}
	erased := w.erasures(limits.Size > 0)
	if !started && limits.Size == 0 {
		return
	}
	if !started {
		w.start.since = s.Highest()
		w.put(startKey, w.start.encode())
	}
	if limits.Size == 0 {
		c.Policy = &Policy{Except: []string{""}}
	}
	excluded := c.Policy != nil && w.applyPolicy(c.Policy)

	var few [4]row
	changes, size := w.changes(few[:0], &c, erased)
	if size > 0 && size > min(limits.Size, w.room) {
		w.restart()
		changes, size = nil, 0
	}
	w.room -= size
	for i := range changes {
		changes[i].Keys = len(changes)
		w.record(&changes[i])
	}
	if excluded {
		w.removeExcluded()
	}
	w.trim(len(changes) + maxTrimmed)
}

// writer changes the history as part of a transaction.
type writer struct {
	s      *memtable.State
	log    *memtable.UndoLog[memtable.Item]
	limits Limits
	now    hlc.Time
	start  start
	gaps   gaps
	room   int // bytes that thinning and trimming may still add to the commit
}

// put sets a key in the history range, or deletes the key if value is nil.
func (w *writer) put(name string, value []byte) { w.s.Write(w.log, name, value) }

// spend reports whether the commit has room for a change to a row and, if so, reserves that room.
func (w *writer) spend(name string, value []byte) bool {
	size := memtable.KeyBytes(len(name), len(value))
	if size > w.room {
		return false
	}
	w.room -= size
	return true
}

// applyPolicy opens a gap for each newly excluded prefix and closes the gaps for prefixes that are no longer excluded. It reports whether a
// gap was opened.
func (w *writer) applyPolicy(p *Policy) (opened bool) {
	next, ended := w.gaps, false
	for _, g := range w.gaps {
		if g.end == open && !slices.Contains(p.Except, g.prefix) {
			next, ended = next.with(g.prefix, w.s.Highest()), true
		}
	}
	for _, prefix := range p.Except {
		if !slices.Contains(next, gap{prefix, open}) {
			next, opened = next.with(prefix, open), true
		}
	}
	if opened || ended {
		w.setGaps(next)
	}
	return opened
}

// setGaps stores the gaps, omitting any that ended before both the horizon and the oldest row.
func (w *writer) setGaps(list gaps) {
	_, oldest, some := w.s.OldestHistory()
	w.gaps = slices.DeleteFunc(list, func(g gap) bool { return g.end <= w.start.since && (!some || g.end < oldest) })
	w.put(gapsKey, w.gaps.encode())
}

// restart makes the history start over after this commit. It is used when the commit's before-images are too large to record.
func (w *writer) restart() {
	w.start.evicted = w.now
	w.put(startKey, w.start.encode())
	w.setGaps(w.gaps.with("", w.now))
}

// changes appends a row for each recorded key that the transaction changed and returns an upper bound on the size of those rows. It also
// subtracts the size of the transaction's own changes from w.room, the space left in the commit.
func (w *writer) changes(rows []row, c *Commit, erased map[string]bool) (_ []row, size int) {
	expiries := earlierExpiries(w.log)
	for _, was := range w.log.Changes {
		key := was.Name
		item, _ := w.s.Get(key)
		w.room -= memtable.KeyBytes(len(key), len(item.Value))
		if !isRecorded(key) || w.gaps.end(key) == open {
			continue
		}
		r := row{Change: Change{Key: key, Time: c.Time, RequestID: c.RequestID, Version: c.Version, Operator: c.Operator}}
		expiry, hadTTL := expiries[key]
		existed := was.Existed && (!hadTTL || !memtable.HasExpired(expiry, c.Time.Wall())) // an expired key may still await its sweep
		if existed && erased != nil && erased[hashOf(key)] {
			continue // even if the key has a new value: a row would say that the key was created, and a restore would delete it
		}
		if hadTTL {
			r.BeforeTTL = existed
		} else {
			r.Before, r.Written = was.Old.Value, was.Old.Stamp.Time
		}
		after := item.Value
		if !w.s.Expires(key).IsZero() {
			after = nil
		}
		if bytes.Equal(r.Before, after) {
			if after != nil { // a new stamp would look like a merged change
				w.s.Put(key, was.Old)
			}
			continue
		}
		if after == nil {
			r.deleted = c.Time
		}
		rows = append(rows, r)
		size += memtable.KeyBytes(rowOverhead, len(key)+len(r.RequestID)+len(r.Operator)+len(r.Before))
	}
	return rows, size
}

// earlierExpiries returns the stored expiration times that the changed keys had before the transaction. It finds them in the undo log,
// because every change to a key with a ttl also writes the key's expiration time.
func earlierExpiries(log *memtable.UndoLog[memtable.Item]) (keys map[string][]byte) {
	for _, was := range log.Changes {
		if key, ok := strings.CutPrefix(was.Name, keyspace.Expiry); ok && was.Existed {
			if keys == nil {
				keys = map[string][]byte{}
			}
			keys[key] = was.Old.Value
		}
	}
	return keys
}

// record adds a row to a key's history. If the key is being written frequently, record merges the change into the key's newest row instead.
func (w *writer) record(r *row) {
	k := keyRows{writer: w, prefix: rowPrefix + hashOf(r.Key), after: w.gaps.end(r.Key)}
	// A restore must pair a migration's cursor with the data from the same point in time, so markers are never thinned.
	thinned := !keyspace.IsMigration(r.Key)
	newest, recent := k.recent(r.Version)
	if thinned && r.Version != 0 && recent == perMinute && w.extend(newest, r.deleted) {
		return
	}
	w.put(keyspace.HistoryKey(k.prefix, r.Time), r.encode())
	if thinned && newest != "" {
		k.thin()
	}
}
