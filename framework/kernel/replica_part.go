package kernel

import (
	"cmp"
	"context"
	"slices"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Part is what this station's copy of an object has, and one that is at an earlier commit of the
// same line has not.
type Part struct {
	State    []storage.StateChange // in the order of their stamps; a key may have changed several times
	Files    []storage.File        // all that there are, deleted ones too; none if Large
	Entries  []storage.Entry       // of the log
	To       lineage.Tip           // where the other copy is with it
	More     bool                  // there is more: it begins at To
	Diverged bool                  // the other copy has commits that this one, which is at To, has not; there is nothing else then

	Forgotten hlc.Time // the deletions up to it are not there: see Tip.Misses
}

// partOverhead is what a change and a log entry count of a Part beside their own bytes.
const partOverhead = 64

// Part gives what has changed since a copy was at a Tip, about so many bytes of it at most. A copy
// without anything begins with Tip{}. While it gets its parts the object may go on changing: what it
// has before the last one is no state that the object ever had. Calls wait for a moment, and not
// while the log is read.
func (d *Dispatcher) Part(ctx context.Context, name id.Object, since lineage.Tip, most int) (Part, error) {
	p := &partBuilder{store: d.Store, name: name, room: most, Part: Part{To: since}}
	p.To.Position, p.To.Sessions = 0, ""
	if since.Log == "" && since.Entry != (id.Entry{}) { // an entry that is not there was removed since it was old, with all before it
		var err error
		if p.To.Log, err = behindEntry(ctx, p.store, name, since.Entry); err != nil {
			return Part{}, err
		}
	}
	if err := p.readLog(ctx); err != nil || p.More {
		return p.Part, err
	}
	err := d.runInternal(ctx, name, func(ctx context.Context, o *object) (*pending, error) { return nil, p.finish(ctx, o) })
	if err != nil {
		return Part{}, err
	}
	p.sortState()
	return p.Part, nil
}

// partBuilder is a Part that is being made.
type partBuilder struct {
	Part
	store Store
	name  id.Object
	room  int // for so many bytes more
}

// behindEntry gives the cursor behind an entry of a log, empty if it is not there. It is near the end, so the search begins there.
func behindEntry(ctx context.Context, store Store, object id.Object, entry id.Entry) (cursor string, err error) {
	for q := (storage.LogsQuery{Object: object, Limit: 16, Places: true}); ; q.Limit = min(8*q.Limit, storage.MaxPage) {
		page, err := store.Logs(ctx, q)
		if err != nil {
			return "", err
		}
		for i := range page.Entries {
			if page.Entries[i].ID == entry {
				return page.Cursors[i], nil
			}
		}
		if q.Cursor = page.Next; page.Next == "" {
			return "", nil
		}
	}
}

// readLog adds the entries that follow, as far as there is room.
func (p *partBuilder) readLog(ctx context.Context) error {
	for q := (storage.LogsQuery{Object: p.name, Limit: storage.MaxPage, Oldest: true, Places: true, Cursor: p.To.Log}); ; {
		page, err := p.store.Logs(ctx, q)
		if err != nil {
			return err
		}
		for i, e := range page.Entries {
			if p.room <= 0 {
				p.More = true
				return nil
			}
			p.room -= len(e.Message) + len(e.Fields) + partOverhead
			p.Entries = append(p.Entries, e)
			p.To.Entry, p.To.Log = e.ID, page.Cursors[i]
		}
		if page.Next == "" {
			return nil
		}
		q.Cursor = page.Next
	}
}

// finish adds the rest of the log and the changed keys, and if that is all also the files and how far
// the copy is. No call changes anything meanwhile.
func (p *partBuilder) finish(ctx context.Context, o *object) error {
	if err := o.checkBoot(ctx); err != nil {
		return err
	}
	to, err := o.tip(ctx)
	if err != nil {
		return err
	}
	if err := p.readLog(ctx); err != nil || p.More {
		return err
	}
	size := 0
	p.Forgotten = o.live.info.Forgotten
	p.State, size = o.live.changedSince(p.To)
	if p.More = size > max(p.room, 0) && len(p.State) > 1; p.More {
		p.To.Began = cmp.Or(p.To.Began, to.Stamp)
		return nil
	}
	p.To = to
	p.Files, err = model.AllFiles(ctx, o.d.Store, o.id)
	return err
}

// checkBoot has the object read again if storage was started since: it may have forgotten commits that are still in memory, and a
// Part must not mix the two.
func (o *object) checkBoot(ctx context.Context) error {
	now, err := o.d.Store.Boot(ctx)
	if err != nil || now.Number == o.live.boot {
		return err
	}
	o.reload()
	return errs.New(errs.Unavailable, "", "The storage was started again, and the object %q is read anew.", o.id)
}

// changedSince gives the keys that have changed since, and their size.
func (l *live) changedSince(t lineage.Tip) (all []storage.StateChange, size int) {
	add := func(c storage.StateChange) {
		if c.Stamp.Time > t.Stamp || c.Stamp.Time == t.Stamp && t.Key != "" && c.Key > t.Key {
			all = append(all, c)
			size += len(c.Key) + len(c.Value) + partOverhead
		}
	}
	l.state.all.Scan(func(key string, i item) bool {
		add(storage.StateChange{Key: key, Value: i.value, Stamp: i.stamp})
		return true
	})
	for key, stamp := range l.state.tombstones {
		add(storage.StateChange{Key: key, Deleted: true, Stamp: stamp})
	}
	return all, size
}

// sortState brings the changes into their order, and leaves out those for which there is no room.
func (p *partBuilder) sortState() {
	slices.SortFunc(p.State, func(a, b storage.StateChange) int {
		return cmp.Or(cmp.Compare(a.Stamp.Time, b.Stamp.Time), cmp.Compare(a.Key, b.Key))
	})
	if !p.More {
		return
	}
	for i := range p.State {
		c := &p.State[i]
		if p.room <= 0 && i > 0 {
			p.State = p.State[:i]
			return
		}
		p.room -= len(c.Key) + len(c.Value) + partOverhead
		p.To.Stamp, p.To.Key = c.Stamp.Time, c.Key
	}
}
