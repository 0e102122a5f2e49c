package replication

import (
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/dbbasic/station/framework/services/losses"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/folder"
)

// Ledger is a file that records which of this station's replicas are complete. It is safe for concurrent use.
type Ledger struct {
	file   string
	losses *losses.Ledger

	saving sync.Mutex  // held while the file is written; taken before mu
	saved  *ledgerFile // nil until the file exists
	exists atomic.Bool // saved is not nil

	mu      sync.Mutex
	now     ledgerFile // a script in missing or required is incomplete, whatever this says
	unsaved bool
	missing map[id.Object]map[id.Object]bool // for each script, the set of objects whose copy has not finished

	// required has, for each script, the objects that must catch up again, each with the number of its requirement.
	required        map[id.Object]map[id.Object]uint64
	lastRequirement uint64
}

type ledgerFile struct {
	CaughtUp bool               `json:"caught_up"` // the scripts that are not in Complete are complete
	Complete map[id.Object]bool `json:"complete"`
	HasData  bool               `json:"has_data"` // storage has data of at least one object

	// Losses is where version 0.3.0 kept the inherited losses. They are only read.
	Losses map[id.Object]losses.Inherited `json:"losses,omitempty"`
}

func (f *ledgerFile) isComplete(script id.Object) bool {
	complete, listed := f.Complete[script]
	return complete || !listed && f.CaughtUp
}

// OpenLedger reads a ledger. If the file is unreadable, it adds a loss, and all replicas count as incomplete.
func OpenLedger(file string, lost *losses.Ledger) *Ledger {
	l := &Ledger{
		file:     file,
		losses:   lost,
		now:      ledgerFile{Complete: map[id.Object]bool{}},
		unsaved:  true,
		missing:  map[id.Object]map[id.Object]bool{},
		required: map[id.Object]map[id.Object]uint64{},
	}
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
		l.saved = &ledgerFile{}
		lost.Add(losses.Unreadable(file, err))
		return l
	}
	l.now.CaughtUp = l.saved.CaughtUp
	l.now.HasData = l.saved.HasData
	maps.Copy(l.now.Complete, l.saved.Complete)
	lost.Add(slices.Collect(maps.Values(l.saved.Losses))...)
	l.unsaved = len(l.saved.Losses) > 0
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
	if err := l.losses.Save(); err != nil { // until then, this file may have their only record
		return err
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
	f.Complete = maps.Clone(f.Complete)
	l.unsaved = false
	for script := range l.missing {
		f.Complete[script] = false
	}
	for script := range l.required {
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
	return l.now.isComplete(script) && l.missing[script] == nil && l.required[script] == nil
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
			delete(l.required, script)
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
	return l.saveIncomplete(object.Script())
}

// saveIncomplete is like save, but does nothing if the file already says that a script is incomplete.
func (l *Ledger) saveIncomplete(script id.Object) error {
	return l.saveUnless(func(saved *ledgerFile) bool { return !saved.isComplete(script) })
}

// require keeps an object's script incomplete until a catch-up of the object that begins later has finished. It
// reports false if the script's copy has already finished, so that a stream of requirements cannot postpone the end.
//
// A restart forgets the requirement, but not that the script is incomplete. All objects that differ are then copied.
func (l *Ledger) require(object id.Object) (bool, error) {
	script := object.Script()
	l.mu.Lock()
	if l.now.isComplete(script) && l.missing[script] == nil {
		l.mu.Unlock()
		return false, nil
	}
	if l.required[script] == nil {
		l.required[script] = map[id.Object]uint64{}
		l.unsaved = true
	}
	l.lastRequirement++
	l.required[script][object] = l.lastRequirement
	l.mu.Unlock()
	return true, l.saveIncomplete(script)
}

// beginCatchUp returns the function to call after an object has caught up with its home. That function ends the
// object's requirement, unless it is newer than the catch-up.
func (l *Ledger) beginCatchUp(object id.Object) (succeeded func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	covered := l.lastRequirement
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		left := l.required[object.Script()]
		if left == nil || left[object] > covered {
			return
		}
		delete(left, object)
		if len(left) == 0 {
			delete(l.required, object.Script())
			l.unsaved = true
		}
	}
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

// missingOf returns the sorted objects that keep a script from being complete.
func (l *Ledger) missingOf(script id.Object) []id.Object {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := slices.Collect(maps.Keys(l.missing[script]))
	all = slices.AppendSeq(all, maps.Keys(l.required[script]))
	slices.Sort(all)
	return slices.Compact(all)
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
