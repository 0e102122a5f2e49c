package storagetsv

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/tidwall/btree"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// directory is the in-memory index of a store's objects.
type directory struct {
	mu        sync.RWMutex          // taken before object.mu
	byID      map[id.Object]*object // includes the removed objects that have not been forgotten yet
	live      btree.Map[id.Object, *object]
	due       *btree.BTreeG[dueEntry]
	instances map[id.Object]int64 // by script
}

// dueEntry is an object's position in the order of due times.
type dueEntry struct {
	due uint64
	id  id.Object
}

func newDirectory() directory {
	less := func(a, b dueEntry) bool { return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.id, b.id)) < 0 }
	return directory{
		byID:      map[id.Object]*object{},
		due:       btree.NewBTreeGOptions(less, btree.Options{NoLocks: true}),
		instances: map[id.Object]int64{},
	}
}

// get returns an object, even if it is removed, or nil.
func (d *directory) get(o id.Object) *object {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.byID[o]
}

// setTip replaces an object's tip, adds the object if it is new, and updates the indexes. After startup, the caller holds d.mu and o.mu.
func (d *directory) setTip(o *object, to tip) {
	from := o.tip
	o.tip = to
	o.tip.Object = o.id // shares the string, and releases the commit's copy
	if !from.exists() {
		d.byID[o.id] = o
	}
	if to.exists() && !from.exists() {
		d.live.Set(o.id, o)
	} else if !to.exists() {
		d.live.Delete(o.id)
	}
	if from.Due != to.Due {
		d.due.Delete(dueEntry{from.Due, o.id})
		if to.Due != 0 {
			d.due.Set(dueEntry{to.Due, o.id})
		}
	}
	if n := to.count() - from.count(); n != 0 && o.id.IsInstance() {
		script := o.id.Script()
		d.instances[script] += n
		if d.instances[script] == 0 {
			delete(d.instances, script)
		}
	}
}

// forget drops a removed object.
func (d *directory) forget(o *object) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.byID, o.id)
}

// len returns the number of objects, including the removed ones.
func (d *directory) len() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.byID)
}

// liveLen returns the number of objects that are not removed.
func (d *directory) liveLen() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.live.Len()
}

// list returns the sorted IDs of the objects that are not removed.
func (d *directory) list() []id.Object {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.live.Keys()
}

// all returns the objects in no particular order, including the removed ones.
func (d *directory) all() []*object {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.AppendSeq(make([]*object, 0, len(d.byID)), maps.Values(d.byID))
}

// listing calls read while the store is open and the directory is read-locked.
func (s *Store) listing(limit int, read func(d *directory)) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	if err := storage.CheckLimit(limit); err != nil {
		return err
	}
	s.objects.mu.RLock()
	defer s.objects.mu.RUnlock()
	read(&s.objects)
	return nil
}

// Objects implements storage.Storage. It does no I/O.
func (s *Store) Objects(_ context.Context, q storage.ObjectsQuery) (list []storage.ObjectInfo, err error) {
	err = s.listing(q.Limit, func(d *directory) {
		d.live.Ascend(max(q.After, id.Object(q.Prefix)), func(name id.Object, o *object) bool {
			if !strings.HasPrefix(string(name), q.Prefix) {
				return false
			}
			if name != q.After {
				list = append(list, o.snapshot().ObjectInfo)
			}
			return len(list) < q.Limit
		})
	})
	return list, err
}

// Due implements storage.Storage. It does no I/O.
func (s *Store) Due(_ context.Context, q storage.DueQuery) (list []storage.ObjectInfo, err error) {
	after := dueEntry{q.AfterDue, q.After}
	err = s.listing(q.Limit, func(d *directory) {
		d.due.Ascend(after, func(e dueEntry) bool {
			if e.due > q.Until {
				return false
			}
			if e != after {
				list = append(list, d.byID[e.id].snapshot().ObjectInfo)
			}
			return len(list) < q.Limit
		})
	})
	return list, err
}

// Instances implements storage.Storage. It does no I/O.
func (s *Store) Instances(_ context.Context, script id.Object) (n int64, err error) {
	err = s.listing(1, func(d *directory) { n = d.instances[script] })
	return n, err
}
