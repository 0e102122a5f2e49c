package kernel

import (
	"container/list"
	"sync"

	"github.com/dbbasic/station/framework/model"
)

// What a warm object takes in memory beside what Limits.State counts; about as
// TestWeightIsTrue measures it.
const (
	warmOverhead      = 1 << 10
	itemOverhead      = 160 // of a key's place in the state
	tombstoneOverhead = 200 // of a deleted key's stamp
)

// warmCache knows what all warm objects take in memory, and makes those cold that have rested longest while
// all together take more than the budget. An object rests while no call runs or waits, and storage has
// acknowledged every commit.
type warmCache struct {
	budget int

	mu    sync.Mutex
	bytes int       // of all warm objects, as they were when they last rested
	all   list.List // of *object, by the time when they last rested
}

// weigh is about what the object takes in memory while it is warm. The caller
// holds o.mu, and no goroutine works for o.
func (o *object) weigh() int {
	n := 0
	if o.live != nil {
		n += warmOverhead + int(o.live.state.bytes) + itemOverhead*o.live.state.all.Len() + tombstoneOverhead*len(o.live.state.tombstones)
	}
	if o.vm.VM != nil {
		n += o.vm.Size()
	}
	for _, vm := range o.spares {
		n += vm.Size()
	}
	return n
}

// markIdle notes that an object rests now; the caller holds o.mu.
func (w *warmCache) markIdle(o *object) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch w.count(o); {
	case o.weight == 0:
	case o.idleEntry == nil:
		o.idleEntry = w.all.PushBack(o)
	default:
		w.all.MoveToBack(o.idleEntry)
	}
}

// count weighs an object; the caller holds o.mu and w.mu.
func (w *warmCache) count(o *object) {
	n := o.weigh()
	w.bytes += n - o.weight
	o.weight, o.large = n, o.vm.VM != nil && o.vm.Size() > model.SmallVM
}

// trim makes objects cold until the budget holds or none rests. The caller holds no lock.
func (w *warmCache) trim() {
	for o := w.oldest(false); o != nil; o = w.oldest(false) {
		w.cool(o)
	}
}

// cool makes an object cold that was taken out of the list, if it still rests; else it comes back when it does.
func (w *warmCache) cool(o *object) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.idle() {
		return false
	}
	w.drop(o)
	return true
}

// oldest takes out the object that has rested longest: one with a large VM, or any where the budget is exceeded.
func (w *warmCache) oldest(large bool) *object {
	w.mu.Lock()
	defer w.mu.Unlock()
	for at := w.all.Front(); at != nil && (large || w.bytes > w.budget); at = at.Next() {
		if o, _ := at.Value.(*object); o.large || !large {
			w.remove(o)
			return o
		}
	}
	return nil
}

// remove takes an object out of the list; the caller holds w.mu.
func (w *warmCache) remove(o *object) {
	if o.idleEntry != nil {
		w.all.Remove(o.idleEntry)
		o.idleEntry = nil
	}
}

// drop makes a resting object cold: the next task loads it again. The caller holds o.mu.
func (w *warmCache) drop(o *object) {
	o.dropVM()
	o.changed() // which closes the others
	o.live, o.latest, o.failed = nil, nil, nil
	w.mu.Lock()
	defer w.mu.Unlock()
	w.remove(o)
	w.count(o)
}

// Shed makes the object cold that has rested longest among those whose VMs hold of the budget of all
// VMs, and says whether there was one. A VM may call it in the middle of a call: it needs no lock that a call holds.
func (d *Dispatcher) Shed() bool {
	for o := d.warm.oldest(true); o != nil; o = d.warm.oldest(true) {
		if d.warm.cool(o) {
			return true
		}
	}
	return false
}

// idle reports whether the object can be made cold; the caller holds o.mu.
func (o *object) idle() bool { return !o.busy && o.inflight+o.waiting+o.running == 0 }
