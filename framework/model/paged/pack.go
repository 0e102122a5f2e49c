package paged

import (
	"math"
	"slices"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/packed"
)

// stepPages is the amount of data that one call of Pack or Drop handles, in pages. That takes a few milliseconds.
const stepPages = 64

// Age drops the unpacked form of each page that has not been read since the last call (the CLOCK algorithm). It reports
// whether any page is still unpacked.
func (m *Map) Age() (inUse bool) {
	var cached int64
	m.pages.Scan(func(_ string, p *Page) bool {
		if p.used.Swap(false) {
			cached += p.cacheSize()
		} else {
			p.dropCache()
		}
		return true
	})
	if m.cachedBytes != nil {
		m.cachedBytes.Store(cached) // forgets the pages that only old copies have
	}
	return cached > 0
}

// Packer moves rows from a Map's tree into pages.
type Packer struct {
	PageSize int              // in bytes, before compression
	Settled  hlc.Time         // rows that were written later stay in the tree, together with their neighbors
	Packed   func(key string) // if not nil, called for each row that has moved

	builder packed.Builder
}

// Pack does one step of work, starting at the key from. It returns the key at which to continue, or "" at the end. All
// rows must have their final stamps.
func (p *Packer) Pack(m *Map, from string) (next string) {
	var runs [][]storage.StateChange // of consecutive rows without a page between them
	startsRun := true
	room := stepPages * p.PageSize
	row := func(key string, i Item) bool {
		if room <= 0 {
			next = key
			return false
		}
		if startsRun {
			runs = append(runs, nil)
			startsRun = false
		}
		run := &runs[len(runs)-1]
		*run = append(*run, storage.StateChange{Key: key, Value: i.Value, Stamp: i.Stamp})
		room -= len(key) + len(i.Value)
		return true
	}
	m.walk(from, row, func(*Page) bool {
		startsRun = true
		return true
	})
	for _, run := range runs {
		for len(run) > 0 {
			n, size := p.pageEnd(run)
			p.packPage(m, run[:n], size)
			run = run[n:]
		}
	}
	return next
}

// minPage is the size below which rows stay in the tree. Otherwise, rare inserts would get a page each.
func (p *Packer) minPage() int { return p.PageSize / 4 }

// pageEnd returns the number and the size of the rows in a run's first page. That page includes a short remainder.
func (p *Packer) pageEnd(run []storage.StateChange) (n, size int) {
	total := 0
	for i := range run {
		total += len(run[i].Key) + len(run[i].Value)
		if i == 0 || total <= p.PageSize {
			n = i + 1
			size = total
		}
		if total >= size+p.minPage() && total > p.PageSize {
			return n, size
		}
	}
	return len(run), total
}

func (p *Packer) packPage(m *Map, rows []storage.StateChange, size int) {
	isRecent := func(c storage.StateChange) bool { return c.Stamp.Time > p.Settled }
	if size < p.minPage() || slices.ContainsFunc(rows, isRecent) {
		return
	}
	p.builder.PageSize = math.MaxInt
	for _, c := range rows {
		p.builder.Add(c.Key, c.Value, c.Stamp)
		m.deleteInTree(c.Key)
		if p.Packed != nil {
			p.Packed(c.Key)
		}
	}
	p.builder.EndPage()
	m.AddPage(p.builder.Take()[0])
}

// Drop deletes rows whose stamp's time is at most until. Like Packer.Pack, it does one step of work, starting at the
// key from, and returns the key at which to continue or "".
func (m *Map) Drop(from string, until hlc.Time) (next string) {
	var keys []string
	var pages []*Page
	room := int64(stepPages * packed.PageSize)
	row := func(key string, i Item) bool {
		if room <= 0 {
			next = key
			return false
		}
		if i.Stamp.Time <= until {
			keys = append(keys, key)
		}
		room -= int64(len(key) + len(i.Value))
		return true
	}
	m.walk(from, row, func(p *Page) bool {
		if p.packed.Lowest > until {
			return true
		}
		if room <= 0 {
			next = p.packed.First
			return false
		}
		pages = append(pages, p)
		if p.packed.Highest > until { // it has to be unpacked
			room -= p.packed.Bytes
		}
		return true
	})
	for _, key := range keys {
		m.deleteInTree(key)
	}
	isOld := func(c storage.StateChange) bool { return c.Stamp.Time <= until }
	for _, p := range pages {
		var kept []storage.StateChange
		if p.packed.Highest > until {
			kept = slices.DeleteFunc(p.packed.Unpack(), isOld)
		}
		m.replacePage(p, kept)
	}
	return next
}
