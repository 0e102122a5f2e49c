package sources

import (
	"context"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Metadata combines the declarations of an object's script with what the station has stored for the object.
type Metadata struct {
	Object   id.Object
	Path     string   // slash-separated script path, relative to the scripts folder
	Version  uint64   // version in service; 0 if none has ever loaded
	Hash     string   // hex SHA-256 of the source in service, or of the newest version if the object is out of service
	Declared []byte   // the script's `object` table as JSON (see sites.MaxDeclared); nil if there is none
	Methods  []string // methods handled at "/", in the order of the Allow header; empty for a module
	Routes   []string // patterns of the other routes of the object's site, in script order

	Versions    uint64   // number of versions
	Entries     uint64   // number of log entries, capped at MaxCounted
	MoreEntries bool     // the log has more entries than were counted
	Keys        []string // state keys in byte order, at most MaxCounted
	MoreKeys    bool     // the state has more keys than Keys lists

	SourceError *SourceError // nil if the newest code is in service
}

// MaxCounted limits how many log entries Metadata counts and how many keys it lists, so that the cost of Metadata does
// not grow with the object's size.
const MaxCounted = 1000

// Metadata returns the declarations and a summary of the stored data for an object or module. It bypasses the object's
// mailbox, so it works even while calls are hanging.
func (r *Reader) Metadata(ctx context.Context, caller id.Caller, object id.Object) (Metadata, error) {
	s, err := r.index.lookupAny(object)
	if err != nil {
		return Metadata{}, err
	}
	m := Metadata{Object: object, Path: s.Path, Version: s.Version, Hash: s.Hash}
	if s.Script != nil {
		d, err := r.access.Declared(ctx, s.Script)
		if err != nil {
			return Metadata{}, err
		}
		m.Declared, m.Methods = d.Fields, d.Methods
		if d.Routes != nil {
			m.Routes = d.Routes.Patterns
		}
	}
	if t := r.errors.Of(object); t.Kind != "" {
		if !caller.Has(id.RoleOperator) { // as in CallerError
			t.Line = 0
		}
		m.SourceError = &t
	}
	if s.OutOfService() != nil {
		return m, nil //nolint:nilerr // the object's stored data might be unreadable
	}
	if err := model.EachVersion(ctx, r.store, object.Script(), func(*storage.Version) bool { m.Versions++; return false }); err != nil {
		return Metadata{}, err
	}
	m.Entries, m.MoreEntries, err = r.countEntries(ctx, object)
	if err != nil {
		return Metadata{}, err
	}
	m.Keys, m.MoreKeys, err = r.keys(ctx, object)
	return m, err
}

// logPages is the number of log pages that Metadata reads. Storage can return short pages on a busy machine.
const logPages = 16

// countEntries counts an object's log entries up to MaxCounted, and reports whether there are more.
func (r *Reader) countEntries(ctx context.Context, object id.Object) (count uint64, more bool, err error) {
	q := storage.LogsQuery{Object: object}
	for range logPages {
		q.Limit = MaxCounted - int(count)
		page, err := r.store.Logs(ctx, q)
		if err != nil {
			return 0, false, err
		}
		count += uint64(len(page.Entries))
		q.Cursor = page.Next
		if q.Cursor == "" || count == MaxCounted {
			break
		}
	}
	return count, q.Cursor != "", nil
}

// keyPages is the number of state pages that Metadata reads for key names. A page of large values holds about 4 MiB.
const keyPages = 4

// keys returns the first keys of an object's state, and reports whether there are more.
func (r *Reader) keys(ctx context.Context, object id.Object) (keys []string, more bool, err error) {
	q := storage.StateQuery{Object: object, After: keyspace.Last}
	for range keyPages {
		q.Limit = MaxCounted - len(keys)
		page, err := r.store.State(ctx, q)
		if err != nil {
			return nil, false, err
		}
		for _, item := range page.Items {
			keys = append(keys, item.Key)
		}
		q.After = page.Next
		if page.Next == "" || len(keys) == MaxCounted {
			break
		}
	}
	return keys, q.After != "", nil
}

// Details holds the information that a listing shows in addition to an object's source.
type Details struct {
	Description string    // declared by the script; empty if the script could not be loaded in time
	Changed     time.Time // when the running version was saved
}

// detailsTime limits how long Details spends loading scripts for their descriptions.
const detailsTime = time.Second

// Details returns the details of the listed objects, in the same order.
func (r *Reader) Details(ctx context.Context, list []model.Source) ([]Details, error) {
	all := make([]Details, len(list))
	loading, cancel := context.WithTimeout(ctx, detailsTime)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i := range list {
		g.Go(func() (err error) {
			s, gone := r.index.Find(list[i].Object)
			if gone != nil || s.OutOfService() != nil {
				return nil //nolint:nilerr // the object has no details
			}
			if d, late := r.access.Declared(loading, s.Script); late == nil {
				all[i].Description = d.Description
			}
			all[i].Changed, err = r.Saved(ctx, s)
			return err
		})
	}
	return all, g.Wait()
}
