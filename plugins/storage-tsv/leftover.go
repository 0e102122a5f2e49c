package storagetsv

import (
	"crypto/sha256"
	"errors"
	"io"
	"path"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// This file finds the tables that remain if a data folder is copied over another one. See "Losses" in DESIGN.md.

// markUnchecked decides, after the replay, which of each object's tables may be leftovers.
func (s *Store) markUnchecked() {
	for _, o := range s.objects.all() {
		o.unchecked = allSlots
		if o.queued { // the journal explains the tables that the flusher appends to
			o.unchecked = slot(recent)
		}
		newFolder := o.queued && max(o.sizes[base], o.sizes[middle], o.sizes[recent]) == 0 // which may not be durable yet
		if s.rowsRebuilt && !newFolder {                                                   // the object's row may be an outdated one
			s.expectTables(o, o.unchecked)
		}
	}
}

// dropLeftovers quarantines the tables that neither an object's row nor the journal explains, and records them as losses. It does its
// work once, before the first use of any of the object's tables. The caller holds o.files.
func (s *Store) dropLeftovers(o *object) error {
	unchecked := o.unchecked
	if unchecked == 0 || !o.snapshot().onDisk {
		return nil
	}
	o.unchecked = 0                          // the check itself opens tables
	for at := unchecked - 1; at >= 0; at-- { // newer levels first
		if o.sizes[at] > 0 {
			continue
		}
		if err := s.dropIfLeftover(o.slotTable(at)); err != nil {
			o.unchecked = unchecked
			return err
		}
	}
	return nil
}

// dropOrphans quarantines the folders that a new object finds tables in, before its first flush. The tables belong to no object, so neither
// does the loss. The caller holds o.files.
func (s *Store) dropOrphans(o *object) error {
	for at := slot(0); at < allSlots && o.held == (edition{}); at++ {
		name := o.slotTable(at).name
		if there, _ := s.exists(name); !there { // the flush deals with a table that cannot be opened
			continue
		}
		if err := s.recordLoss(owner{}, name, name+" belonged to no object, and was moved to damaged/"); err != nil {
			return err
		}
		if at != indexSlot { // the folder of the files may hold the new object's uploads
			name = path.Dir(name)
		}
		if err := s.quarantine(o, name, &mark{}, errors.New("objects.tsv does not list the object")); err != nil {
			return err
		}
		if err := s.fs.SyncDir(path.Dir(name)); err != nil {
			return err
		}
	}
	return nil
}

// dropIfLeftover checks a table that its object's row does not list. The table stays if an operator wrote it or if it makes no difference.
func (s *Store) dropIfLeftover(t table) error {
	matters, byHand := false, false
	t.onBadLine = func(io.ReaderAt, int64, []byte) error { return nil }
	err := s.eachRow(t, false, func(r row) (bool, error) {
		ok, _ := t.slot.parses(r)
		matters, byHand = matters || ok, byHand || ok && r.how == text.ByHand
		return ok, nil
	})
	if isFileError(err) || byHand && t.slot >= slot(recent) { // the table is missing, or its readers will fail too
		return nil
	}
	if err == nil && matters && t.slot < versionSlot {
		matters, err = s.changesState(t.of, level(t.slot))
	}
	if isFileError(err) { // an unreadable file explains nothing
		matters, err = true, nil
	}
	if err != nil || !matters {
		return err
	}
	what := t.name + " does not belong to this copy of the data folder, and was moved to damaged/"
	if err := s.recordLoss(t.of.owner(), t.name, what); err != nil {
		return err
	}
	if err := s.quarantine(t.of, t.name, &mark{}, errors.New("neither objects.tsv nor the journal explains the file")); err != nil {
		return err
	}
	return s.fs.SyncDir(path.Dir(t.name)) // otherwise the file could return after its loss was accepted
}

// changesState reports whether an object's state depends on a level. It never depends on a file that an interrupted merge has left
// behind, because the other files and the journal hold the same values or newer ones.
func (s *Store) changesState(o *object, l level) (bool, error) {
	v, err := s.viewState(o, o.snapshot())
	if err != nil {
		return true, err
	}
	defer v.close()
	with := *v
	for older := range l {
		if o.sizes[older] == 0 { // two leftovers must not explain each other
			with.files[older] = stateFile{}
		}
	}
	without := with
	without.files[l] = stateFile{}
	a, errWith := s.hashState(&with)
	b, errWithout := s.hashState(&without)
	return a != b, errors.Join(errWith, errWithout)
}

func (s *Store) hashState(v *stateView) (string, error) {
	h := sha256.New()
	err := s.eachKept(v, func(c storage.StateChange) error {
		_, err := h.Write(append(text.AppendChange(nil, &c), '\n'))
		return err
	})
	return string(h.Sum(nil)), err
}
