package history

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
)

// Horizon describes how far back an object's history is complete. Some changes from before the horizon may still be listed.
type Horizon struct {
	// Since is a time after which every change is recorded, except for the keys that the script excludes.
	// It is 0 if the history reaches back to the object's creation.
	Since hlc.Time
	// Off is set if no key is recorded. Since is then the time of the object's last change.
	Off bool

	gaps gaps
}

// HorizonOf returns an object's horizon.
func HorizonOf(s *memtable.State) Horizon {
	start, _ := startOf(s)
	h := Horizon{gaps: gapsOf(s)}
	end := h.gaps.end("")
	h.Since, h.Off = max(start.since, end), end == open
	if h.Off {
		h.Since = s.Highest()
	}
	return h
}

// For returns the time after which every change to the given key is recorded. This can be later than Since if the script excluded the key
// until recently. recorded is false if the key is currently excluded.
func (h Horizon) For(key string) (since hlc.Time, recorded bool) {
	end := h.gaps.end(key)
	if end == open {
		return 0, false
	}
	return max(h.Since, end), true
}

// RemovedAfter reports whether an erasure or an exclusion may have removed rows of the transactions after t.
func RemovedAfter(s *memtable.State, t hlc.Time) bool {
	for name := range s.Prefixed(erasurePrefix) {
		if timeOf(name) > t {
			return true
		}
	}
	return slices.ContainsFunc(gapsOf(s), func(g gap) bool { return g.end > t })
}

// ImportNote returns the entry that an import adds to an object's history. It marks the time since the export, or since the preceding entry
// if that is later, as unknown, because the original object may have changed after it was exported.
func ImportNote(exported hlc.Time, now hlc.Stamp) storage.StateChange {
	value := strconv.AppendUint(nil, uint64(exported), 10)
	return storage.StateChange{Key: keyspace.HistoryKey(importPrefix, now.Time), Value: value, Stamp: now}
}

// NextImport returns the time of the ImportNote that marks t as unknown, or 0 if there is none.
func NextImport(s *memtable.State, t hlc.Time) hlc.Time {
	for name, value := range s.Prefixed(importPrefix) {
		imported := timeOf(name)
		if imported < t {
			continue
		}
		exported, _ := strconv.ParseUint(string(value), 10, 64) // the notes of version 0.2.0 have no time
		if t > hlc.Time(exported) && firstFrom(s, t) == imported {
			return imported
		}
		break
	}
	return 0
}

// First returns the time of the oldest row or note, or 0 if there is none. It reads the whole history.
func First(s *memtable.State) hlc.Time { return firstFrom(s, 0) }

// firstFrom is like First, but ignores the entries before t.
func firstFrom(s *memtable.State, t hlc.Time) (first hlc.Time) {
	for name := range entries(s) {
		at := timeOf(name)
		if at >= t && (first == 0 || at < first) {
			first = at
		}
	}
	return first
}

// Evicted returns the time of the newest change that was dropped because of the size limit, or the zero time.
func Evicted(s *memtable.State) time.Time {
	if start, _ := startOf(s); start.evicted > 0 {
		return start.evicted.Wall()
	}
	return time.Time{}
}

// start is the value stored under startKey. That key exists once an object has started recording its history.
type start struct {
	since   hlc.Time // changes up to this time may be missing
	evicted hlc.Time // see Evicted

	hasExcluded bool // a gap was opened, and the rows that it excludes await a trim
}

// format is the first element of a stored start. Format 1, which lacks that element, merged parts of transactions, so such a history
// counts as not started.
const format = "2"

// startOf returns the start of the history. If there is none yet, ok is false, and the history starts at the newest change.
func startOf(s *memtable.State) (st start, ok bool) {
	i, _ := s.Get(startKey)
	f := fieldsOf(i.Value)
	known := string(f.next()) == format
	st.since = f.time()
	st.evicted = f.time()
	st.hasExcluded = string(f.next()) == "true" // absent if false
	if !known || f.damaged {
		return start{since: s.Highest()}, false
	}
	return st, true
}

func (st start) encode() []byte {
	b := append(appendTime([]byte("["+format+","), st.since), ',')
	b = appendTime(b, st.evicted)
	if st.hasExcluded {
		b = append(b, ",true"...)
	}
	return append(b, ']')
}

// gap records that changes to keys with a given prefix were not tracked until a certain time. Rows from before the end of a gap are ignored
// because the values that followed them are unknown.
type gap struct {
	prefix string
	end    hlc.Time
}

// open is the end time of a gap whose prefix is still excluded.
const open = hlc.Time(math.MaxUint64)

// gaps is the value of gapsKey, stored as ["prefix", "end", "prefix", "end", ...]. Each prefix occurs once.
type gaps []gap

func gapsOf(s *memtable.State) (list gaps) {
	i, _ := s.Get(gapsKey)
	for f := fieldsOf(i.Value); len(f.rest) > 0; {
		list = append(list, gap{f.string(), f.time()})
	}
	return list
}

// encode returns the stored form of the list, or nil if there are no gaps.
func (list gaps) encode() []byte {
	if len(list) == 0 {
		return nil
	}
	b := []byte{'['}
	for _, g := range list {
		b = append(appendString(b, g.prefix), ',')
		b = append(appendTime(b, g.end), ',')
	}
	b[len(b)-1] = ']'
	return b
}

// end returns the latest end time among the gaps that affect a key, or 0 if no gap affects it.
func (list gaps) end(key string) (end hlc.Time) {
	for _, g := range list {
		if strings.HasPrefix(key, g.prefix) {
			end = max(end, g.end)
		}
	}
	return end
}

// with returns the list after adding or replacing the gap for the given prefix.
func (list gaps) with(prefix string, end hlc.Time) gaps {
	others := slices.DeleteFunc(slices.Clone(list), func(g gap) bool { return g.prefix == prefix })
	return append(others, gap{prefix, end})
}
