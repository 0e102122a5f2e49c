package logs

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// cursor is a position in the merged log.
type cursor struct {
	micro    uint64 // Unix time in microseconds
	returned uint64 // number of entries with that time that were already returned
}

func (p cursor) String() string { return fmt.Sprintf("%d.%d", p.micro, p.returned) }

func parseCursor(s string) (p cursor, err error) {
	if _, err := fmt.Sscanf(s, "%d.%d", &p.micro, &p.returned); err != nil || p.String() != s || p.micro > 1<<61 {
		return p, errs.New(errs.Invalid, "bad_cursor", "%q is not a valid cursor for the combined log.", s)
	}
	return p, nil
}

func micro(t time.Time) uint64 { return uint64(max(t.UnixMicro(), 0)) }

// all reads one page of the merged log for all objects and modules, in time order. Entries written between two reads may be
// missing from later pages.
//
// If the clock was set back, newest-first pages may omit entries from the repeated period. Oldest-first pages are
// not affected.
func (r *Reader) all(ctx context.Context, q storage.LogsQuery) (Page, error) {
	if err := storage.CheckLogs(&q); err != nil {
		return Page{}, err
	}
	logs := storage.LogsQuery{Since: q.Since, Until: q.Until, Oldest: q.Oldest, Limit: 1}
	var from cursor
	if q.Cursor != "" {
		var err error
		if from, err = parseCursor(q.Cursor); err != nil {
			return Page{}, err
		}
		if q.Oldest {
			logs.Since = time.UnixMicro(int64(from.micro))
		} else {
			logs.Until = time.UnixMicro(int64(from.micro) + 1)
		}
	}
	leave, err := r.acquire(ctx)
	if err != nil {
		return Page{}, err
	}
	defer leave()
	m := &merge{store: r.store, limit: q.Limit}
	if !q.Oldest {
		m.orderMask = math.MaxUint64
	}
	objects := slices.DeleteFunc(r.objects.Logged(), func(object id.Object) bool { return !r.scope.Contains(object) })
	if err := m.open(ctx, objects, logs); err != nil {
		return Page{}, err
	}
	return m.page(ctx, &q, from)
}
