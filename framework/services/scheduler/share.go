package scheduler

import (
	"container/list"
	"sync"

	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/id"
)

const (
	maxFunctions = 512  // slots for job functions
	maxSends     = 400  // slots for short requests and emails; see deliveryShares for messages
	maxLong      = 8000 // slots for long requests
	// longSlotBytes is the memory that a slot for a long request stands for. A request with a large body takes several slots.
	longSlotBytes = 128 << 10
)

// share divides slots fairly, with the dynamic thresholds of Choudhury and Hahne (1998). A script, together with its instances, gets
// another slot only while it holds fewer than remain free. It can therefore take half of them, and always gets its first. The same rule
// divides a script's share among its tenants, except that a tenant waits even for its first slot while that share is used up.
// A share is safe for concurrent use.
type share struct {
	wake func(id.Object)

	mu      sync.Mutex
	slots   int
	used    int
	held    map[holder]int
	queues  map[id.Object]*list.List    // the objects that wait, by script
	waiting map[id.Object]*list.Element // their places in the queues
}

// holder identifies a script, or a tenant's instances of that script.
type holder struct{ script, tenant id.Object }

// holdersOf returns an object's script and tenant. An object that is not mounted is its own tenant.
func holdersOf(object id.Object) (script, tenant holder) {
	return holder{script: object.Script()}, holder{object.Script(), instance.TenantOrSelf(object)}
}

func newShare(slots int, wake func(id.Object)) *share {
	return &share{
		wake: wake, slots: slots,
		held: map[holder]int{}, queues: map[id.Object]*list.List{}, waiting: map[id.Object]*list.Element{},
	}
}

// room returns how many more slots a script can take. The caller holds s.mu.
func (s *share) room(script id.Object) int {
	return (max(s.slots-s.used, 1) - s.held[holder{script: script}] + 1) / 2
}

// admits reports whether an object may take a slot. The caller holds s.mu.
func (s *share) admits(object id.Object) bool {
	_, tenant := holdersOf(object)
	return s.held[tenant] < s.room(object.Script())
}

// add changes the number of slots that an object holds. The caller holds s.mu.
func (s *share) add(object id.Object, n int) {
	s.used += n
	script, tenant := holdersOf(object)
	for _, h := range []holder{script, tenant} {
		s.held[h] += n
		if s.held[h] == 0 {
			delete(s.held, h)
		}
	}
}

// acquire takes n slots, which the caller must release. If the object has to wait, acquire queues it and returns false.
func (s *share) acquire(object id.Object, n int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.admits(object) {
		s.add(object, n)
		return true
	}
	if s.queues[object.Script()] == nil {
		s.queues[object.Script()] = list.New()
	}
	if s.waiting[object] == nil {
		s.waiting[object] = s.queues[object.Script()].PushBack(object)
	}
	return false
}

// release frees n slots, and wakes the first object of each script that may now take one.
func (s *share) release(object id.Object, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.add(object, -n)
	for script, queue := range s.queues {
		for e := queue.Front(); e != nil && s.room(script) > 0; e = e.Next() {
			if next, _ := e.Value.(id.Object); s.admits(next) {
				s.dequeue(next)
				s.wake(next)
				break
			}
		}
	}
}

// forget removes an object that no longer waits.
func (s *share) forget(object id.Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting[object] != nil {
		s.dequeue(object)
	}
}

// dequeue removes a waiting object. The caller holds s.mu.
func (s *share) dequeue(object id.Object) {
	queue := s.queues[object.Script()]
	queue.Remove(s.waiting[object])
	delete(s.waiting, object)
	if queue.Len() == 0 {
		delete(s.queues, object.Script())
	}
}

// heldBy returns the number of slots that an object's script holds.
func (s *share) heldBy(object id.Object) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.held[holder{script: object.Script()}]
}

// Usage describes one kind of slots.
type Usage struct {
	Slots   int
	Used    int
	Waiting int // the number of objects that wait for a slot
}

func (s *share) usage() Usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Usage{s.slots, s.used, len(s.waiting)}
}

// Stats describes the work of a Scheduler.
type Stats struct {
	Slots       map[string]Usage // by kind
	Batches     uint64           // batches of streams that have committed
	Interrupted uint64           // long requests that lost their connection to a stop, a move or a restore
}

// Stats returns the current stats.
func (s *Scheduler) Stats() Stats {
	return Stats{
		Slots: map[string]Usage{
			"function":     s.functionSlots.usage(),
			"send":         s.sendSlots.usage(),
			"long_request": s.longSlots.usage(),
		},
		Batches:     s.counts.batches.Load(),
		Interrupted: s.counts.interrupted.Load(),
	}
}

// FitMemory limits the open long requests to about the given number of bytes. Call it before any other method.
func (s *Scheduler) FitMemory(bytes int64) {
	s.longSlots.slots = int(min(bytes/longSlotBytes, maxLong))
}
