package memtable

import "github.com/dbbasic/station/sdk/hlc"

// stamps holds what the rows of a Table or State do not show about its committed changes.
type stamps struct {
	tombstones map[string]hlc.Stamp // stamps of the deleted rows
	highest    hlc.Time
}

// Highest returns the highest stamp of any committed change, including deletions whose tombstones have been dropped.
func (t *stamps) Highest() hlc.Time { return t.highest }

// Tombstones returns the stamps of the deleted rows. The caller must not modify the map.
func (t *stamps) Tombstones() map[string]hlc.Stamp { return t.tombstones }

func (t *stamps) recordStamp(name string, stamp hlc.Stamp, deleted bool) {
	t.highest = max(t.highest, stamp.Time)
	if !deleted {
		delete(t.tombstones, name)
		return
	}
	if t.tombstones == nil {
		t.tombstones = map[string]hlc.Stamp{}
	}
	t.tombstones[name] = stamp
}

// Forget drops the tombstones up to the given stamp. It rebuilds the map because Go maps do not shrink.
func (t *stamps) Forget(until hlc.Time) {
	kept := map[string]hlc.Stamp{}
	for name, stamp := range t.tombstones {
		if stamp.Time > until {
			kept[name] = stamp
		}
	}
	t.tombstones = kept
	t.highest = max(t.highest, until)
}

func (t *stamps) withoutTombstones() stamps { return stamps{highest: t.highest} }
