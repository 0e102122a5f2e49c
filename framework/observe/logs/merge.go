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

// merge performs a k-way merge of logs by time. The entries of each log keep their order: an entry whose timestamp is not in
// chronological order is ranked with the entry before it.
type merge struct {
	store     Store
	orderMask uint64                 // XORed with a time to get its rank: 0 for oldest first, all ones for newest first
	limit     int                    // maximum number of entries read from a log at once
	logs      *btree.BTreeG[*oneLog] // unfinished logs, ordered by the rank of their next entry
}

// oneLog is the read position in one log.
type oneLog struct {
	q       storage.LogsQuery // the query that returned entries
	entries []storage.Entry   // read but not yet returned; if empty, the query is run again
	after   string            // storage cursor that points past the buffered entries
	next    uint64            // rank of the next entry: its time in microseconds XOR merge.orderMask
}

const (
	readers  = 32      // number of logs that are read concurrently
	smallest = 4 << 10 // size in bytes up to which a log's first entry stays in memory, regardless of the number of logs
)

// open reads the first entries that match q from each object's log.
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
				l.entries = nil // read the entries again when they are needed
			}
			return err
		})
	}
	err := all.Wait()
	if ctx.Err() != nil {
		return errs.Wrap(errs.Timeout, "logs", err, "Reading the logs of all objects took too long. Try again.")
	}
	return err
}

// read fetches the next entries of a log whose buffer is empty.
func (m *merge) read(ctx context.Context, l *oneLog) error {
	for {
		page, err := m.store.Logs(ctx, l.q)
		if errs.Is(err, errs.Invalid) && l.q.Cursor != "" { // the object was deleted or its log was edited in the meantime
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

// put inserts a log at the rank of its next entry.
func (m *merge) put(l *oneLog) {
	l.next = max(l.next, micro(l.entries[0].Time)^m.orderMask)
	m.logs.Set(l)
}

// next returns the next entry. ok is false if the call only refilled a buffer; the caller then tries again.
func (m *merge) next(ctx context.Context) (e Entry, ok bool, err error) {
	l, _ := m.logs.PopMin()
	ok = len(l.entries) > 0
	if ok {
		e = Entry{Object: l.q.Object, Entry: l.entries[0]}
		l.entries = l.entries[1:]
		if len(l.entries) > 0 {
			m.put(l)
		}
		if len(l.entries) > 0 || l.after == "" {
			return e, true, nil
		}
		l.q.Cursor = l.after
	}
	l.q.Limit = min(2*l.q.Limit, m.limit) // doubling keeps the read-ahead within the amount already returned
	return e, ok, m.read(ctx, l)
}

// Limits on the work for one page. When a limit is reached, the page ends even if no entry has matched.
const (
	maxScanned = 100_000 // entries scanned
	maxBytes   = 4 << 20 // total size of the matching entries
	maxTime    = time.Second
)

// page returns the entries that follow the cursor and match q's filter. Next is empty on the last page.
func (m *merge) page(ctx context.Context, q *storage.LogsQuery, from cursor) (page Page, err error) {
	filter, began, size := storage.NewLogFilter(q), time.Now(), 0
	at := cursor{micro: from.micro}
	for {
		l, some := m.logs.Min()
		if !some {
			page.Next = ""
			return page, nil
		}
		if page.Scanned > 0 && (len(page.Entries) >= q.Limit || page.Scanned >= maxScanned || size >= maxBytes ||
			page.Scanned%256 == 0 && time.Since(began) > maxTime) {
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
		at.returned++
		if at.micro == from.micro && at.returned <= from.returned {
			continue
		}
		page.Scanned++
		page.Next = at.String()
		if filter.Match(&e.Entry) {
			page.Entries = append(page.Entries, e)
			size += sizeOf(&e.Entry)
		}
	}
}

func sizeOf(e *storage.Entry) int { return len(e.Message) + len(e.Fields) + 100 }
