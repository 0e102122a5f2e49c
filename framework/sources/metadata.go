package sources

import (
	"context"
	"runtime"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Metadata is what the script of an object declares, and what the station knows.
type Metadata struct {
	Object   id.Object
	Path     string   // of the script, below the scripts folder, with slashes
	Version  uint64   // of the source in service, 0 where none has ever loaded
	Hash     string   // hex SHA-256 of the source in service, or of the newest version if the object is out of service
	Declared []byte   // a JSON object: the script's table `object`, see MaxDeclared; nil where there is none
	Methods  []string // that the object answers at "/", in the order of Allow; none of a module
	Routes   []string // patterns of other paths that its own site answers, in the order of the script

	Versions    uint64   // how many there are
	Entries     uint64   // of the log, at most MaxCounted
	MoreEntries bool     // there are more than Entries
	Keys        []string // of the state, in the order of their bytes, at most MaxCounted
	MoreKeys    bool     // there are more than Keys

	SourceError *SourceError // what is wrong with the script's file; nil where it is what runs
}

const (
	// MaxCounted is the most log entries that are counted, and keys that are named:
	// metadata costs no more for an object that has millions.
	MaxCounted = 1000
	// MaxDeclared is the most bytes of what a script declares. Fields that do not fit
	// are left out, as are those that are no JSON.
	MaxDeclared = 64 << 10
)

// SourceError is why an object does not run what the file of its script holds.
type SourceError struct {
	Kind    SourceErrorKind
	Time    time.Time // since when; microseconds are kept
	Hash    string    // of the file's text, empty where that is not known
	File    string    // where it is wrong, below the scripts folder: the script, or a module that it requires
	Line    int       // 0 if none
	Message string
	Serving uint64 // the version that serves meanwhile, 0 where none does
}

// SourceErrorKind says what has become of a file.
type SourceErrorKind string

// The kinds of trouble.
const (
	Refused  SourceErrorKind = "refused"  // the text does not compile or load, or the object has another file
	Conflict SourceErrorKind = "conflict" // it is a change of a version that is the newest no more
	Pending  SourceErrorKind = "pending"  // it could not be stored, or its object not be read; that is tried again
	Behind   SourceErrorKind = "behind"   // the file could not be replaced by the newest version
)

// Metadata returns what the script of an object or module declares, and what storage holds for it. It bypasses the object's
// mailbox, so it also works while calls hang.
func (o *Manager) Metadata(ctx context.Context, caller id.Caller, object id.Object) (Metadata, error) {
	s, err := o.Lookup(object)
	if err != nil {
		return Metadata{}, err
	}
	m := Metadata{Object: object, Path: s.Path, Version: s.Version, Hash: s.Hash}
	if s.Script != nil {
		d, err := o.Declared(ctx, s.Script)
		if err != nil {
			return Metadata{}, err
		}
		if m.Declared, m.Methods = d.Fields, d.Methods; d.Routes != nil {
			m.Routes = d.Routes.Patterns
		}
	}
	if t := o.SourceError(s); t.Kind != "" {
		if !caller.Has(id.RoleOperator) { // as in CallerError
			t.Line = 0
		}
		m.SourceError = &t
	}
	if s.OutOfService() != nil {
		return m, nil //nolint:nilerr // what is stored of it may be what is wrong
	}
	if err := model.EachVersion(ctx, o.Store, object, func(*storage.Version) bool { m.Versions++; return false }); err != nil {
		return Metadata{}, err
	}
	m.Entries, m.MoreEntries, err = o.countEntries(ctx, object)
	if err != nil {
		return Metadata{}, err
	}
	m.Keys, m.MoreKeys, err = o.keys(ctx, object)
	return m, err
}

// logPages is the number of log pages that Metadata reads. Storage ends a page early on a busy machine.
const logPages = 16

// countEntries counts an object's log entries up to MaxCounted, and reports whether there are more.
func (o *Manager) countEntries(ctx context.Context, object id.Object) (count uint64, more bool, err error) {
	q := storage.LogsQuery{Object: object}
	for range logPages {
		q.Limit = MaxCounted - int(count)
		page, err := o.Store.Logs(ctx, q)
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

// keyPages is the number of state pages that Metadata reads for key names. A page of large values has about 4 MiB.
const keyPages = 4

// keys returns the first keys of an object's state, and reports whether there are more.
func (o *Manager) keys(ctx context.Context, object id.Object) (keys []string, more bool, err error) {
	q := storage.StateQuery{Object: object, After: jobs.Last}
	for range keyPages {
		q.Limit = MaxCounted - len(keys)
		page, err := o.Store.State(ctx, q)
		if err != nil {
			return nil, false, err
		}
		for _, item := range page.Items {
			keys = append(keys, item.Key)
		}
		if q.After = page.Next; page.Next == "" || len(keys) == MaxCounted {
			break
		}
	}
	return keys, q.After != "", nil
}

// Details is what a listing shows about an object in addition to its source.
type Details struct {
	Description string    // declared by the script; empty if the script could not be loaded in time
	Changed     time.Time // when the running version was saved
}

// detailsTime limits how long Details spends loading scripts for their descriptions.
const detailsTime = time.Second

// Details returns the details of the listed objects, in the same order.
func (o *Manager) Details(ctx context.Context, list []model.Source) ([]Details, error) {
	all := make([]Details, len(list))
	loading, cancel := context.WithTimeout(ctx, detailsTime)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i := range list {
		g.Go(func() (err error) {
			s, gone := o.Find(list[i].Object)
			if gone != nil || s.OutOfService() != nil {
				return nil //nolint:nilerr // there is nothing to say of it
			}
			if d, late := o.Declared(loading, s.Script); late == nil {
				all[i].Description = d.Description
			}
			all[i].Changed, err = o.Saved(ctx, s)
			return err
		})
	}
	return all, g.Wait()
}
