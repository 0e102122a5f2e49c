// Package logs reads object logs from storage, either for one object or merged across all objects. It stores nothing
// itself.
package logs

import (
	"context"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Store is the part of storage that a Reader uses.
type Store interface {
	Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error)
}

// Objects lists the objects that have logs.
type Objects interface {
	Logged() []id.Object           // returns the objects in service and the modules, in a new slice
	HasLog(object id.Object) error // returns errs.NotFound for an unknown object, errs.Invalid for a malformed ID
}

// Reader reads a station's logs. It is safe for concurrent use.
type Reader struct {
	store   Store
	objects Objects
	scope   token.Scope
	reads   chan struct{} // semaphore for merged reads
}

// maxReads limits concurrent merged reads, each of which may hold several MiB.
const maxReads = 16

// New returns a Reader that reads from store.
func New(store Store, objects Objects) *Reader {
	return &Reader{store: store, objects: objects, reads: make(chan struct{}, maxReads)}
}

// Within returns a Reader whose merged log contains only the objects in scope.
func (r *Reader) Within(scope token.Scope) *Reader {
	limited := *r
	limited.scope = scope
	return &limited
}

// Read returns a page of an object's log. If q.Object is empty, it merges the logs of all objects and modules.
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

// entries converts the entries of a single log. It leaves Object empty.
func entries(list []storage.Entry) []Entry {
	all := make([]Entry, len(list))
	for i, e := range list {
		all[i].Entry = e
	}
	return all
}

// acquire waits for a read slot. The caller must call leave to release it.
func (r *Reader) acquire(ctx context.Context) (leave func(), err error) {
	select {
	case r.reads <- struct{}{}:
		return func() { <-r.reads }, nil
	case <-ctx.Done():
		return nil, errs.Wrap(errs.Timeout, "logs", context.Cause(ctx), "Too many log queries are in progress. Try again.")
	}
}
