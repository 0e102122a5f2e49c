package dataedit

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/framework/services/revert"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Import stores rows in batches, one transaction each. Its client calls Check for all batches, then Begin, and then Store for all batches.
// Each batch advances a record in the object's state, so the next batch notices a restore, a deletion, or a failover that lost rows.
// An undo deletes that record.
type Import struct {
	Kernel    *kernel.Dispatcher
	Object    id.Object
	Name      string // the same for every run with the same rows
	Operator  string
	Overwrite bool
	MustExist bool // only the script's create function may create the instance
	Plan      ImportPlan

	Migrations []string        // as the script declares them
	History    *history.Policy // likewise

	Offset int // the number of rows before this batch
	Rows   []ImportRow
}

// ImportRow is a key with a value in canonical JSON.
type ImportRow struct {
	Key     string
	Value   []byte
	Expires time.Time // zero for a permanent key
	Line    int       // for errors; 0 if unknown
}

// Blame returns err with the row's line and key in its message.
func (r *ImportRow) Blame(err error) error {
	e, where := errs.From(err), fmt.Sprintf("key %q", textutil.Clip(r.Key, 64))
	if r.Line > 0 {
		where = fmt.Sprintf("line %d, %s", r.Line, where)
	}
	return errs.New(e.Kind, e.Code, "At %s: %s", where, e.Text())
}

// ImportPlan has the fields of apitypes.ImportPlan.
type ImportPlan struct {
	New, Replaced, Unchanged int
	Growth, UndoSize         int64
	Saves, Continues         bool
	Retyped                  string
}

// Reversal says how to reverse an import.
type Reversal struct {
	RequestID string `json:"request_id"` // of all its changes in the history
	Command   string `json:"command"`
	Caution   string `json:"caution"`
}

// importRecord describes an unfinished import.
type importRecord struct {
	Reversal
	Saved   bool `json:"saved"`
	Changes int  `json:"changes"` // that its first run planned
	Total   int  `json:"total"`   // rows
	Offset  int  `json:"offset"`  // of the current run's next batch
	Stored  int  `json:"stored"`  // the highest offset of any run
}

// importTTL is how long an import can be continued. Its backup is kept for a day longer.
const importTTL = 6 * 24 * time.Hour

// key returns the record's key. A renamed or copied object must not find the record, whose reversal would act on the original.
func (im *Import) key() string { return keyspace.Import + im.Name + " " + string(im.Object) }

// record returns the import's record, which is zero if there is none or a migration has run since. It fails for a damaged object.
func (im *Import) record(tx kernel.Tx) (r importRecord, err error) {
	value, exists := tx.Get(im.key())
	if exists {
		err = json.Unmarshal(value, &r)
	}
	if err != nil {
		return r, errs.Wrap(errs.Corrupt, "dataedit.Import", err, "")
	}
	if tx.KeyChanged(im.key()) < tx.MarkersChanged() {
		r = importRecord{}
	}
	return r, tx.Condition().Err(im.Object)
}

// readRecord is like record, outside a transaction.
func (im *Import) readRecord(ctx context.Context) (r importRecord, _ error) {
	err := im.Kernel.View(ctx, im.Object, func(_ context.Context, tx kernel.Tx) (err error) {
		r, err = im.record(tx)
		return err
	})
	return r, err
}

// expiries returns the key's current expiration time and the row's, in their stored form. A permanent key has nil.
func (r *ImportRow) expiries(tx kernel.Tx) (old, next []byte) {
	old, _ = tx.Get(keyspace.Expiry + r.Key)
	if r.Expires.IsZero() {
		return old, nil
	}
	return old, memtable.ExpiryValue(r.Expires)
}

// stateBytes returns the size that a key adds to the state. value is nil if the key does not exist.
func stateBytes(key string, value, expiry []byte) (n int64) {
	if value == nil {
		return 0
	}
	if expiry != nil {
		n = stateBytes(keyspace.Expiry+key, expiry, nil)
	}
	return n + int64(memtable.KeyBytes(len(key), len(value)))
}

