// Package logs reads the logs of a station's objects: the log of one object, or all logs as one (all.go). It keeps no log of
// its own: what it gives is read from storage.
package logs

import (
	"context"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Store is where logs are read.
type Store interface {
	Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error)
}

// Objects says which objects there are.
type Objects interface {
	Logged() []id.Object           // all that have a log: objects in service, and modules
	HasLog(object id.Object) error // errs.NotFound, or errs.Invalid for what is no id
}

// Reader reads the logs of a station. Its methods may run at the same time.
type Reader struct {
	store   Store
	objects Objects
	reads   chan struct{} // held while logs are read
}

// maxReads is how many pages are read at once: each may hold some MiB.
const maxReads = 16

// New gives a Reader.
func New(store Store, objects Objects) *Reader {
	return &Reader{store: store, objects: objects, reads: make(chan struct{}, maxReads)}
}

// Read reads a page of an object's log, or of the logs of all objects and modules where the query names none.
func (r *Reader) Read(ctx context.Context, q storage.LogsQuery) (Page, error) {
	if q.Object == "" {
		return r.all(ctx, q)
	}
	if err := r.objects.HasLog(q.Object); err != nil {
		return Page{}, err
	}
	p, err := r.store.Logs(ctx, q)
	return Page{Entries: entries(p.Entries), Next: p.Next, Scanned: p.Scanned}, err
}

// entries gives those of one log, which need not name its object.
func entries(list []storage.Entry) []Entry {
	all := make([]Entry, len(list))
	for i, e := range list {
		all[i].Entry = e
	}
	return all
}

// acquire waits until a page may be read; leave lets the next one begin.
func (r *Reader) acquire(ctx context.Context) (leave func(), err error) {
	select {
	case r.reads <- struct{}{}:
		return func() { <-r.reads }, nil
	case <-ctx.Done():
		return nil, errs.Wrap(errs.Timeout, "logs", context.Cause(ctx), "Too many logs are being read; try again.")
	}
}
