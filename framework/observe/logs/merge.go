package logs

import (
	"cmp"
	"context"
	"time"

	"github.com/tidwall/btree"
	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// merge reads several logs as one, in the order of time. Entries of one log keep their order: one that comes later with an earlier
// time counts as of the time of the entry before it.
type merge struct {
	store     Store
	orderMask uint64                 // 0 for the oldest entry first; all bits for the newest, as the highest time is the lowest rank then
	limit     int                    // entries that are read of a log at once
	logs      *btree.BTreeG[*oneLog] // that are not at their end, by the ranks of their next entries
}

// oneLog is a log that is being read.
type oneLog struct {
	q       storage.LogsQuery // for entries
	entries []storage.Entry   // read and not given yet; they are read if there are none
	after   string            // cursor of what follows them
	next    uint64            // rank of the next entry: its time in microseconds, turned round by merge.orderMask
}

const (
	readers  = 32      // logs that are read at the same time
	smallest = 4 << 10 // bytes of an entry that is kept until it is its turn, however many logs there are
)

// open begins with the first entries that a query finds in the logs of objects.
func (m *merge) open(ctx context.Context, objects []id.Object, q storage.LogsQuery) error {
	m.logs = btree.NewBTreeG(func(a, b *oneLog) bool {
		return cmp.Or(cmp.Compare(a.next, b.next), cmp.Compare(a.q.Object, b.q.Object)) < 0
	})
	all, reading := errgroup.WithContext(ctx)
	all.SetLimit(readers)
	for _, object := range objects {
		all.Go(func() error {
			l := &oneLog{q: q}
			l.q.Object = object
			err := m.read(reading, l)
			if len(l.entries) > 0 && sizeOf(&l.entries[0]) > smallest {
				l.entries = nil // it is read again
			}
			return err
		})
	}
	err := all.Wait()
	if ctx.Err() != nil {
		return errs.Wrap(errs.Timeout, "logs", err, "The logs of all objects were not read in time; try again.")
	}
	return err
}

// read reads the next entries of a log, of which all others were given.
func (m *merge) read(ctx context.Context, l *oneLog) error {
	for {
		page, err := m.store.Logs(ctx, l.q)
		if errs.Is(err, errs.Invalid) && l.q.Cursor != "" { // the object was deleted meanwhile, or its log edited
			return nil
		}
		if err != nil {
			return err
		}
		l.entries, l.after = page.Entries, page.Next
		if len(l.entries) > 0 {
			m.put(l)
			return nil
		}
		if l.after == "" {
			return nil
		}
		l.q.Cursor = l.after
	}
}

// put puts a log where its next entry belongs.
func (m *merge) put(l *oneLog) {
	l.next = max(l.next, micro(l.entries[0].Time)^m.orderMask)
	m.logs.Set(l)
}

// next gives the next entry; ok is false if it had to be read first.
func (m *merge) next(ctx context.Context) (e Entry, ok bool, err error) {
	l, _ := m.logs.PopMin()
	if ok = len(l.entries) > 0; ok {
		e = Entry{Object: l.q.Object, Entry: l.entries[0]}
		if l.entries = l.entries[1:]; len(l.entries) > 0 {
			m.put(l)
		}
		if len(l.entries) > 0 || l.after == "" {
			return e, true, nil
		}
		l.q.Cursor = l.after
	}
	l.q.Limit = min(2*l.q.Limit, m.limit) // so what is read and not given is no more than what was given
	return e, ok, m.read(ctx, l)
}

// A page ends after so much work, also if nothing was found.
const (
	maxScanned = 100_000 // entries
	maxBytes   = 4 << 20 // of entries that were found
	maxTime    = time.Second
)

// page gives entries behind a place that pass the filter of q. Next is empty if no others follow.
func (m *merge) page(ctx context.Context, q *storage.LogsQuery, from cursor) (page Page, err error) {
	filter, began, size := storage.NewLogFilter(q), time.Now(), 0
	at := cursor{micro: from.micro}
	for {
		l, some := m.logs.Min()
		if !some {
			page.Next = ""
			return page, nil
		}
		if page.Scanned > 0 && (len(page.Entries) >= q.Limit || page.Scanned >= maxScanned || size >= maxBytes || page.Scanned%256 == 0 && time.Since(began) > maxTime) {
			return page, nil
		}
		when := l.next ^ m.orderMask
		e, ok, err := m.next(ctx)
		if err != nil {
			return Page{}, err
		}
		if !ok {
			continue
		}
		if when != at.micro {
			at = cursor{micro: when}
		}
		if at.given++; at.micro == from.micro && at.given <= from.given {
			continue
		}
		page.Scanned++
		page.Next = at.String()
		if filter.Takes(&e.Entry) {
			page.Entries = append(page.Entries, e)
			size += sizeOf(&e.Entry)
		}
	}
}

func sizeOf(e *storage.Entry) int { return len(e.Message) + len(e.Fields) + 100 }
