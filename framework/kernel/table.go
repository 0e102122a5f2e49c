package kernel

import (
	"github.com/tidwall/btree"

	"github.com/dbbasic/station/sdk/hlc"
)

// table is the keys, or the files, that an object has in memory.
type table[R row] struct {
	all        btree.Map[string, R]
	tombstones map[string]hlc.Stamp // the stamps of those that were deleted
	bytes      int64                // as the limits count them
	high       hlc.Time             // the highest stamp among all changes, deletions and forgotten ones too
}

// row is a key's value, or a file. While a call runs that has put it, it has no stamp.
type row interface {
	size(name string) int64
	changed() hlc.Stamp
}

func newTable[R row]() table[R] { return table[R]{tombstones: map[string]hlc.Stamp{}} }

// put gives the old row; zero where there is none.
func (t *table[R]) put(name string, r R) R {
	old, had := t.all.Set(name, r)
	t.bytes += r.size(name)
	if had {
		t.bytes -= old.size(name)
	}
	return old
}

// remove gives the old row; zero where there is none.
func (t *table[R]) remove(name string) R {
	old, had := t.all.Delete(name)
	if had {
		t.bytes -= old.size(name)
	}
	return old
}

// stamp is that of the last change that was committed; zero where there is none.
func (t *table[R]) stamp(name string) hlc.Stamp {
	if r, has := t.all.Get(name); has {
		return r.changed()
	}
	return t.tombstones[name]
}

// apply takes over a change that was committed, with its stamp.
func (t *table[R]) apply(name string, r R, deleted bool) {
	t.high = max(t.high, r.changed().Time)
	if deleted {
		t.remove(name)
		t.tombstones[name] = r.changed()
		return
	}
	t.put(name, r)
	delete(t.tombstones, name)
}

// forget drops the deletions up to a stamp. A map that was emptied would keep its memory.
func (t *table[R]) forget(until hlc.Time) {
	kept := map[string]hlc.Stamp{}
	for name, stamp := range t.tombstones {
		if stamp.Time > until {
			kept[name] = stamp
		}
	}
	t.tombstones = kept
}

// since gives the names of what has changed behind a stamp.
func (t *table[R]) since(at hlc.Time) (names []string) {
	t.all.Scan(func(name string, r R) bool {
		if r.changed().Time > at {
			names = append(names, name)
		}
		return true
	})
	for name, stamp := range t.tombstones {
		if stamp.Time > at {
			names = append(names, name)
		}
	}
	return names
}

// changes are the rows of a table that a call has changed, with what they were before.
type changes[R row] struct {
	list []before[R]
	in   map[string]bool // the names in list, once there are many
}

type before[R row] struct {
	name string
	old  R
	had  bool
}

// touch remembers what a row was before the call changed it. It reports whether this is the first change.
func (c *changes[R]) touch(t *table[R], name string) bool {
	if c.in == nil {
		for i := range c.list {
			if c.list[i].name == name {
				return false
			}
		}
	} else if c.in[name] {
		return false
	}
	old, had := t.all.Get(name)
	c.list = append(c.list, before[R]{name, old, had})
	if len(c.list) == 16 {
		c.in = map[string]bool{}
		for _, b := range c.list {
			c.in[b.name] = true
		}
	} else if c.in != nil {
		c.in[name] = true
	}
	return true
}

func (c *changes[R]) undo(t *table[R]) {
	for _, was := range c.list {
		if was.had {
			t.put(was.name, was.old)
		} else {
			t.remove(was.name)
		}
	}
	*c = changes[R]{}
}
