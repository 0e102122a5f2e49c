// Package losses knows which data a station has lost. Storage records the damage on its own disk. A Ledger adds the
// inherited losses: those of the station or backup that the data was copied from. It also polls storage, so that the
// kernel and replication learn of a loss without anyone reading health.
package losses

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/folder"
	"github.com/dbbasic/station/sdk/storage/packed"
)

// FileName is the name of a Ledger's file in the data folder. The file exists only while there are inherited losses.
const FileName = "inherited-losses.json"

// formerFileName is what version 0.3.0 called the file of a recovered station.
const formerFileName = "recovered-losses.json"

// Wrapped lists the methods of storage that a Ledger replaces. Begin is the asynchronous form of Commit.
type Wrapped interface {
	Begin(commits []storage.Commit, done func([]error))
	Import(ctx context.Context, object id.Object, r io.Reader) (storage.ObjectInfo, error)
	Load(ctx context.Context, object id.Object) (storage.Object, error)
	Losses(ctx context.Context) ([]storage.Loss, error)
	AcceptLosses(ctx context.Context, object id.Object) (int, error)
}

// Store is the part of storage that a Ledger uses.
type Store interface {
	Wrapped
	State(ctx context.Context, q storage.StateQuery) (storage.StatePage, error)
	Objects(ctx context.Context, q storage.ObjectsQuery) ([]storage.ObjectInfo, error)
}

// Inherited is a loss that data has because of its source. Like a loss in storage, it ends with its incarnation.
type Inherited struct {
	storage.Loss
	Incarnation uint64 // of the object in this station's storage
}

// Ledger wraps storage, so that inherited losses behave like its own. It is safe for concurrent use.
type Ledger struct {
	store Store
	file  string

	saving  sync.Mutex    // held while the file is written; taken before mu
	polling chan struct{} // a semaphore, held during Poll

	mu        sync.Mutex
	inherited map[id.Object]Inherited
	unsaved   bool           // the file differs from inherited
	local     []storage.Loss // storage's own losses at the last poll

	notify   Notify
	reported map[id.Object]bool // the objects that notify was last told had lost state; guarded by polling
}

var (
	_ Wrapped       = (*Ledger)(nil)
	_ packed.Loader = (*Ledger)(nil)
)

// Open reads the inherited losses in a data folder. An unreadable file counts as a loss of unknown objects. Open does
// not call the store.
func Open(store Store, data string) *Ledger {
	l := &Ledger{
		store:     store,
		file:      filepath.Join(data, FileName),
		polling:   make(chan struct{}, 1),
		inherited: map[id.Object]Inherited{},
		notify:    func(id.Object, bool, time.Time) {},
	}
	l.read(l.file)
	l.unsaved = l.read(l.formerFile())
	return l
}

func (l *Ledger) formerFile() string { return filepath.Join(filepath.Dir(l.file), formerFileName) }

// read adds the losses in a file, and reports whether the file exists.
func (l *Ledger) read(file string) (exists bool) {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	var list []Inherited
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	if err != nil {
		list = []Inherited{Unreadable(file, err)}
	}
	for _, loss := range list {
		l.add(loss)
	}
	return true
}

// Unreadable returns the loss that stands for a file that may have listed losses.
func Unreadable(file string, cause error) Inherited {
	what := fmt.Sprintf("%s, which may record the losses of copied data, is unreadable (%v)", file, cause)
	return Inherited{Loss: storage.Loss{Since: time.Now(), What: what}}
}

// add merges a loss into the object's earlier one. The caller holds l.mu.
func (l *Ledger) add(loss Inherited) {
	loss.Incarnation = max(loss.Incarnation, 1)
	old, known := l.inherited[loss.Object]
	if known && old.Incarnation == loss.Incarnation {
		merged := old
		merged.State = old.State || loss.State
		loss = merged
	}
	l.inherited[loss.Object] = loss
	l.unsaved = l.unsaved || loss != old
}

// Add adds inherited losses, which apply at once. Call Save to make them durable.
func (l *Ledger) Add(list ...Inherited) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, loss := range list {
		l.add(loss)
	}
}

// Inherit durably adds a loss to the current incarnation of its object.
func (l *Ledger) Inherit(ctx context.Context, loss storage.Loss) error {
	var info storage.ObjectInfo
	if loss.Object != "" {
		var err error
		info, err = storage.FindObject(ctx, l.store.Objects, loss.Object)
		if err != nil {
			return err
		}
	}
	l.Add(Inherited{loss, info.Incarnation})
	return l.Save()
}

// IsInherited reports whether an object has an inherited loss.
func (l *Ledger) IsInherited(object id.Object) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, known := l.inherited[object]
	return known
}

// Save writes the file if it is out of date. Errors: errs.Unavailable.
func (l *Ledger) Save() error {
	l.saving.Lock()
	defer l.saving.Unlock()
	l.mu.Lock()
	if !l.unsaved {
		l.mu.Unlock()
		return nil
	}
	list := slices.Collect(maps.Values(l.inherited))
	l.unsaved = false
	l.mu.Unlock()

	err := l.write(list)
	if err == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unsaved = true
	return errs.Wrap(errs.Unavailable, "losses.Save", err, "The record of lost data cannot be saved: %v.", err)
}

