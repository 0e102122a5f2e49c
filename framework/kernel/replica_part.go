package kernel

import (
	"cmp"
	"context"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Part is one chunk of the changes that a lagging replica needs to catch up with the local replica.
type Part struct {
	State    []storage.StateChange // in stamp order; a key may have changed several times
	Files    []storage.File        // all files, including tombstones; set only in the last part
	Entries  []storage.Entry       // log entries
	To       lineage.Tip           // the receiver's tip after this part
	More     bool                  // another part follows, starting at To
	Diverged bool                  // the receiver has commits that the sender lacks; the only other field set is To, the sender's tip

	Forgotten hlc.Time         // tombstones up to this stamp were dropped, see lineage.Tip.Misses
	Loaded    lineage.Position // changes after this position come from memory, so damage in storage has not affected them
}

// partOverhead is the number of bytes that each change and log entry adds to the size of a Part.
const partOverhead = 64

// Part returns roughly limit bytes of the changes made after the given tip. An empty replica starts with the zero Tip.
// The object may keep changing between parts, so the receiver is inconsistent until it has received the last part.
// Calls wait only briefly, because most of the log is read outside the mailbox.
func (d *Dispatcher) Part(ctx context.Context, name id.Object, since lineage.Tip, limit int) (Part, error) {
	p := &partBuilder{store: d.Store, name: name, room: limit, Part: Part{To: since}}
	p.To.Position, p.To.Timelines = 0, ""
	if since.Log == "" && since.Entry != (id.Entry{}) { // if the entry is missing, it and all earlier entries have expired
		var err error
		p.To.Log, err = behindEntry(ctx, p.store, name, since.Entry)
		if err != nil {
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
	return p.Part, nil
}

// partBuilder builds a Part.
type partBuilder struct {
	Part
	store Store
	name  id.Object
	room  int // remaining capacity in bytes
}

// behindEntry returns the log cursor just past an entry, or "" if the entry is missing. The search runs backward,
// because the entry is usually recent.
func behindEntry(ctx context.Context, store Store, object id.Object, entry id.Entry) (cursor string, err error) {
	for q := (storage.LogsQuery{Object: object, Limit: 16, WithCursors: true}); ; q.Limit = min(8*q.Limit, storage.MaxPage) {
		page, err := store.Logs(ctx, q)
		if err != nil {
			return "", err
		}
		for i := range page.Entries {
			if page.Entries[i].ID == entry {
				return page.Cursors[i], nil
			}
		}
		q.Cursor = page.Next
		if page.Next == "" {
			return "", nil
		}
	}
}

// readLog adds as many of the remaining log entries as fit in the part.
func (p *partBuilder) readLog(ctx context.Context) error {
	for q := (storage.LogsQuery{Object: p.name, Limit: storage.MaxPage, Oldest: true, WithCursors: true, Cursor: p.To.Log}); ; {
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

// finish adds the rest of the log and the changed keys. If those fit in the part, finish also adds the files and the
// final tip. It runs in the mailbox, so the object cannot change concurrently.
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
	p.Forgotten, p.Loaded = o.live.info.Forgotten, o.live.loaded
	p.State, p.More = o.live.state.ChangedSince(p.To, p.room, func(c *storage.StateChange) int {
		return len(c.Key) + len(c.Value) + partOverhead
	})
	if p.More {
		last := &p.State[len(p.State)-1]
		p.To.Stamp, p.To.Key = last.Stamp.Time, last.Key
		p.To.Began = cmp.Or(p.To.Began, to.Stamp)
		return nil
	}
	p.To = to
	p.Files, err = model.AllFiles(ctx, o.d.Store, o.id)
	return err
}

// checkBoot checks whether storage has restarted since the object was loaded and, if so, reloads the object and returns
// an error. Storage may have lost commits that are still in memory, and a Part must not mix the two states.
func (o *object) checkBoot(ctx context.Context) error {
	now, err := o.d.Store.Boot(ctx)
	if err != nil || now.Number == o.live.boot {
		return err
	}
	o.reload()
	return errs.New(errs.Unavailable, "", "Storage was restarted, so the object %q has to be reloaded.", o.id)
}
