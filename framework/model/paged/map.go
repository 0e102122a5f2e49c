// Package paged implements a sorted copy-on-write map that keeps unused rows in compressed pages.
//
// A key range belongs either to one page or to a B-tree, so a read never merges the two. A read caches the unpacked
// page, and a write moves the page's rows into the tree. Age and Pack reverse this once the rows are no longer used.
// Pages are immutable, so a copy of a Map takes constant time.
package paged

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/tidwall/btree"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/packed"
)

// Item is a key's value, and the stamp of the commit that wrote it.
type Item struct {
	Value []byte
	Stamp hlc.Stamp
}

func itemOf(c *storage.StateChange) Item { return Item{c.Value, c.Stamp} }

// Yield receives the rows of an iteration, which ends when Yield returns false. It must not change the Map unless it
// has called Copy first. The iteration then continues on the rows as they were.
type Yield = func(key string, i Item) bool

// Map is a sorted set of rows. The zero value is an empty Map. A Map is not safe for concurrent use, but a copy is
// independent of its original.
type Map struct {
	tree  btree.Map[string, Item]
	pages btree.Map[string, *Page] // by last key

	treeBytes       int64 // size of the keys and values in tree
	pageLen         int   // number of rows in pages
	pageBytes       int64 // size of the keys and values in pages
	compressedBytes int64
	cachedBytes     *atomic.Int64 // size of the unpacked pages; shared with copies, and nil until there is a page
}

// NewMap returns a Map with the rows of the given pages, whose key ranges must not overlap.
func NewMap(pages []*packed.Page) Map {
	var m Map
	for _, p := range pages {
		m.AddPage(p)
	}
	return m
}

// Len returns the number of rows.
func (m *Map) Len() int { return m.tree.Len() + m.pageLen }

// Bytes returns the total size of the keys and values.
func (m *Map) Bytes() int64 { return m.treeBytes + m.pageBytes }

// These constants approximate memory use in bytes beyond the keys and values. TestMemory compares them with the heap.
const (
	treeRowOverhead   = 150
	cachedRowOverhead = 130
	pageOverhead      = 400
)

// Memory returns the approximate memory use in bytes.
func (m *Map) Memory() int64 {
	total := m.treeBytes + int64(treeRowOverhead*m.tree.Len())
	total += m.compressedBytes + int64(pageOverhead*m.pages.Len())
	if m.cachedBytes != nil {
		total += m.cachedBytes.Load()
	}
	return total
}

// Copy returns a copy-on-write snapshot.
func (m *Map) Copy() Map {
	c := *m
	c.tree = *m.tree.Copy()
	c.pages = *m.pages.Copy()
	return c
}

// Get returns a row.
func (m *Map) Get(key string) (i Item, ok bool) {
	i, ok = m.tree.Get(key)
	if ok {
		return i, true
	}
	if p := m.PageOf(key); p != nil {
		return p.Get(key)
	}
	return Item{}, false
}

// Set stores a row, and returns the one that it replaces.
func (m *Map) Set(key string, i Item) (old Item, replaced bool) {
	m.moveToTree(key)
	return m.setInTree(key, i)
}

// Delete removes and returns a row.
func (m *Map) Delete(key string) (old Item, deleted bool) {
	m.moveToTree(key)
	return m.deleteInTree(key)
}

func (m *Map) setInTree(key string, i Item) (old Item, replaced bool) {
	old, replaced = m.tree.Set(key, i)
	m.treeBytes += int64(len(i.Value) - len(old.Value))
	if !replaced {
		m.treeBytes += int64(len(key))
	}
	return old, replaced
}

func (m *Map) deleteInTree(key string) (old Item, deleted bool) {
	old, deleted = m.tree.Delete(key)
	if deleted {
		m.treeBytes -= int64(len(key) + len(old.Value))
	}
	return old, deleted
}

// AddPage adds the rows of a page. The Map must have no row in the page's key range.
func (m *Map) AddPage(p *packed.Page) {
	if m.cachedBytes == nil {
		m.cachedBytes = new(atomic.Int64)
	}
	m.pages.Load(p.Last, &Page{packed: p, cachedBytes: m.cachedBytes})
	m.pageLen += p.Len
	m.pageBytes += p.Bytes
	m.compressedBytes += int64(len(p.Data()))
}

