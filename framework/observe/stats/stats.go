// Package stats counts the calls to each object per minute, for the last hour. The totals across all objects are always
// exact. If the per-object counts would exceed Limit, the counts for the oldest minutes are dropped.
package stats

import (
	"hash/maphash"
	"sync"
	"time"
	"unsafe"

	"github.com/dbbasic/station/sdk/id"
)

const (
	// Minutes is the number of minutes kept, including the current one.
	Minutes = 60
	// Limit is the memory limit of a Collector, in bytes.
	Limit = 32 << 20

	// parts is the number of shards. Each has its own lock, so that reading 100,000 objects does not block most calls.
	parts = 32
	// rowSize is the size of one object's counts for one minute. placeSize is the size of the object's map entry, excluding the
	// ID. placeSize is doubled because a map may be half empty.
	rowSize   = int(unsafe.Sizeof(row{}))
	placeSize = 2 * int(unsafe.Sizeof(id.Object(""))+unsafe.Sizeof(&row{})+1)
	// partSize is the memory limit for the objects in one shard.
	partSize = Limit/parts - int(unsafe.Sizeof(part{}))
)

// Collector counts calls. It is safe for concurrent use.
type Collector struct {
	seed  maphash.Seed
	parts [parts]part // objects are sharded by hash
}

// part is one shard of a Collector. Minutes are counted from the Unix epoch.
type part struct {
	mu      sync.Mutex
	now     int64
	total   [Minutes]row       // indexed by minute modulo Minutes
	objects map[id.Object]*row // the newest row of each object
	first   int64              // the oldest minute for which any object has a row
	full    int64              // per-object counts are complete from this minute on
	bytes   int                // memory used by objects

	failures map[id.Object]Failures // at most one entry for each object; not included in the bytes field
}

// row counts the calls in one minute.
type row struct {
	before    *row // the previous row of the same object
	minute    int64
	version   uint64 // script version; a minute has one row for each version that ran
	errors    uint32
	lastError uint32 // Unix time in seconds
	times     [buckets]uint32
}

// New returns an empty Collector.
func New() *Collector {
	f := &Collector{seed: maphash.MakeSeed()}
	for i := range f.parts {
		f.parts[i].failures = map[id.Object]Failures{}
	}
	return f
}

// Count records a finished call to the given version of an object.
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

// Forget drops the counts for an object that has been removed. The totals still include its calls.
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

// part returns an object's shard.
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

// startMinute advances to the given minute, unless it is the current or previous minute. If the clock was set back further,
// all counts are reset.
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

// dropBefore drops the per-object rows older than the given minute. It builds a new map, because maps do not shrink.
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

// row returns a version's row for the current minute, or nil if a new row would exceed the memory limit.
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
