package replication

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/folder"
)

// LedgerStore is the part of storage that a Ledger extends.
type LedgerStore interface {
	Objects(ctx context.Context, q storage.ObjectsQuery) ([]storage.ObjectInfo, error)
	Load(ctx context.Context, object id.Object) (storage.Object, error)
	Losses(ctx context.Context) ([]storage.Loss, error)
	AcceptLosses(ctx context.Context, object id.Object) (int, error)
}

// Ledger is a file with the facts about this station's replicas that storage cannot know: which are complete, and which were copied from a
// damaged replica. A cluster member must call its Load, Losses and AcceptLosses in place of storage's. It is safe for concurrent use.
type Ledger struct {
	file  string
	store LedgerStore

	saving sync.Mutex  // held while the file is written; taken before mu
	saved  *ledgerFile // nil until the file exists
	exists atomic.Bool // saved is not nil

	mu      sync.Mutex
	now     ledgerFile // a script in missing is incomplete, whatever this says
	unsaved bool
	missing map[id.Object]map[id.Object]bool // for each script, the set of objects whose copy has not finished
}

type ledgerFile struct {
	CaughtUp bool                        `json:"caught_up"` // the scripts that are not in Complete are complete
	Complete map[id.Object]bool          `json:"complete"`
	HasData  bool                        `json:"has_data"` // storage has data of at least one object
	Losses   map[id.Object]inheritedLoss `json:"losses"`
}

func (f *ledgerFile) isComplete(script id.Object) bool {
	complete, listed := f.Complete[script]
	return complete || !listed && f.CaughtUp
}

// inheritedLoss is a loss that a replica has because of its source. Like a loss in storage, it ends with the stored incarnation.
type inheritedLoss struct {
	storage.Loss
	Incarnation uint64
}

// OpenLedger reads a ledger. If the file is unreadable, the ledger reports that as a loss, and all replicas count as incomplete.
func OpenLedger(file string, store LedgerStore) *Ledger {
	l := &Ledger{file: file, store: store, missing: map[id.Object]map[id.Object]bool{}, unsaved: true}
	l.now = ledgerFile{Complete: map[id.Object]bool{}, Losses: map[id.Object]inheritedLoss{}}
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return l
	}
	l.saved = &ledgerFile{}
	l.exists.Store(true)
	if err == nil {
		err = json.Unmarshal(text, l.saved)
	}
	if err != nil {
		what := fmt.Sprintf("%s, which records the losses that were copied from other stations, is unreadable (%v)", file, err)
		l.now.Losses[""] = inheritedLoss{Loss: storage.Loss{Since: time.Now(), What: what}}
		return l
	}
	l.now.CaughtUp, l.now.HasData, l.unsaved = l.saved.CaughtUp, l.saved.HasData, false
	maps.Copy(l.now.Complete, l.saved.Complete)
	maps.Copy(l.now.Losses, l.saved.Losses)
	return l
}

// save writes the file if it is out of date.
func (l *Ledger) save() error {
	return l.saveUnless(func(*ledgerFile) bool { return false })
}

// create makes sure that the file exists. Without it, the next start would infer that a script is complete from any of its data.
func (l *Ledger) create() error {
	if l.exists.Load() {
		return nil
	}
	return l.save()
}

// saveUnless is like save, but does nothing if the file exists and isEnough accepts it.
func (l *Ledger) saveUnless(isEnough func(saved *ledgerFile) bool) error {
	l.saving.Lock()
	defer l.saving.Unlock()
	if l.saved != nil && isEnough(l.saved) {
		return nil
	}
	f, unsaved := l.snapshot()
	if !unsaved {
		return nil
	}
	text, err := json.MarshalIndent(f, "", "\t")
	if err == nil {
		err = folder.ReplaceFile(l.file, text)
	}
	if err != nil {
		l.change(func() {})
		return errs.Wrap(errs.Unavailable, "replication", err, "The record of this station's replicas cannot be saved: %v.", err)
	}
	l.saved = f
	l.exists.Store(true)
	return nil
}

// snapshot returns the content for the file, and reports whether it has changed since the last snapshot.
func (l *Ledger) snapshot() (_ *ledgerFile, unsaved bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.unsaved {
		return nil, false
	}
	f := l.now
	f.Complete, f.Losses, l.unsaved = maps.Clone(f.Complete), maps.Clone(f.Losses), false
	for script := range l.missing {
		f.Complete[script] = false
	}
	return &f, true
}

// change runs fn under the lock. The next save writes the result.
func (l *Ledger) change(fn func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fn()
	l.unsaved = true
}

// begin adapts the ledger to storage, before any copy starts. held has the scripts of which storage has data.
func (l *Ledger) begin(scripts []id.Object, held map[id.Object]bool) {
	l.change(func() {
		for _, script := range scripts {
			if !l.exists.Load() && held[script] { // version 0.2.0 kept no ledger
				l.now.Complete[script] = true
			} else if l.now.HasData && len(held) == 0 { // storage has been emptied
				l.now.Complete[script] = false
			}
		}
	})
}

// isComplete reports whether the first copy of a script has finished.
func (l *Ledger) isComplete(script id.Object) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.now.isComplete(script) && l.missing[script] == nil
}

// knowsMissing reports whether missing has all that a script's replica needs to become complete.
func (l *Ledger) knowsMissing(script id.Object) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.now.isComplete(script)
}

// assumeComplete makes a script complete, unless the ledger knows otherwise.
func (l *Ledger) assumeComplete(script id.Object) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, listed := l.now.Complete[script]; !listed && !l.now.CaughtUp {
		l.now.Complete[script], l.unsaved = true, true
	}
}

