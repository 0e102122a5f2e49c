package migration

import (
	"bytes"
	"errors"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/errs"
)

// Limits on migrations.
const (
	MaxCount   = 1000             // migrations that a script can list
	MaxName    = 64               // bytes in a name
	MaxCursor  = 4 << 10          // bytes in a JSON-encoded cursor
	MaxWait    = 2 * time.Second  // how long a call waits for a running migration
	DryRunTime = 10 * time.Second // how long a dry run spends on an object's migrations
)

// ErrPending is returned, before the script runs, for a call to an object with an unfinished migration. The kernel then waits for the
// migration and requeues the call.
var ErrPending error = errs.New(errs.Unavailable, "migrating",
	"The object is migrating its data. Nothing was changed. Try again shortly.").WithRetryAfter(MaxWait)

// ErrFailed is returned for a call to an object whose migration failed. It omits the details because visitors can see it.
var ErrFailed error = errs.New(errs.Unavailable, "migration_failed",
	"The object is unavailable because a migration of its data has failed. Nothing was changed. See its log for details.").
	WithRetryAfter(10 * time.Second)

// Blocked reports whether err is ErrPending or ErrFailed.
func Blocked(err error) bool { return errors.Is(err, ErrPending) || errors.Is(err, ErrFailed) }

// Batch is a request to call a migration's function once, in its own transaction.
type Batch struct {
	// Name is the migration to run. The batch runs it only if it is the script's first unfinished migration. A batch with an empty name
	// therefore runs nothing and can be used just to fill in Pending.
	Name string
	// Pending receives the migrations that are unfinished after the batch, in the script's order.
	Pending []Marker
	// MoreKeys is set if the batch's last state.list returned a cursor. A migration that finishes then has probably missed keys.
	MoreKeys bool
	// Listed describes that last call.
	Listed Listing
}

// Listing is a page of keys that a batch has read.
type Listing struct {
	Prefix, Last string
	Reverse      bool
	Keys         int // includes the batch's earlier pages
}

// Pending returns the markers of the named migrations that have not finished, in the order of names. It returns the same errors
// as Parse.
func Pending(names []string, get func(key string) ([]byte, bool)) (pending []Marker, err error) {
	for _, name := range names {
		m, err := Lookup(name, get)
		if err != nil {
			return nil, err
		}
		if !m.Done {
			pending = append(pending, m)
		}
	}
	return pending, nil
}

// Advance returns the updated marker for a batch that returned the given cursor. A nil cursor finishes the migration. Advance returns
// errs.Script if the cursor is unchanged, since the migration would otherwise convert the same data forever.
func (m Marker) Advance(cursor []byte) (Marker, error) {
	if cursor != nil && bytes.Equal(cursor, m.Cursor) {
		return m, errs.New(errs.Script, "cursor_unchanged",
			"The migration returned the same cursor that it received (%s). Return a new cursor to continue, or nothing to finish.",
			textutil.Clip(string(cursor), 64))
	}
	return Marker{Name: m.Name, Done: cursor == nil, Cursor: cursor, Batches: m.Batches + 1}, nil
}

// Run runs batches until no migration is pending or a batch fails. The batch function receives Batch.Name and returns Batch.Pending. Run
// returns the migrations that are still pending. After an error, the first of these is the one that failed.
func Run(batch func(name string) ([]Marker, error)) (pending []Marker, err error) {
	pending, err = batch("")
	for err == nil && len(pending) > 0 {
		var next []Marker
		next, err = batch(pending[0].Name)
		if err == nil {
			pending = next
		}
	}
	return pending, err
}
