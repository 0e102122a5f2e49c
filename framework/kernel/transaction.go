package kernel

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// transaction is what one call reads and writes. Writes go to the live state
// at once, where the call itself reads them, and are undone from old values.
type transaction struct {
	o         *object
	requestID string
	source    uint64 // the version of the script that runs; 0 where none does

	touched changes[item] // what keys were
	staged  int           // bytes of the commit, as Limits.Staged counts them
	entries []storage.Entry

	files         changes[file] // what files were
	written       int64         // bytes of files
	uploads       []string      // uploads of the script's own
	version       *storage.Version
	working       uint64 // the version that the script file holds; 0: as before
	deletesObject bool   // the object's life; a new one begins
	updatesDue    bool   // it is found out anew when the object is due, even if it was imported and waits

	// Of a call:
	task          *task
	refusedEmails []string            // why each mail was refused
	detached      *detachedCall       // nil while the call has its turn
	ran           time.Duration       // about, see slice
	load          time.Duration       // that the script's load took
	stale         bool                // the object had changed when the call took its turn again
	lost          bool                // it had another life then, or storage did not take what the call had seen
	mustRetry     bool                // the script was ended, since it has to run again
	slotless      bool                // it gave its slot back and ended before it had another
	locked        bool                // it holds the write lock whenever it is detached, because of side effects
	cannotRetry   bool                // it must not be rerun: external is set, or another object may have logged something
	external      bool                // it may have changed another object's data or sent a request with side effects
	replaced      bool                // it is a job that was replaced or cancelled after it had started
	searchedJobs  bool                // for a job by its name
	named         map[string][]string // keys of jobs by name, see keysOfJob
}

var _ model.Object = (*transaction)(nil)

// ChangeOverhead is what a change of a key, a log entry or a change of a file counts
// beside its own bytes of Limits.Staged, and of a commit: storage takes some
// microseconds for each, however short.
const ChangeOverhead = 256

// keyOverhead is what a key counts of Limits.State beside its own bytes and those
// of its value: about what it takes in memory.
const keyOverhead = 64

// StateSize is what a key counts of Limits.State, from the bytes of the key and of its value.
func StateSize(key, value int) int { return key + value + keyOverhead }

func (tx *transaction) empty() bool {
	return len(tx.touched.list)+len(tx.entries)+len(tx.files.list) == 0 && tx.version == nil && tx.working == 0
}

// Get implements model.Object.
func (tx *transaction) Get(key string) ([]byte, bool) { return tx.live().get(key) }

// live is what the call reads and changes.
func (tx *transaction) live() *live {
	if tx.detached != nil {
		return tx.detached.snapshot
	}
	return tx.o.live
}

// Set implements model.Object.
func (tx *transaction) Set(key string, value []byte) error {
	state := &tx.live().state
	first := tx.touched.touch(state, key)
	old := state.put(key, item{value: value})
	if err := tx.chargeKey(key, value, old.value, first); err != nil {
		return err
	}
	if limit := tx.o.d.Limits.State; state.bytes > int64(limit) {
		return errs.New(errs.Limit, "state_limit", "The object's state would exceed %d bytes.", limit)
	}
	return nil
}

// Delete implements model.Object.
func (tx *transaction) Delete(key string) error {
	state := &tx.live().state
	first := tx.touched.touch(state, key)
	old := state.remove(key)
	return tx.chargeKey(key, nil, old.value, first)
}

// Range implements model.Object.
func (tx *transaction) Range(prefix, after string, reverse bool, yield func(key string, value []byte) bool) {
	tx.live().scan(prefix, after, reverse, yield)
}

// Log implements model.Object.
func (tx *transaction) Log(level storage.Level, message string, fields []byte) error {
	if err := tx.charge(len(message) + len(fields) + ChangeOverhead); err != nil {
		return err
	}
	return tx.append(level, message, fields)
}

// Unsent implements model.Object.
func (tx *transaction) EmailRefused(why string) { tx.refusedEmails = append(tx.refusedEmails, why) }

// Logs implements model.Object. What the object's earlier calls logged may still be on its way: it is
// in the log once storage has acknowledged it.
func (tx *transaction) Logs(ctx context.Context, q storage.LogsQuery) (page storage.LogsPage, err error) {
	if err := tx.ensureAttached(false); err != nil {
		return page, err
	}
	tx.o.readsLog.Store(true)
	tx.o.d.withoutSlot(func() {
		if err = tx.o.latest.acknowledged(ctx); err == nil {
			q.Object = tx.o.id
			page, err = tx.o.d.Store.Logs(ctx, q)
		}
	})
	return page, err
}

// append adds an entry to the log.
func (tx *transaction) append(level storage.Level, message string, fields []byte) error {
	fields, err := model.WithOrigin(fields, tx.requestID, tx.source)
	if err != nil {
		return err
	}
	tx.entries = append(tx.entries, storage.Entry{
		Time: time.Now().UTC().Truncate(time.Microsecond), Level: level, Message: message, Fields: fields,
	})
	return nil
}

// chargeKey charges for a change of a key. The commit has the key once, with its last value: a further change
// of the call replaces the value of the earlier one.
func (tx *transaction) chargeKey(key string, value, old []byte, first bool) error {
	if first {
		return tx.charge(len(key) + len(value) + ChangeOverhead)
	}
	return tx.charge(len(value) - len(old))
}

func (tx *transaction) charge(n int) error {
	tx.staged += n
	if limit := tx.o.d.Limits.Staged; tx.staged > limit {
		return errs.New(errs.Limit, "staged_limit", "The call would write more than %d bytes, with %d for each change.", limit, ChangeOverhead)
	}
	return nil
}

// save commits what the station itself has changed between two calls, or takes it back.
func (tx *transaction) save() (*pending, error) {
	p, err := tx.o.commit(tx, tx.requestID, tx.source)
	if err != nil {
		tx.undo()
		return tx.o.latest, err
	}
	return p, nil
}

// undo takes back the changes of state and files. What was logged stays.
func (tx *transaction) undo() {
	tx.touched.undo(&tx.live().state)
	tx.files.undo(tx.live().files)
}
