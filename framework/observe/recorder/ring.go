package recorder

import (
	"slices"
	"sync"
)

// ring has calls of all objects. Beyond its limit it drops the oldest one, whichever object that is of.
type ring struct {
	limit int

	mu             sync.Mutex
	size           int   // bytes of all calls
	oldest, newest *call // of all objects
}

// list has the calls of one object in a ring, which guards it.
type list struct {
	oldest, newest *call
	n              int
}

// call is a call that is kept.
type call struct {
	EndedCall
	recording *recording // what a repetition needs; nil if the call has not failed
	size      int        // bytes that it takes
	of        *list

	next          *call // the next newer one of the object
	before, after *call // those that are older and newer, of all objects
}

// add puts a call behind all others, and drops the oldest ones if there is no room.
func (r *ring) add(to *list, c call) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var added *call // has the memory of one that is dropped, if any is
	for to.n == PerObject || r.size > 0 && r.size+c.size > r.limit {
		if added = r.oldest; to.n == PerObject {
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

// stale gives the call of an object that makes room for another one. Those at which somebody looks go behind the others, as in
// https://en.wikipedia.org/wiki/Page_replacement_algorithm#Second-chance. The caller holds r.mu.
func (r *ring) stale(l *list) *call {
	for range l.n {
		old := l.oldest
		if !old.recording.isLookedAt() {
			break
		}
		r.drop(old)
		r.append(l, old)
	}
	return l.oldest
}

// append puts a call behind all others. The caller holds r.mu.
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

// drop forgets a call, which is the oldest of its object. The caller holds r.mu.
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
	if old.of.oldest = old.next; old.next == nil {
		old.of.newest = nil
	}
	r.size -= old.size
	old.of.n--
}

// forget drops all calls of an object.
func (r *ring) forget(l *list) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for l.oldest != nil {
		r.drop(l.oldest)
	}
}

// all gives copies of the calls of an object, the newest first.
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
