package luavalue

import (
	"maps"
	"slices"
	"unsafe"

	lua "github.com/yuin/gopher-lua"
)

// TableLayout mirrors the layout of lua.LTable. Package engine verifies the layout at startup.
type TableLayout struct {
	Metatable lua.LValue
	Array     []lua.LValue
	Dict      map[lua.LValue]lua.LValue
	Strdict   map[string]lua.LValue
	Keys      []lua.LValue // every key that ever had a value, except those in Array
	K2i       map[lua.LValue]int
}

// Internals returns the fields of t.
func Internals(t *lua.LTable) *TableLayout { return (*TableLayout)(unsafe.Pointer(t)) }

const (
	maxShapes   = 128 // per VM
	maxShapeLen = 32  // keys per shape, and bytes per key
)

// Shapes lets a VM's tables share Keys and K2i if they received the same keys in the same order. gopher-lua needs these two fields only for
// iteration, but they are more than half of the cost of a small table. The technique is known as maps or hidden classes (Chambers, Ungar
// and Lee, "An Efficient Implementation of SELF", 1989).
//
// gopher-lua does not know that the fields are shared. Call Unshare before it adds a key to a table that a script could have filled.
//
// The zero value is ready to use. A nil *Shapes shares nothing.
type Shapes struct {
	root    Shape
	parents []*Shape // the parent of each shape that was created since the last reset
	bytes   int
}

// Shape is a sequence of keys. A table has no field for its shape, so a Shape is stored after the end of its keys slice.
type Shape struct {
	lua.LValue // always nil; lets a Shape be stored in keys

	last  string
	keys  []lua.LValue
	index map[lua.LValue]int
	next  []*Shape // the shapes that have one more key
}

// Size returns the approximate size of the shape in bytes.
func (s *Shape) Size() int { return 160 + len(s.last) + 16*cap(s.keys) + max(256, 48*len(s.keys)) }

// Shape returns the table's shape, or nil if the table does not share its keys.
func (t *TableLayout) Shape() *Shape {
	n := len(t.Keys)
	if n == cap(t.Keys) {
		return nil
	}
	s, _ := t.Keys[:n+1][n].(*Shape)
	return s
}

// Unshare replaces the shared keys of a table with a copy, and returns the number of keys that it copied.
func (t *TableLayout) Unshare() int {
	if t.Shape() == nil {
		return 0
	}
	t.Keys, t.K2i = slices.Clone(t.Keys), maps.Clone(t.K2i)
	return len(t.Keys)
}

// Set is like t.RawSetString. The value must not be nil.
func (all *Shapes) Set(t *lua.LTable, key string, v lua.LValue) {
	in := Internals(t)
	if in.Strdict == nil {
		in.Strdict = map[string]lua.LValue{}
	}
	if from := all.of(in); from != nil {
		before := len(in.Strdict)
		in.Strdict[key] = v
		if len(in.Strdict) == before {
			return
		}
		if s := all.with(from, key); s != nil {
			in.Keys, in.K2i = s.keys, s.index
			return
		}
	}
	in.Unshare()
	t.RawSetString(key, v)
}

// of returns the shape that t's next key extends, or nil if t cannot share its keys.
func (all *Shapes) of(t *TableLayout) *Shape {
	switch {
	case all == nil:
		return nil
	case t.Keys == nil:
		return &all.root
	}
	return t.Shape()
}

// with returns the shape that results from setting a key, or nil if that shape would exceed a limit.
func (all *Shapes) with(s *Shape, key string) *Shape {
	for _, next := range s.next {
		if next.last == key {
			return next
		}
	}
	if _, deleted := s.index[lua.LString(key)]; deleted {
		return s
	}
	n := len(s.keys) + 1
	if len(all.parents) == maxShapes || max(n, len(key)) > maxShapeLen {
		return nil
	}
	next := &Shape{last: key, index: make(map[lua.LValue]int, n)}
	next.keys = slices.Concat(s.keys, []lua.LValue{lua.LString(key), next})[:n]
	for i, k := range next.keys {
		next.index[k] = i
	}
	s.next = append(s.next, next)
	all.parents = append(all.parents, s)
	all.bytes += next.Size()
	return next
}

// Size returns the approximate size in bytes of the shapes that are kept for future tables.
func (all *Shapes) Size() int {
	if all == nil {
		return 0
	}
	return all.bytes
}

// ResetIfFull forgets all shapes if there is no room for another, so that rare keys do not crowd out common ones forever. Existing tables
// keep their shapes.
func (all *Shapes) ResetIfFull() {
	if all == nil || len(all.parents) < maxShapes {
		return
	}
	for _, s := range all.parents {
		s.next = nil
	}
	*all = Shapes{}
}
