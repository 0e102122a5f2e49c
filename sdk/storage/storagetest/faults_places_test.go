//go:build soak

package storagetest

import (
	"context"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// placeFaults break the cursors of those who read what comes.
var placeFaults = []fault{
	{"no cursors", "RoundTrip", func(s storage.Storage) storage.Storage {
		return places{s, func(_ storage.LogsQuery, p *storage.LogsPage) { p.Cursors = nil }}
	}},
	{"cursors before their entries", "LogQueries", func(s storage.Storage) storage.Storage {
		return places{s, func(_ storage.LogsQuery, p *storage.LogsPage) {
			for i := len(p.Cursors) - 1; i > 0; i-- {
				p.Cursors[i] = p.Cursors[i-1]
			}
		}}
	}},
	{"cursors of the page's end", "LogWhileAppending", func(s storage.Storage) storage.Storage {
		return places{s, func(_ storage.LogsQuery, p *storage.LogsPage) {
			for i := range p.Cursors {
				p.Cursors[i] = p.Cursors[len(p.Cursors)-1]
			}
		}}
	}},
	{"cursors that end with the store", "LogWhileAppending", func(s storage.Storage) storage.Storage {
		return &forgetful{Storage: s, given: map[string]bool{"": true}}
	}},
	{"cursors with a newline", "LogQueries", func(s storage.Storage) storage.Storage {
		return places{s, func(_ storage.LogsQuery, p *storage.LogsPage) {
			for i := range p.Cursors {
				p.Cursors[i] += "\n"
			}
		}}
	}},
}

type places struct {
	storage.Storage
	change func(storage.LogsQuery, *storage.LogsPage)
}

func (f places) Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error) {
	if n := len(q.Cursor); n > 0 && q.Cursor[n-1] == '\n' {
		q.Cursor = q.Cursor[:n-1]
	}
	p, err := f.Storage.Logs(ctx, q)
	f.change(q, &p)
	return p, err
}

// forgetful knows the cursors alone that it gave itself.
type forgetful struct {
	storage.Storage
	given map[string]bool
}

func (f *forgetful) Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error) {
	if !f.given[q.Cursor] {
		return storage.LogsPage{}, errs.New(errs.Invalid, "bad_cursor", "Unknown.")
	}
	p, err := f.Storage.Logs(ctx, q)
	for _, c := range append([]string{p.Next}, p.Cursors...) {
		f.given[c] = true
	}
	return p, err
}