// setComplete records that a script lacks nothing.
func (l *Ledger) setComplete(script id.Object) {
	if !l.isComplete(script) {
		l.change(func() {
			l.now.Complete[script] = true
			delete(l.missing, script)
		})
	}
}

// expect records that a script is complete once the given objects have been copied.
func (l *Ledger) expect(script id.Object, objects []id.Object) {
	l.change(func() {
		l.now.Complete[script] = true
		for _, object := range objects {
			l.addMissing(object)
		}
	})
}

// addMissing adds an object to missing. The caller holds l.mu.
func (l *Ledger) addMissing(object id.Object) {
	if l.missing[object.Script()] == nil {
		l.missing[object.Script()] = map[id.Object]bool{}
	}
	l.missing[object.Script()][object] = true
}

// beginCopy durably makes an object's script incomplete until endCopy. Call it before the replica is emptied or receives its first part.
func (l *Ledger) beginCopy(object id.Object) error {
	l.change(func() { l.addMissing(object) })
	return l.saveUnless(func(saved *ledgerFile) bool { return !saved.isComplete(object.Script()) })
}

// endCopy records that an object's replica is whole.
func (l *Ledger) endCopy(object id.Object) {
	l.mu.Lock()
	defer l.mu.Unlock()
	left := l.missing[object.Script()]
	delete(left, object)
	if left != nil && len(left) == 0 {
		delete(l.missing, object.Script())
		l.unsaved = true
	}
}

// missingOf returns the sorted objects of a script whose copy has not finished.
func (l *Ledger) missingOf(script id.Object) []id.Object {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(maps.Keys(l.missing[script]))
}

// update records whether storage has data. Once all existing scripts are complete, later ones are complete from their start.
func (l *Ledger) update(hasData, allComplete bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unsaved = l.unsaved || hasData != l.now.HasData || allComplete && !l.now.CaughtUp
	l.now.HasData, l.now.CaughtUp = hasData, l.now.CaughtUp || allComplete
	if l.now.CaughtUp {
		maps.DeleteFunc(l.now.Complete, func(_ id.Object, complete bool) bool { return complete })
	}
}

// inherit durably adds a loss.
func (l *Ledger) inherit(ctx context.Context, of storage.Loss) error {
	loss := inheritedLoss{Loss: of}
	if loss.Object != "" {
		info, err := storage.FindObject(ctx, l.store.Objects, loss.Object)
		if err != nil {
			return err
		}
		loss.Incarnation = max(info.Incarnation, 1)
	}
	l.mu.Lock()
	old, known := l.now.Losses[loss.Object]
	if known && old.Incarnation == loss.Incarnation {
		loss.Since, loss.What, loss.State = old.Since, old.What, old.State || loss.State
	}
	l.now.Losses[loss.Object], l.unsaved = loss, l.unsaved || loss != old
	l.mu.Unlock()
	return l.save()
}

// inherited returns an object's inherited loss, and reports whether it has one.
func (l *Ledger) inherited(object id.Object) (inheritedLoss, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	loss, known := l.now.Losses[object]
	return loss, known
}

// refresh drops an object's inherited loss if it has ended.
func (l *Ledger) refresh(ctx context.Context, object id.Object) {
	if _, known := l.inherited(object); known && object != "" {
		info, _ := storage.FindObject(ctx, l.store.Objects, object) // after an error, the loss stays
		l.dropEnded(info)
	}
}

// dropEnded drops an object's inherited loss if storage has a later incarnation.
func (l *Ledger) dropEnded(info storage.ObjectInfo) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if loss, known := l.now.Losses[info.Object]; known && loss.Incarnation < info.Incarnation {
		delete(l.now.Losses, info.Object)
		l.unsaved = true
	}
}

// Load is the method of storage.Storage, but also reports inherited losses.
func (l *Ledger) Load(ctx context.Context, object id.Object) (storage.Object, error) {
	o, err := l.store.Load(ctx, object)
	l.dropEnded(o.ObjectInfo)
	loss, _ := l.inherited(object)
	o.LostState = o.LostState || loss.State
	return o, err
}

// Losses is the method of storage.Storage, but also returns inherited losses.
func (l *Ledger) Losses(ctx context.Context) ([]storage.Loss, error) {
	local, err := l.store.Losses(ctx)
	return l.withInherited(local), err
}

// withInherited returns storage's losses together with the inherited ones, sorted by object.
func (l *Ledger) withInherited(local []storage.Loss) []storage.Loss {
	all := slices.Clone(local)
	l.mu.Lock()
	inherited := maps.Clone(l.now.Losses)
	l.mu.Unlock()
	for i := range all {
		all[i].State = all[i].State || inherited[all[i].Object].State
		delete(inherited, all[i].Object)
	}
	for _, loss := range inherited {
		all = append(all, loss.Loss)
	}
	slices.SortFunc(all, func(a, b storage.Loss) int { return strings.Compare(string(a.Object), string(b.Object)) })
	return all
}

// AcceptLosses is the method of storage.Storage, but also ends inherited losses.
func (l *Ledger) AcceptLosses(ctx context.Context, only id.Object) (int, error) {
	count, err := l.store.AcceptLosses(ctx, only)
	if err != nil {
		return 0, err
	}
	accepted := map[id.Object]inheritedLoss{}
	l.change(func() {
		for object, loss := range l.now.Losses {
			if only == "" || only == object {
				accepted[object] = loss
				delete(l.now.Losses, object)
			}
		}
	})
	if len(accepted) == 0 {
		return count, nil
	}
	if err := l.save(); err != nil {
		l.change(func() { maps.Copy(l.now.Losses, accepted) })
		return 0, err
	}
	return max(count, len(accepted)), nil // an object may have both kinds of loss
}
