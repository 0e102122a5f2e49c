//go:build soak

package storagetest

import (
	"context"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// cursorFaults lists stores that break the cursors used for tailing a log.
var cursorFaults = []fault{
	{"no cursors", "RoundTrip", func(s storage.Storage) storage.Storage {
		return wrongCursors{s, func(_ storage.LogsQuery, p *storage.LogsPage) { p.Cursors = nil }}
	}},
	{"cursors point before their entries", "LogQueries", func(s storage.Storage) storage.Storage {
		return wrongCursors{s, func(_ storage.LogsQuery, p *storage.LogsPage) {
			for i := len(p.Cursors) - 1; i > 0; i-- {
				p.Cursors[i] = p.Cursors[i-1]
			}
		}}
	}},
	{"cursors point to the end of the page", "LogWhileAppending", func(s storage.Storage) storage.Storage {
		return wrongCursors{s, func(_ storage.LogsQuery, p *storage.LogsPage) {
			for i := range p.Cursors {
				p.Cursors[i] = p.Cursors[len(p.Cursors)-1]
			}
		}}
	}},
	{"cursors do not survive a restart", "LogWhileAppending", func(s storage.Storage) storage.Storage {
		return &forgetful{Storage: s, issued: map[string]bool{"": true}}
	}},
	{"cursors with a newline", "LogQueries", func(s storage.Storage) storage.Storage {
		return wrongCursors{s, func(_ storage.LogsQuery, p *storage.LogsPage) {
			for i := range p.Cursors {
				p.Cursors[i] += "\n"
			}
		}}
	}},
}

type wrongCursors struct {
	storage.Storage
	change func(storage.LogsQuery, *storage.LogsPage)
}

func (f wrongCursors) Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error) {
	if n := len(q.Cursor); n > 0 && q.Cursor[n-1] == '\n' {
		q.Cursor = q.Cursor[:n-1]
	}
	p, err := f.Storage.Logs(ctx, q)
	f.change(q, &p)
	return p, err
}

// forgetful accepts only the cursors that this instance issued.
type forgetful struct {
	storage.Storage
	issued map[string]bool
}

func (f *forgetful) Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error) {
	if !f.issued[q.Cursor] {
		return storage.LogsPage{}, errs.New(errs.Invalid, "bad_cursor", "The cursor is unknown.")
	}
	p, err := f.Storage.Logs(ctx, q)
	for _, c := range append([]string{p.Next}, p.Cursors...) {
		f.issued[c] = true
	}
	return p, err
}
