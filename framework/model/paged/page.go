package paged

import (
	"sort"
	"strings"
	"sync/atomic"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/packed"
)

// Page is an immutable run of compressed rows, with a cache of their unpacked form. It is safe for concurrent use.
type Page struct {
	packed      *packed.Page
	cache       atomic.Pointer[[]storage.StateChange]
	used        atomic.Bool   // the cache was read since the last Map.Age
	cachedBytes *atomic.Int64 // the Map's total, which includes this page's cache
}

// Includes reports whether key is in the page's key range.
func (p *Page) Includes(key string) bool { return p.packed.First <= key && key <= p.packed.Last }

// Get returns one of the page's rows.
func (p *Page) Get(key string) (i Item, ok bool) {
	rows := p.use()
	at, found := search(rows, key)
	if !found {
		return Item{}, false
	}
	return itemOf(&rows[at]), true
}

// search returns the index of the first row that does not sort before key.
func search(rows []storage.StateChange, key string) (at int, found bool) {
	return sort.Find(len(rows), func(i int) int { return strings.Compare(key, rows[i].Key) })
}

// peek returns the rows, which the caller must not modify, without affecting the cache.
func (p *Page) peek() []storage.StateChange {
	if rows := p.cache.Load(); rows != nil {
		return *rows
	}
	return p.packed.Unpack()
}

// use is like peek, but caches the rows.
func (p *Page) use() []storage.StateChange {
	if !p.used.Load() { // a load is much cheaper than a store
		p.used.Store(true)
	}
	if rows := p.cache.Load(); rows != nil {
		return *rows
	}
	rows := p.packed.Unpack()
	if p.cache.CompareAndSwap(nil, &rows) {
		p.cachedBytes.Add(p.cacheSize())
	}
	return rows
}

func (p *Page) dropCache() {
	if p.cache.Swap(nil) != nil {
		p.cachedBytes.Add(-p.cacheSize())
	}
}

func (p *Page) cacheSize() int64 { return p.packed.Bytes + int64(cachedRowOverhead*p.packed.Len) }
