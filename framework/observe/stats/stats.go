// Package stats counts the calls of each object by the minute, for the last hour. The calls of all objects together are
// always exact. If the objects need more memory than Limit, the oldest minutes lose theirs, and only the sum remains.
package stats

import (
	"hash/maphash"
	"sync"
	"time"
	"unsafe"

	"github.com/dbbasic/station/sdk/id"
)

const (
	// Minutes is how many are kept, the current one among them.
	Minutes = 60
	// Limit is how many bytes a Collector takes at most.
	Limit = 32 << 20

	// parts are locked one by one: while somebody reads 100,000 objects, most calls go on.
	parts = 32
	// rowSize is what the calls of an object in a minute take, placeSize what the object takes beside its id: a map may have twice
	// as many places as it needs.
	rowSize   = int(unsafe.Sizeof(row{}))
	placeSize = 2 * int(unsafe.Sizeof(id.Object(""))+unsafe.Sizeof(&row{})+1)
	// partSize is what the objects of a part may take.
	partSize = Limit/parts - int(unsafe.Sizeof(part{}))
)

// Collector counts calls. It is safe for concurrent use.
type Collector struct {
	seed  maphash.Seed
	parts [parts]part // each has some of the objects
}

// part has minutes by their numbers since 1970.
type part struct {
	mu      sync.Mutex
	now     int64
	total   [Minutes]row       // by their minute modulo Minutes
	objects map[id.Object]*row // the last minute in which each was called
	first   int64              // the oldest minute of an object
	full    int64              // from this minute on, objects have all of their calls
	bytes   int                // of objects

	failures map[id.Object]Failures // at most one entry for each object; not counted in bytes
}

// row counts calls in a minute.
type row struct {
	before    *row // an earlier minute of the same object
	minute    int64
	version   uint64 // of the object's script; a minute in which a new one began has several rows
	errors    uint32
	lastError uint32 // in seconds since 1970
	times     [buckets]uint32
}

// New returns empty stats.
func New() *Collector {
	f := &Collector{seed: maphash.MakeSeed()}
	for i := range f.parts {
		f.parts[i].failures = map[id.Object]Failures{}
	}
	return f
}

// Count counts a call of a version of an object that has ended.
func (f *Collector) Count(object id.Object, version uint64, failed bool, took time.Duration, ended time.Time) {
	bucket, second := bucketOf(took), ended.Unix()
	p := f.part(object)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.startMinute(second / 60)
	p.total[p.now%Minutes].count(bucket, failed, second)
	if r := p.row(object, version); r != nil {
		r.count(bucket, failed, second)
	}
	if failed {
		p.countFailure(object, version, ended)
	}
}

// Forget drops the calls of an object that is gone. Those of all objects together still have them.
func (f *Collector) Forget(object id.Object) {
	p := f.part(object)
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.failures, object)
	r := p.objects[object]
	if r == nil {
		return
	}
	delete(p.objects, object)
	for p.bytes -= placeSize + len(object); r != nil; r = r.before {
		p.bytes -= rowSize
	}
}

// part gives the part that has an object.
func (f *Collector) part(object id.Object) *part {
	return &f.parts[maphash.String(f.seed, string(object))%parts]
}

func (r *row) count(bucket int, failed bool, second int64) {
	r.times[bucket]++
	if failed {
		r.errors++
		r.lastError = uint32(second)
	}
}

// startMinute makes a minute the current one, unless it has just ended. If the clock was set back, all begins anew.
func (p *part) startMinute(minute int64) {
	if minute == p.now || minute == p.now-1 {
		return
	}
	if minute < p.now {
		p.total, p.objects, p.full = [Minutes]row{}, nil, 0
	}
	p.now = minute
	p.total[minute%Minutes] = row{minute: minute}
	p.dropBefore(minute - Minutes + 1)
}

// dropBefore drops the minutes of objects before one. It makes a new map, since that of many objects stays large.
func (p *part) dropBefore(first int64) {
	all := p.objects
	p.objects, p.first, p.bytes = map[id.Object]*row{}, p.now, 0
	for object, r := range all {
		if r.minute < first {
			continue
		}
		p.objects[object] = r
		p.bytes += placeSize + len(object)
		for ; r != nil; r = r.before {
			if r.before != nil && r.before.minute < first {
				r.before = nil
			}
			p.bytes += rowSize
			p.first = min(p.first, r.minute)
		}
	}
}

// row gives the calls of a version in the current minute, nil if there is no room for them.
func (p *part) row(object id.Object, version uint64) *row {
	for r := p.objects[object]; r != nil && r.minute == p.now; r = r.before {
		if r.version == version {
			return r
		}
	}
	for p.bytes+placeSize+len(object)+rowSize > partSize {
		p.full = p.first + 1
		if p.first == p.now {
			return nil
		}
		p.dropBefore(p.full)
	}
	before := p.objects[object]
	if before == nil {
		p.bytes += placeSize + len(object)
	}
	p.bytes += rowSize
	r := &row{before: before, minute: p.now, version: version}
	p.objects[object] = r
	return r
}
