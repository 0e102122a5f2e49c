package kernel

import (
	"github.com/tidwall/btree"

	"github.com/dbbasic/station/sdk/hlc"
)

// table holds an object's keys or files in memory.
type table[R row] struct {
	all        btree.Map[string, R]
	tombstones map[string]hlc.Stamp // stamps of the deleted rows
	bytes      int64                // total size as counted toward the limits
	high       hlc.Time             // highest stamp of any change, including dropped tombstones
}

// row is either a key's value or a file. A row has no stamp until the call that wrote the row commits.
type row interface {
	size(name string) int64
	changed() hlc.Stamp
}

func newTable[R row]() table[R] { return table[R]{tombstones: map[string]hlc.Stamp{}} }

// put stores a row and returns the previous row, or the zero value if there was none.
func (t *table[R]) put(name string, r R) R {
	old, had := t.all.Set(name, r)
	t.bytes += r.size(name)
	if had {
		t.bytes -= old.size(name)
	}
	return old
}

// remove deletes and returns a row. It returns the zero value if the row does not exist.
func (t *table[R]) remove(name string) R {
	old, had := t.all.Delete(name)
	if had {
		t.bytes -= old.size(name)
	}
	return old
}

// stamp returns the stamp of a row's last committed change, or the zero value.
func (t *table[R]) stamp(name string) hlc.Stamp {
	if r, has := t.all.Get(name); has {
		return r.changed()
	}
	return t.tombstones[name]
}

// apply records a committed change with its stamp.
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

// forget drops the tombstones up to the given stamp. The map is rebuilt, because Go maps do not shrink.
func (t *table[R]) forget(until hlc.Time) {
	kept := map[string]hlc.Stamp{}
	for name, stamp := range t.tombstones {
		if stamp.Time > until {
			kept[name] = stamp
		}
	}
	t.tombstones = kept
}

// since returns the names of the rows that were changed or deleted after a stamp.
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

// changes is an undo log: the rows that a call has changed, with their previous values.
type changes[R row] struct {
	list []before[R]
	in   map[string]bool // index of the names in list; nil while list is short
}

type before[R row] struct {
	name string
	old  R
	had  bool
}

// touch saves a row's value before the call modifies the row, and reports whether this is the row's first change.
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
