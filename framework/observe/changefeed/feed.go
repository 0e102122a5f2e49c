// Package changefeed remembers for a short time what has changed in the objects of a station, while somebody follows that. It keeps
// one list for all who follow, and nothing for each of them: whoever is too slow learns that he has missed something.
package changefeed

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Change is one change of an object.
type Change struct {
	Object id.Object
	Kind   Kind
	Name   string              // of the key or file
	Key    storage.StateChange // with a Value if that is short
	File   storage.File
	Entry  *storage.Entry // not to be changed
}

// Kind says what has changed.
type Kind int

// The kinds.
const (
	Object Kind = iota // its version or its home, or it was made or deleted
	Key                // of its state
	File
	Jobs
	Entry // was added to its log
)

const (
	keep      = time.Minute // that changes are remembered after somebody has asked for them
	maxNumber = 1 << 14     // changes that are remembered
	maxBytes  = 8 << 20     // of them
	maxValue  = 1 << 10     // bytes of a key's value that are remembered
	overhead  = 300         // bytes that a change takes beside its texts, about
)

// Feed has the last changes of all objects. Each has a number, higher than those before it. Of several changes of the same thing
// only the last one is remembered. A nil Feed remembers nothing. Its methods are safe for concurrent use.
type Feed struct {
	followed atomic.Bool

	mu     sync.Mutex
	asked  time.Time // when somebody has asked for changes
	unused *time.Timer
	list   []Change // one without an Object was followed by another of the same thing
	first  uint64   // the number of list[0]
	given  uint64   // the highest number that Follow or Since has given
	newest map[changeKey]uint64
	bytes  int
	more   chan struct{} // closed at the next change; nil if nobody waits
}

// changeKey is what can change again and again.
type changeKey struct {
	object id.Object
	kind   Kind
	name   string
}

// Followed reports whether changes have to be told. It costs next to nothing.
func (f *Feed) Followed() bool { return f != nil && f.followed.Load() }

// Follow has changes remembered from now on, for a minute, and gives the number of the last one. Every later
// change gets a higher number.
func (f *Feed) Follow() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = time.Now()
	if !f.followed.Load() {
		f.unused = time.AfterFunc(keep, f.expire)
		f.forget()
		f.followed.Store(true)
	}
	f.given = f.last()
	return f.given
}

// expire ends what Follow has begun, unless somebody has asked since.
func (f *Feed) expire() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if left := keep - time.Since(f.asked); left > 0 {
		f.unused.Reset(left)
		return
	}
	f.followed.Store(false)
	f.forget()
}

// Forget is for changes that nobody can tell: whoever follows learns that he has missed something.
func (f *Feed) Forget() {
	if !f.Followed() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forget()
	f.wake()
}

func (f *Feed) forget() {
	f.first = f.last() + 2 // the number between is that of what is not known
	f.list, f.newest, f.bytes = nil, map[changeKey]uint64{}, 0
}

func (f *Feed) last() uint64 { return f.first + uint64(len(f.list)) - 1 }

func (f *Feed) wake() {
	if f.more != nil {
		close(f.more)
		f.more = nil
	}
}

// Publish adds a change, if somebody follows.
func (f *Feed) Publish(c Change) {
	if !f.Followed() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.add(&c)
	for len(f.list) > maxNumber || f.bytes > maxBytes {
		f.drop(f.first)
		f.list = f.list[1:]
		f.first++
	}
	f.wake()
}

// Touch tells that an object has another version or home, was made, or is gone.
func (f *Feed) Touch(object id.Object) { f.Publish(Change{Object: object, Kind: Object}) }

func (f *Feed) add(c *Change) {
	if len(c.Key.Value) > maxValue {
		c.Key.Value = nil
	}
	if c.Kind != Entry {
		t := changeKey{c.Object, c.Kind, c.Name}
		if before := f.newest[t]; before > f.given { // nobody has got that one yet
			old := &f.list[before-f.first]
			f.bytes += size(c) - size(old)
			*old = *c
			return
		} else if before > 0 {
			f.drop(before)
		}
		f.newest[t] = f.last() + 1
	}
	f.list = append(f.list, *c)
	f.bytes += size(c)
}

// drop empties the place of a change.
func (f *Feed) drop(number uint64) {
	c := &f.list[number-f.first]
	if c.Object == "" {
		return
	}
	f.bytes -= size(c)
	if c.Kind != Entry {
		delete(f.newest, changeKey{c.Object, c.Kind, c.Name})
	}
	*c = Change{}
}

func size(c *Change) int {
	n := overhead + len(c.Name) + len(c.Key.Value)
	if c.Entry != nil {
		n += len(c.Entry.Message) + len(c.Entry.Fields)
	}
	return n
}

// Page is what Since gives.
type Page struct {
	Changes []Change
	Last    uint64          // the number of the last one
	Missed  bool            // what came behind the number is not known any more; there is nothing else then
	More    <-chan struct{} // closed at the next change; nil if there is one already
}

// Since gives the changes behind a number, in their order, up to so many and about so many bytes.
func (f *Feed) Since(number uint64, limit, bytes int) (p Page) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if number+1 < f.first || number > f.last() {
		return Page{Missed: true}
	}
	for p.Last = number; p.Last < f.last() && len(p.Changes) < limit && bytes > 0; p.Last++ {
		if c := &f.list[p.Last+1-f.first]; c.Object != "" {
			p.Changes = append(p.Changes, *c)
			bytes -= size(c)
		}
	}
	f.given = max(f.given, p.Last)
	if p.Last == f.last() {
		if f.more == nil {
			f.more = make(chan struct{})
		}
		p.More = f.more
	}
	return p
}