// continues reports whether the recorded reversal covers the plan. If as many changes remain as at first, there is nothing to reverse.
func (im *Import) continues(r *importRecord) bool {
	return im.Plan.New+im.Plan.Replaced < r.Changes && (r.Saved || !im.Plan.Saves)
}

// eachChange calls change for each row that has to be stored, with the key's current value or nil.
func (im *Import) eachChange(tx kernel.Tx, r *importRecord, change func(row *ImportRow, old []byte) error) (err error) {
	now := time.Now()
	for i := range im.Rows {
		row := &im.Rows[i]
		old, exists := tx.Get(row.Key)
		switch {
		case !row.Expires.IsZero() && !row.Expires.After(now):
		case bytes.Equal(old, row.Value) && bytes.Equal(row.expiries(tx)):
		case row.Expires.Unix()-now.Unix() > keyspace.MaxTTL:
			err = errs.New(errs.Invalid, "bad_parameter", `A key must expire within 100 years. Remove "expires_at" to make it permanent.`)
		case strings.HasPrefix(row.Key, revert.Accounts): // neither an undo nor a restore would remove the account
			err = errs.New(errs.Invalid, "bad_key", "The key belongs to station.login. Leave it out, and add accounts with login.import.")
		case !exists || im.Overwrite:
			err = change(row, old)
		case im.Offset+i >= r.Stored: // otherwise, the application has changed the row since an interrupted run stored it
			err = errs.New(errs.Conflict, "needs_overwrite", "The key has a different value or TTL. Pass --overwrite to replace it.")
		}
		if err != nil {
			return row.Blame(err)
		}
	}
	return nil
}

// Check adds the batch to im.Plan, and changes nothing. undoLimit is the size in bytes up to which an undo can be relied on. Check returns
// errs.Conflict if a value differs and may not be overwritten, and errs.TooLarge if the state would exceed its limit.
func (im *Import) Check(ctx context.Context, undoLimit int64) error {
	return im.Kernel.View(ctx, im.Object, func(_ context.Context, tx kernel.Tx) error { return im.check(tx, undoLimit) })
}

func (im *Import) check(tx kernel.Tx, undoLimit int64) error {
	r, err := im.record(tx)
	if err != nil {
		return err
	}
	_, exists := tx.Instance()
	if im.MustExist && !exists {
		return errs.New(errs.NotFound, "", `There is no object %[1]q. If it is new, run "station create %[1]s" first.`, im.Object)
	}
	p, size, limit := &im.Plan, tx.State().Bytes(), int64(im.Kernel.Limits.State)
	err = im.eachChange(tx, &r, func(row *ImportRow, old []byte) error {
		if old == nil {
			p.New++
		} else {
			p.Replaced++
			if p.Retyped == "" {
				p.Retyped = retyped(old, row.Value)
			}
		}
		oldExpiry, expiry := row.expiries(tx)
		p.Growth += stateBytes(row.Key, row.Value, expiry) - stateBytes(row.Key, old, oldExpiry)
		p.UndoSize += int64(history.UndoSize(row.Key, old, row.Value))
		expires := expiry != nil || old != nil && oldExpiry != nil
		p.Saves = p.Saves || p.UndoSize > undoLimit || im.History.Excludes(row.Key) || expires
		if p.Growth > 0 && size+p.Growth > limit {
			return errs.New(errs.TooLarge, "state_limit",
				"The state of %q would exceed its limit of %s. Delete data, or raise limits.state.", im.Object, textutil.Size(limit))
		}
		return nil
	})
	p.Unchanged = im.Offset + len(im.Rows) - p.New - p.Replaced
	p.Continues = im.continues(&r)
	return err
}

