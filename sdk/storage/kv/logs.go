package kv

import (
	"context"
	"encoding/binary"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// Logs implements storage.Storage. Each entry is keyed by its position in the log and stores the running maximum of the
// entry times, so binary search finds both ends of a time range. A cursor encodes the direction, the object's space and
// the position of the next entry to examine.
func (s *Store) Logs(_ context.Context, q storage.LogsQuery) (page storage.LogsPage, err error) {
	err = s.view(func(r Reader) error {
		if err := storage.CheckLogs(&q); err != nil {
			return err
		}
		rec, err := readRecord(r, q.Object)
		if err != nil {
			return err
		}
		if rec == nil {
			rec = &record{}
		}
		p := &pager{s: s, r: r, q: q, rec: rec, filter: storage.NewLogFilter(&q), began: time.Now()}
		page, err = p.run()
		return err
	})
	return page, err
}

// pager builds one page of a log.
type pager struct {
	s      *Store
	r      Reader
	q      storage.LogsQuery
	rec    *record
	filter *storage.LogFilter

	page  storage.LogsPage
	began time.Time
	bytes int
}

func (p *pager) run() (storage.LogsPage, error) {
	from, to, err := p.bounds()
	if err != nil || from >= to {
		return p.page, err
	}
	space := p.rec.space
	err = p.r.Range(numberKey(space, entryRow, from), numberKey(space, entryRow, to), !p.q.Oldest, func(k, v []byte) bool {
		at := binary.BigEndian.Uint64(k[rowPrefix:])
		if p.full() {
			p.page.Next = p.cursor(p.q.Oldest, at)
			return false
		}
		p.add(at, v)
		return true
	})
	return p.page, err
}

// bounds returns the range of positions to scan, based on the query's time range and cursor.
func (p *pager) bounds() (from, to uint64, err error) {
	from, to = p.rec.first, p.rec.entries
	at := to
	if p.q.Cursor != "" {
		_, digits, _ := strings.Cut(p.q.Cursor, ".")
		n, err := strconv.ParseUint(digits, 10, 64)
		if err != nil || n > to || n == to && !p.q.Oldest || p.cursor(p.q.Oldest, n) != p.q.Cursor {
			return 0, 0, errs.New(errs.Invalid, "bad_cursor", "%q is not a valid cursor for this log.", p.q.Cursor)
		}
		at = n
	}
	if !p.q.Since.IsZero() {
		if from, err = p.seek(p.q.Since); err != nil {
			return 0, 0, err
		}
	}
	if !p.q.Until.IsZero() {
		if to, err = p.seek(p.q.Until); err != nil {
			return 0, 0, err
		}
	}
	switch {
	case p.q.Cursor == "":
	case p.q.Oldest:
		from = max(from, at)
	default:
		to = min(to, at+1)
	}
	return from, to, nil
}

// seek returns the first position whose running maximum time is t or later.
func (p *pager) seek(t time.Time) (uint64, error) {
	at, low, high := t.UnixMicro(), p.rec.first, p.rec.entries
	for low < high {
		middle := low + (high-low)/2
		row, err := p.r.Get(numberKey(p.rec.space, entryRow, middle))
		if err != nil {
			return 0, err
		}
		newest, ok := newestAt(row)
		if !ok {
			return 0, corrupt(p.q.Object, "a log entry is missing")
		}
		if newest < at {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low, nil
}

// cursor returns the cursor that resumes at the given position and in the given direction.
func (p *pager) cursor(oldest bool, at uint64) string {
	direction := "n"
	if oldest {
		direction = "o"
	}
	return direction + strconv.FormatUint(p.rec.space, 10) + "." + strconv.FormatUint(at, 10)
}

// full reports whether the page must end. A page always examines at least one entry.
func (p *pager) full() bool {
	l := &p.s.limits
	return len(p.page.Entries) == p.q.Limit ||
		p.page.Scanned > 0 && (p.page.Scanned == l.rows || p.bytes >= l.bytes || p.page.Scanned%64 == 0 && time.Since(p.began) > l.time)
}

// add appends an entry to the page if it matches the query. A damaged entry is reported and skipped.
func (p *pager) add(at uint64, row []byte) {
	p.page.Scanned++
	e, ok := parseEntry(row)
	if !ok {
		p.s.o.Log.Error("skipping corrupt log entry", "object", p.q.Object, "position", at)
		return
	}
	if p.filter.Match(&e) {
		p.page.Entries = append(p.page.Entries, e)
		p.bytes += len(row)
		if p.q.WithCursors {
			p.page.Cursors = append(p.page.Cursors, p.cursor(true, at+1))
		}
	}
}
