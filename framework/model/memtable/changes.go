package memtable

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/storage"
)

// ChangedSince returns the earliest changes after tip t, sorted by stamp and key, and reports whether more changes follow. It adds changes
// to the result until their total size, as measured by the size function, reaches or exceeds room. If there are any changes, it returns at
// least one.
//
// ChangedSince scans all keys, but the number of changes that it buffers and sorts is only a small multiple of the number it returns.
func (s *State) ChangedSince(t lineage.Tip, room int, size func(*storage.StateChange) int) (changes []storage.StateChange, more bool) {
	compare := func(a, b storage.StateChange) int {
		return cmp.Or(cmp.Compare(a.Stamp.Time, b.Stamp.Time), cmp.Compare(a.Key, b.Key))
	}
	var last storage.StateChange // if more is set, no later change fits
	added := 0                   // size of the changes that were added since the last trim
	trim := func() {
		slices.SortFunc(changes, compare)
		added = 0
		for i, left := 1, room; i < len(changes); i++ {
			left -= size(&changes[i-1])
			if left <= 0 {
				changes, last, more = changes[:i], changes[i-1], true
			}
		}
	}
	add := func(c storage.StateChange) {
		isNew := c.Stamp.Time > t.Stamp || c.Stamp.Time == t.Stamp && t.Key != "" && c.Key > t.Key
		if !isNew || more && compare(c, last) > 0 {
			return
		}
		c.Value = bytes.Clone(c.Value) // otherwise it could keep a whole unpacked page in memory
		changes = append(changes, c)
		added += size(&changes[len(changes)-1])
		if added > 2*room {
			trim()
		}
	}
	for key, i := range s.WrittenSince(t.Stamp) {
		add(storage.StateChange{Key: key, Value: i.Value, Stamp: i.Stamp})
	}
	for key, stamp := range s.tombstones {
		add(storage.StateChange{Key: key, Deleted: true, Stamp: stamp})
	}
	trim()
	return changes, more
}