func (m *Map) removePage(p *Page) {
	p.dropCache()
	m.pages.Delete(p.packed.Last)
	m.pageLen -= p.packed.Len
	m.pageBytes -= p.packed.Bytes
	m.compressedBytes -= int64(len(p.packed.Data()))
}

// PageOf returns the page whose key range includes key, or nil.
func (m *Map) PageOf(key string) (page *Page) {
	if m.pageLen == 0 {
		return nil
	}
	m.pages.Ascend(key, func(_ string, p *Page) bool {
		if p.packed.First <= key {
			page = p
		}
		return false
	})
	return page
}

// moveToTree replaces the page whose key range includes key, if there is one, with rows in the tree.
func (m *Map) moveToTree(key string) {
	if p := m.PageOf(key); p != nil {
		m.replacePage(p, p.peek())
	}
}

func (m *Map) replacePage(p *Page, rows []storage.StateChange) {
	for _, c := range rows {
		m.setInTree(c.Key, Item{bytes.Clone(c.Value), c.Stamp}) // otherwise one row would keep the whole page in memory
	}
	m.removePage(p)
}

// walk visits the tree's rows and the pages in ascending order, starting at from, until a function returns false. The
// first page may also have keys before from.
func (m *Map) walk(from string, row Yield, page func(*Page) bool) {
	tree := m.tree // see Yield
	more := true
	m.pages.Ascend(from, func(_ string, p *Page) bool {
		tree.Ascend(from, func(key string, i Item) bool {
			if key >= p.packed.First {
				return false
			}
			more = row(key, i)
			return more
		})
		from = p.packed.Last
		more = more && page(p)
		return more
	})
	if more {
		tree.Ascend(from, row)
	}
}

// Ascend yields the rows in ascending order, starting at from.
func (m *Map) Ascend(from string, yield Yield) {
	m.walk(from, yield, func(p *Page) bool { return yieldFrom(p.use(), from, yield) })
}

// Scan is like Ascend, but does not cache the pages that it unpacks. Use it for a long iteration that is not repeated.
func (m *Map) Scan(from string, yield Yield) {
	m.walk(from, yield, func(p *Page) bool { return yieldFrom(p.peek(), from, yield) })
}

// ScanStamps is like Scan, but yields only the rows whose stamp's time is at least since. It does not unpack the pages
// that have no such row.
func (m *Map) ScanStamps(since hlc.Time, yield Yield) {
	row := func(key string, i Item) bool { return i.Stamp.Time < since || yield(key, i) }
	m.walk("", row, func(p *Page) bool { return p.packed.Highest < since || yieldFrom(p.peek(), "", row) })
}

// yieldFrom yields the rows that do not sort before from. It reports whether yield wants more.
func yieldFrom(rows []storage.StateChange, from string, yield Yield) bool {
	at, _ := search(rows, from)
	for ; at < len(rows); at++ {
		if !yield(rows[at].Key, itemOf(&rows[at])) {
			return false
		}
	}
	return true
}

// Descend yields the rows in descending order, starting at from.
func (m *Map) Descend(from string, yield Yield) {
	tree := m.tree // see Yield
	more := true
	last := from
	if p := m.PageOf(from); p != nil {
		last = p.packed.Last
	}
	m.pages.Descend(last, func(_ string, p *Page) bool {
		tree.Descend(from, func(key string, i Item) bool {
			if key <= p.packed.Last {
				return false
			}
			more = yield(key, i)
			return more
		})
		more = more && yieldDown(p.use(), from, yield)
		from = p.packed.First
		return more
	})
	if more {
		tree.Descend(from, yield)
	}
}

// yieldDown yields the rows that do not sort after from, last first. It reports whether yield wants more.
func yieldDown(rows []storage.StateChange, from string, yield Yield) bool {
	end, found := search(rows, from)
	if found {
		end++
	}
	for _, c := range slices.Backward(rows[:end]) {
		if !yield(c.Key, itemOf(&c)) {
			return false
		}
	}
	return true
}
