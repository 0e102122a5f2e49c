package memtable

import (
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/dbbasic/station/framework/internal/sorted"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/hlc"
)

// historyIndex tracks the keys in the keyspace.History range, which package history reads and writes. History keys are stored with all
// other keys but count toward a separate size limit.
type historyIndex struct {
	byTime sorted.Tree[timedKey] // the keys that end in a time; nil until there is one
	keys   int
	bytes  int64
}

// update adjusts the index for a change to a history key. A nil value means that the key does not exist.
func (h *historyIndex) update(key string, before, after []byte) {
	h.count(key, before, -1)
	h.count(key, after, +1)
	at, timed := keyspace.HistoryTime(key)
	switch {
	case !timed:
	case before == nil && after != nil:
		h.tree().Load(timedKey{int64(at), key})
	case before != nil && after == nil:
		h.tree().Delete(timedKey{int64(at), key})
	}
}

func (h *historyIndex) count(key string, value []byte, sign int) {
	if value != nil {
		h.keys += sign
		h.bytes += int64(sign * KeyBytes(len(key), len(value)))
	}
}

func (h *historyIndex) tree() sorted.Tree[timedKey] {
	if h.byTime == nil {
		h.byTime = sorted.NewTree(timedKey.before)
	}
	return h.byTime
}

// indexHistory builds the index for a newly loaded state. Sorting the entries by time first is faster than inserting them in key order.
func (s *State) indexHistory() {
	var timed []timedKey
	for key, value := range s.Prefixed(keyspace.History) {
		s.history.count(key, value, +1)
		if at, ok := keyspace.HistoryTime(key); ok {
			timed = append(timed, timedKey{int64(at), key})
		}
	}
	slices.SortFunc(timed, func(a, b timedKey) int {
		if a.at != b.at {
			return cmp.Compare(a.at, b.at)
		}
		return cmp.Compare(a.key, b.key)
	})
	for _, k := range timed {
		s.history.tree().Load(k)
	}
}

// Len returns the number of keys, not counting the history.
func (s *State) Len() int { return s.Table.Len() - s.history.keys }

// Bytes returns the size that counts toward the state limit, which excludes the history and the exempt keys.
func (s *State) Bytes() int64 { return s.Table.Bytes() - s.history.bytes - s.exemptBytes }

// HistorySize returns the number of keys in the history and their total size, measured in the same way as in Bytes.
func (s *State) HistorySize() (keys int, bytes int64) { return s.history.keys, s.history.bytes }

// HistoryTombstones returns how many of the tombstones belong to history keys.
func (s *State) HistoryTombstones() int { return s.historyTombstones }

// OldestHistory returns the history key with the earliest time.
func (s *State) OldestHistory() (key string, at hlc.Time, ok bool) {
	if s.history.byTime == nil {
		return "", 0, false
	}
	first, ok := s.history.byTime.Min()
	return first.key, hlc.Time(first.at), ok
}

// NextHistory returns the history key with the earliest time at or after t, or "" if there is none.
func (s *State) NextHistory(t hlc.Time) (key string) {
	s.history.tree().Ascend(timedKey{at: int64(t)}, func(k timedKey) bool {
		key = k.key
		return false
	})
	return key
}

// SampleHistory returns n of the history keys that end in a time, possibly with repetitions. The choice is pseudorandom, because a fixed
// stride could pick the same key from every transaction.
func (s *State) SampleHistory(n int) (keys []string) {
	tree, random := s.history.tree(), rand.New(rand.NewPCG(1, 1))
	for tree.Len() > 0 && len(keys) < n {
		k, _ := tree.GetAt(random.IntN(tree.Len()))
		keys = append(keys, k.key)
	}
	return keys
}

// stamp is like recordStamp, but also counts the tombstones of history keys.
func (s *State) stamp(key string, stamp hlc.Stamp, deleted bool) {
	before := len(s.tombstones)
	s.recordStamp(key, stamp, deleted)
	if keyspace.IsHistory(key) {
		s.historyTombstones += len(s.tombstones) - before
	}
}

// Forget is like Table.Forget.
func (s *State) Forget(until hlc.Time) {
	s.Table.Forget(until)
	s.historyTombstones = 0
	for key := range s.tombstones {
		if keyspace.IsHistory(key) {
			s.historyTombstones++
		}
	}
}
