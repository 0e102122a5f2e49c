// Package changefeed buffers recent changes to a station's objects while clients follow them. All clients share one
// list, and there is no per-client state. A client that falls behind is notified that it has missed changes.
package changefeed

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Change is a single change to an object.
type Change struct {
	Object id.Object
	Kind   Kind
	Name   string              // name of the key or file
	Key    storage.StateChange // Value is omitted if it exceeds maxValue
	File   storage.File
	Entry  *storage.Entry // must not be modified
}

// Kind identifies what has changed.
type Kind int

// The kinds of changes.
const (
	Object Kind = iota // the object was created or deleted, or its version or home changed
	Key                // a state key changed
	File
	Jobs
	Entry // an entry was added to the log
)

const (
	keep      = time.Minute // how long changes are buffered after the last Follow
	maxNumber = 1 << 14     // maximum number of buffered changes
	maxBytes  = 8 << 20     // maximum total size of the buffered changes
	maxValue  = 1 << 10     // size of the largest value that is buffered, in bytes
	overhead  = 300         // approximate size of a change in bytes, excluding its strings
)

// Feed buffers the recent changes of all objects and numbers them in increasing order. It keeps only the last change to
// each item. Publishing to a nil Feed does nothing. A Feed is safe for concurrent use.
type Feed struct {
	followed atomic.Bool

	mu         sync.Mutex
	lastFollow time.Time // time of the last Follow
	unused     *time.Timer
	list       []Change // an entry with an empty Object is a superseded change
	first      uint64   // the number of list[0]
	returned   uint64   // the highest number that Follow or Since has returned
	newest     map[changeKey]uint64
	bytes      int
	more       chan struct{} // closed at the next change; nil if no client is waiting
}

// changeKey identifies an item whose changes supersede each other.
type changeKey struct {
	object id.Object
	kind   Kind
	name   string
}

// Followed reports whether changes need to be published. The check costs one atomic load.
func (f *Feed) Followed() bool { return f != nil && f.followed.Load() }

// Follow enables buffering for the next minute and returns the number of the last change. Every later change gets a
// higher number.
func (f *Feed) Follow() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastFollow = time.Now()
	if !f.followed.Load() {
		f.unused = time.AfterFunc(keep, f.expire)
		f.forget()
		f.followed.Store(true)
	}
	f.returned = f.last()
	return f.returned
}

// expire stops buffering, unless Follow has been called recently.
func (f *Feed) expire() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if left := keep - time.Since(f.lastFollow); left > 0 {
		f.unused.Reset(left)
		return
	}
	f.followed.Store(false)
	f.forget()
}

// Forget discards all changes, so that followers learn that they have missed changes. Call Forget after a change that cannot
// be published.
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
	f.first = f.last() + 2 // skip one number, which stands for the lost changes
	f.list, f.newest, f.bytes = nil, map[changeKey]uint64{}, 0
}

func (f *Feed) last() uint64 { return f.first + uint64(len(f.list)) - 1 }

func (f *Feed) wake() {
	if f.more != nil {
		close(f.more)
		f.more = nil
	}
}

// Publish adds a change if the feed has followers.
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

// Touch publishes a change indicating that an object was created or removed, or has a new version or home.
func (f *Feed) Touch(object id.Object) { f.Publish(Change{Object: object, Kind: Object}) }

func (f *Feed) add(c *Change) {
	if len(c.Key.Value) > maxValue {
		c.Key.Value = nil
	}
	if c.Kind != Entry {
		t := changeKey{c.Object, c.Kind, c.Name}
		if before := f.newest[t]; before > f.returned { // no client has seen the previous change yet, so overwrite it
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

// drop clears a change's slot.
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

// Page is the result of Since.
type Page struct {
	Changes []Change
	Last    uint64          // the number of the last change
	Missed  bool            // changes after the requested number were lost; no other field is set
	More    <-chan struct{} // closed at the next change; nil if more changes are already available
}

// Since returns the changes after number, in order. It returns at most limit changes, and stops once their total size reaches bytes.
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
	f.returned = max(f.returned, p.Last)
	if p.Last == f.last() {
		if f.more == nil {
			f.more = make(chan struct{})
		}
		p.More = f.more
	}
	return p
}