func (l *Ledger) write(list []Inherited) error {
	obsolete := []string{l.formerFile(), l.file}
	if len(list) > 0 {
		slices.SortFunc(list, func(a, b Inherited) int { return cmp.Compare(a.Object, b.Object) })
		text, err := json.MarshalIndent(list, "", "\t")
		if err != nil {
			return err
		}
		if err := folder.ReplaceFile(l.file, text); err != nil {
			return err
		}
		obsolete = obsolete[:1]
	}
	for _, file := range obsolete {
		if err := os.RemoveAll(file); err != nil {
			return err
		}
	}
	return folder.Sync(filepath.Dir(l.file))
}

// dropBefore drops an object's inherited loss if it belongs to an earlier incarnation. It reports whether it did.
func (l *Ledger) dropBefore(object id.Object, incarnation uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	loss, known := l.inherited[object]
	if !known || loss.Incarnation >= incarnation {
		return false
	}
	delete(l.inherited, object)
	l.unsaved = true
	return true
}

// saveEnded saves the file after a loss has ended. The change to storage has succeeded, so a failure must not reach
// its caller. At worst, a restart reports the loss again; Poll retries until then.
func (l *Ledger) saveEnded() { _ = l.Save() }

// anyIncarnation is later than all incarnations.
const anyIncarnation = ^uint64(0)

// Begin is the method of storage, but also ends the inherited losses of the objects that it deletes.
func (l *Ledger) Begin(commits []storage.Commit, done func([]error)) {
	l.mu.Lock()
	none := len(l.inherited) == 0
	l.mu.Unlock()
	if none {
		l.store.Begin(commits, done)
		return
	}
	l.store.Begin(commits, func(results []error) {
		ended := false
		for i := range commits {
			incarnation := commits[i].Incarnation
			if commits[i].Remove {
				incarnation = anyIncarnation
			}
			if results[i] == nil && l.dropBefore(commits[i].Object, incarnation) {
				ended = true
			}
		}
		if ended {
			l.saveEnded()
		}
		done(results)
	})
}

// Import is the method of storage, but also ends the object's inherited loss.
func (l *Ledger) Import(ctx context.Context, object id.Object, r io.Reader) (storage.ObjectInfo, error) {
	info, err := l.store.Import(ctx, object, r)
	if err == nil && l.dropBefore(object, anyIncarnation) {
		l.saveEnded()
	}
	return info, err
}

// Load is the method of storage, but also sets Object.LostState for an inherited loss.
func (l *Ledger) Load(ctx context.Context, object id.Object) (storage.Object, error) {
	o, err := l.store.Load(ctx, object)
	if err == nil {
		l.markLost(object, &o)
	}
	return o, err
}

// LoadPacked implements packed.Loader. Like Load, it sets Object.LostState for an inherited loss.
func (l *Ledger) LoadPacked(ctx context.Context, q packed.Query) (packed.Object, error) {
	o, err := packed.Load(ctx, l.store, q)
	if err == nil {
		l.markLost(q.Object, &o.Object)
	}
	return o, err
}

func (l *Ledger) markLost(object id.Object, o *storage.Object) {
	if l.dropBefore(object, o.Incarnation) { // a crash came between a deletion and its Save
		l.saveEnded()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	o.LostState = o.LostState || l.inherited[object].State
}

// Losses is the method of storage, but also returns the inherited losses. The list is sorted by object. Unlike Poll,
// Losses has no effect on the station.
func (l *Ledger) Losses(ctx context.Context) ([]storage.Loss, error) {
	local, err := l.store.Losses(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.withInherited(local), err
}

// withInherited returns a sorted list with one loss for each object. The caller holds l.mu.
func (l *Ledger) withInherited(local []storage.Loss) []storage.Loss {
	all := slices.Clone(local)
	rest := maps.Clone(l.inherited)
	for i := range all {
		if in, both := rest[all[i].Object]; both {
			all[i].What += "; " + in.What
			all[i].State = all[i].State || in.State
			delete(rest, in.Object)
		}
	}
	for _, in := range rest {
		all = append(all, in.Loss)
	}
	slices.SortFunc(all, func(a, b storage.Loss) int { return cmp.Compare(a.Object, b.Object) })
	return all
}

// AcceptLosses is the method of storage, but also ends the inherited losses.
func (l *Ledger) AcceptLosses(ctx context.Context, only id.Object) (int, error) {
	count, err := l.store.AcceptLosses(ctx, only)
	if err != nil {
		return 0, err
	}
	var accepted []Inherited
	l.mu.Lock()
	for object, loss := range l.inherited {
		if only == "" || only == object {
			accepted = append(accepted, loss)
			delete(l.inherited, object)
			l.unsaved = true
		}
	}
	l.mu.Unlock()
	if len(accepted) == 0 {
		return count, nil
	}
	if err := l.Save(); err != nil {
		l.Add(accepted...)
		return 0, err
	}
	return max(count, len(accepted)), nil // an object may have both kinds of loss
}
