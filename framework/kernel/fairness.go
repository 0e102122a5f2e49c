package kernel

import (
	"net/netip"
	"slices"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
)

// Visitors' addresses share a mailbox by round-robin scheduling with longest queue drop (Nagle, 1987; Suter and others, 1998).
// Tasks without a visitor are never moved back or evicted.

// place returns the queue index for a task that arrives. To avoid priority inversion, an urgent call goes ahead of its
// own visitor's other calls, and the holder of the write lock goes ahead of all calls. The caller holds o.mu.
func (o *object) place(t *task) int {
	if t.holdsLock {
		return o.behind(rankInternal)
	}
	if t.visitor.IsValid() && t.urgent() {
		for i, other := range o.queue {
			if other.visitor == t.visitor && other.rank == t.rank && !other.urgent() {
				return i
			}
		}
	}
	return o.behind(t.rank)
}

// urgent reports whether a queued task occupies a calling object's mailbox, or its object's turn for live queries.
func (t *task) urgent() bool {
	if t.resumes != nil {
		return t.resumes.urgent()
	}
	return t.call != nil && (len(t.call.Chain) > 0 || t.call.Rerun)
}

// Urgent implements model.Object.
func (tx *transaction) Urgent() bool {
	nested := len(tx.task.call.Chain) > 0
	mayNotDetach := tx.detached == nil && tx.o.vm.Size() > model.SmallVM // see tryDetach
	return nested || mayNotDetach || tx.wantsLock() || tx.staysInMailbox()
}

// lane is the key of a visitor's share. Urgent calls have a share of their own, so they do not wait behind the
// visitor's other calls. That share is limited too, because a visitor can make many calls urgent.
type lane struct {
	visitor netip.Addr
	urgent  bool
}

// stationShares divides a station's limit so that a tenant with its mounted instances gets half.
func (o *object) stationShares(from lane, perVisitor, limit int) (shares []fairqueue.Share) {
	if from.visitor.IsValid() {
		shares = append(shares, fairqueue.Share{Key: from, Limit: perVisitor})
	}
	tenant := instance.TenantOrSelf(o.id)
	return append(shares, fairqueue.Share{Key: tenant, Limit: limit / 2}, fairqueue.Share{Limit: limit})
}

// alternate returns the index of the task to run, given that of the first runnable one. Visitors' resumed calls alternate with the new
// calls of those who have none, and with urgent calls, or they could starve them. The caller holds o.mu.
func (o *object) alternate(first int) int {
	resumes := o.queue[first].rank == rankResumed && o.queue[first].visitor.IsValid()
	if resumes && o.justResumed {
		hasEarlier := map[netip.Addr]bool{}
		for i, t := range o.queue {
			mayPass := !hasEarlier[t.visitor] || t.urgent()
			if t.rank == rankNew && mayPass && !o.blocks(t) {
				o.justResumed = false
				return i
			}
			hasEarlier[t.visitor] = true
		}
	}
	o.justResumed = resumes
	return first
}

// rotate moves the other tasks of t's visitor to the end of their rank, because t is about to run. The caller holds o.mu.
func (o *object) rotate(t *task) {
	if !t.visitor.IsValid() {
		return
	}
	peers := o.queue[o.behind(t.rank+1):o.behind(t.rank)]
	own, others := make([]*task, 0, 64), peers[:0]
	for _, peer := range peers {
		if peer.visitor == t.visitor {
			own = append(own, peer)
		} else {
			others = append(others, peer)
		}
	}
	copy(peers[len(others):], own)
}

// makeRoom evicts the newest call of the visitor with the most calls that have not started. It returns false instead if that visitor
// would be left with fewer calls than t's. The caller holds o.mu.
func (o *object) makeRoom(t *task) bool {
	held := map[netip.Addr]int{}
	victim, most := 0, 0
	for i := o.behind(rankResumed); i < len(o.queue); i++ {
		visitor := o.queue[i].visitor
		held[visitor]++
		if visitor.IsValid() && held[visitor] >= most {
			victim, most = i, held[visitor]
		}
	}
	if most <= held[t.visitor]+1 {
		return false
	}
	o.queue[victim].err = o.tooMany(o.d.Limits.Waiting)
	close(o.queue[victim].ended)
	o.queue = slices.Delete(o.queue, victim, victim+1)
	return true
}

// countDetached adds n to the number of a visitor's detached calls. The caller holds o.mu.
func (o *object) countDetached(visitor netip.Addr, n int) {
	if !visitor.IsValid() {
		return
	}
	if o.detachedBy == nil {
		o.detachedBy = map[netip.Addr]int{}
	}
	o.detachedBy[visitor] += n
	if o.detachedBy[visitor] == 0 {
		delete(o.detachedBy, visitor)
	}
}
