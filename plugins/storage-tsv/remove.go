package storagetsv

import (
	"errors"
	"io/fs"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/id"
)

// This file reclaims the space of removed objects. See "Removing an object" in DESIGN.md.

// forgetShare delays the rewrite of objects.tsv until it drops one row in this many, which bounds the cost of each removal.
const forgetShare = 64

// removeFolders removes the folders of a removed object after wipe has emptied them. The caller holds o.files.
func (s *Store) removeFolders(o *object) error {
	for k := range allKinds {
		o.touched[k].names = true
	}
	for k := range fileKind {
		if err := s.removeIfEmpty(k.dir(o.id)); err != nil {
			return err
		}
	}
	return s.removeFilesFolder(o.id)
}

// removeIfEmpty removes a folder unless it holds files, which an operator may have put there.
func (s *Store) removeIfEmpty(dir string) error {
	err := s.fs.Remove(dir)
	if errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) { // ErrExist includes ENOTEMPTY
		return nil
	}
	if isFileError(err) { // one bad folder must not block the flusher
		s.log.Error("cannot remove the folder of a removed object", "folder", dir, "error", err)
		return nil
	}
	return err
}

// removeFilesFolder removes an object's files folder, unless the folder holds files or uploads that are still usable.
func (s *Store) removeFilesFolder(name id.Object) error {
	s.uploads.preparing.Lock()
	defer s.uploads.preparing.Unlock()
	if s.uploads.has(name) { // an upload may be about to create its file
		return nil
	}
	delete(s.uploads.ready, name)
	dir := fileKind.dir(name)
	left, err := s.staleUploads(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, n := range left {
		err = errors.Join(err, vfs.UnlessMissing(s.fs.Remove(dir+"/"+n)))
	}
	if isFileError(err) { // one bad folder must not block the flusher
		s.log.Error("cannot empty the folder of a removed object", "folder", dir, "error", err)
		return nil
	}
	if err != nil {
		return err
	}
	return s.removeIfEmpty(dir)
}

// forgetRemoved drops removed objects from objects.tsv and from memory. It runs at the end of a checkpoint.
func (s *Store) forgetRemoved() error {
	if len(s.flusher.removed) == 0 {
		return nil
	}
	err := s.dropEndedLosses() // first, because a forgotten object starts again without removals
	if err == nil {
		err = s.dropRemovedRows()
	}
	if vfs.IsFull(err) { // failing would block the commits that free space
		s.log.Warn("cannot compact objects.tsv; will retry", "error", err)
		return nil
	}
	return err
}

func (s *Store) dropRemovedRows() error {
	s.rowsMu.Lock()
	defer s.rowsMu.Unlock()
	gone := s.forgettable()
	if len(gone) == 0 || len(gone)*forgetShare < s.objects.len() {
		return nil
	}
	// A segment that reappeared after a power failure would bring back an object that has no row.
	if err := s.fs.SyncDir("journal"); err != nil {
		return err
	}
	// The next startup must not miss the rows, or the stamps in them.
	rows := s.countRows()
	s.rows = min(s.rows, rows-min(rows, uint64(len(gone))))
	if err := s.writeStation(); err != nil {
		return err
	}
	if err := s.rewriteRows(gone); err != nil {
		return err
	}
	s.journalMu.Lock()
	defer s.journalMu.Unlock()
	for o := range gone {
		o.row = objectRow{}
		if o.snapshot().all == 0 && !s.importing[o.id] { // otherwise the ID is in use again
			s.objects.forget(o)
			delete(s.flusher.removed, o)
		}
	}
	return nil
}

// forgettable returns the removed objects that have no commits left in the journal. The caller holds rowsMu.
func (s *Store) forgettable() map[*object]bool {
	s.journalMu.Lock()
	oldest := s.journal.Oldest()
	s.journalMu.Unlock()
	gone := map[*object]bool{}
	for o, segment := range s.flusher.removed {
		if o.flushed.exists() {
			delete(s.flusher.removed, o)
		} else if segment < oldest {
			gone[o] = true
		}
	}
	return gone
}

// countRows returns the number of objects that have a row in objects.tsv. The caller holds rowsMu or has stopped all other work.
func (s *Store) countRows() (n uint64) {
	for _, o := range s.objects.all() {
		if o.row.Object != "" {
			n++
		}
	}
	return n
}
