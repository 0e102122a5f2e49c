package recorder

import (
	"slices"
	"sync"
)

// ring holds the calls to all objects. When the ring exceeds its size limit, it evicts the oldest call across all objects.
type ring struct {
	limit int

	mu             sync.Mutex
	size           int   // total size of the calls in bytes
	oldest, newest *call // ends of the list across all objects
}

// list holds one object's calls within a ring. The ring's mutex protects the list.
type list struct {
	oldest, newest *call
	n              int
}

// call is a recorded call.
type call struct {
	EndedCall
	recording *recording // data for a replay; nil unless the call failed
	size      int        // memory use in bytes
	of        *list

	next          *call // the next newer call to the same object
	before, after *call // the older and newer neighbors across all objects
}

// add appends a call, evicting the oldest calls to free up space.
func (r *ring) add(to *list, c call) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var added *call // reuses the memory of an evicted call, if there is one
	for to.n == PerObject || r.size > 0 && r.size+c.size > r.limit {
		added = r.oldest
		if to.n == PerObject {
			added = r.stale(to)
		}
		r.drop(added)
	}
	if added == nil {
		added = &call{}
	}
	*added = c
	r.append(to, added)
}

// stale returns the call to evict from an object's list. Recently replayed calls move to the back instead, as in
// https://en.wikipedia.org/wiki/Page_replacement_algorithm#Second-chance. The caller holds r.mu.
func (r *ring) stale(l *list) *call {
	for range l.n {
		old := l.oldest
		if !old.recording.isProtected() {
			break
		}
		r.drop(old)
		r.append(l, old)
	}
	return l.oldest
}

// append adds a call as the newest. The caller holds r.mu.
func (r *ring) append(to *list, added *call) {
	added.of, added.next, added.before, added.after = to, nil, r.newest, nil
	if r.newest == nil {
		r.oldest = added
	} else {
		r.newest.after = added
	}
	if to.newest == nil {
		to.oldest = added
	} else {
		to.newest.next = added
	}
	r.newest, to.newest = added, added
	r.size += added.size
	to.n++
}

// drop removes a call, which must be the oldest in its object's list. The caller holds r.mu.
func (r *ring) drop(old *call) {
	if old.before == nil {
		r.oldest = old.after
	} else {
		old.before.after = old.after
	}
	if old.after == nil {
		r.newest = old.before
	} else {
		old.after.before = old.before
	}
	old.of.oldest = old.next
	if old.next == nil {
		old.of.newest = nil
	}
	r.size -= old.size
	old.of.n--
}

// forget drops all of an object's calls.
func (r *ring) forget(l *list) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for l.oldest != nil {
		r.drop(l.oldest)
	}
}

// all returns copies of an object's calls, newest first.
func (r *ring) all(l *list) []call {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make([]call, 0, l.n)
	for old := l.oldest; old != nil; old = old.next {
		all = append(all, *old)
	}
	slices.Reverse(all)
	return all
}