// retyped returns the name of a field that changes from a string to another type, or the reverse. Filling in a blank does not count.
func retyped(old, next []byte) string {
	before := gjson.ParseBytes(old).Map()
	for name, v := range gjson.ParseBytes(next).ForEach {
		was := before[name.Str]
		if (was.Type == gjson.String) != (v.Type == gjson.String) && was.String() != "" {
			return name.Str
		}
	}
	return ""
}

// Begin starts a run of the import that im.Plan describes. It calls prepare first, unless the run continues an earlier one.
func (im *Import) Begin(ctx context.Context, prepare func() (Reversal, error)) (Reversal, error) {
	r, err := im.readRecord(ctx)
	p, continues := &im.Plan, im.continues(&r)
	if err == nil && !continues {
		r = importRecord{Saved: p.Saves, Changes: p.New + p.Replaced, Stored: r.Stored}
		r.Reversal, err = prepare()
	}
	if err != nil {
		return r.Reversal, err
	}
	return r.Reversal, im.update(ctx, r.RequestID, func(tx kernel.Tx) error {
		r.Total, r.Offset = p.New+p.Replaced+p.Unchanged, 0
		if err := tx.AnnounceEdit("import begun", map[string]any{"rows": r.Total, "reverse": r.Command}); err != nil {
			return err
		}
		if continues {
			return tx.Set(im.key(), r.encode())
		}
		return tx.SetWithTTL(im.key(), r.encode(), importTTL)
	})
}

// update is like Dispatcher.Update, which waits for migrations, but also refuses to continue after one has failed.
func (im *Import) update(ctx context.Context, requestID string, fn func(kernel.Tx) error) error {
	return im.Kernel.Update(ctx, im.Object, requestID, model.Normal, func(_ context.Context, tx kernel.Tx) error {
		pending, err := migration.Pending(im.Migrations, tx.Get)
		if err != nil {
			return err
		}
		_, exists := tx.Instance()
		if len(pending) > 0 && (exists || !im.Object.IsInstance()) {
			return errs.New(errs.Unavailable, "migration_failed", "The migration %q has not finished, and would convert the imported "+
				`rows again. Run "station status %s", and fix the migration before you import.`, pending[0].Name, im.Object)
		}
		return fn(tx)
	})
}

func (r *importRecord) encode() []byte {
	value, _ := json.Marshal(r) // encoding strings and numbers cannot fail
	return value
}

// Store stores the batch. It returns the errors of Check, and errs.Conflict if the batch is not the one that the import expects next.
func (im *Import) Store(ctx context.Context) error {
	begun, err := im.readRecord(ctx)
	if err != nil {
		return err
	}
	return im.update(ctx, begun.RequestID, func(tx kernel.Tx) error {
		r, err := im.record(tx)
		if err != nil {
			return err
		}
		if r != begun || r.Total == 0 || r.Offset != im.Offset {
			return errs.New(errs.Conflict, "import_interrupted", "The import cannot continue: %q has been undone, restored, migrated, "+
				"deleted or taken over since it began, or the same import is running twice.", im.Object)
		}
		tx.SetOperator(im.Operator)
		r.Offset += len(im.Rows)
		next := r
		next.Stored = max(r.Stored, r.Offset)
		if r.Offset < r.Total {
			err = tx.Set(im.key(), next.encode())
		} else {
			err = tx.Delete(im.key()) // before the rows, which may need the room
		}
		if err != nil {
			return err
		}
		err = im.eachChange(tx, &r, func(row *ImportRow, _ []byte) error {
			if row.Expires.IsZero() {
				return tx.SetWithTTL(row.Key, row.Value, 0)
			}
			err := tx.SetWithTTL(row.Key, row.Value, time.Hour) // checks the limits; a duration cannot set the exact time
			tx.SetReserved(keyspace.Expiry+row.Key, memtable.ExpiryValue(row.Expires))
			return err
		})
		if err != nil {
			return err
		}
		return tx.AnnounceEdit("rows imported", map[string]any{"done": r.Offset, "rows": r.Total})
	})
}
