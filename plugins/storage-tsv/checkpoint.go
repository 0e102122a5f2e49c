package storagetsv

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/storage/text"
)

// checkpoint syncs all flushed data, records the checkpoint in objects.tsv, and only then removes the sealed segments.
func (s *Store) checkpoint(sealed []uint64) error {
	if err := s.syncDamaged(); err != nil {
		return err
	}
	if err := s.syncTouched(); err != nil {
		return err
	}
	if err := s.writeRows(); err != nil {
		return err
	}
	covered := slices.Collect(maps.Keys(s.flusher.oversized))
	for o := range s.flusher.touched {
		_, oversized := s.flusher.oversized[o]
		if !oversized && (s.logRetention > 0 || o.touched[logKind].size >= s.logSize) {
			covered = append(covered, o)
		}
		o.touched = [allKinds]mark{}
	}
	clear(s.flusher.touched)
	if err := s.dropSegments(sealed); err != nil {
		return err
	}
	if err := s.maintainLogs(covered); err != nil {
		return err
	}
	return s.forgetRemoved()
}

// syncTouched syncs the files that the flusher wrote, then the directories whose entries changed, then their parents.
func (s *Store) syncTouched() error {
	if len(s.flusher.touched) > s.syncAllAbove {
		if err := s.fs.SyncAll(); !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
	}
	var parents [allKinds]bool
	for o := range s.flusher.touched {
		for k := range allKinds {
			if o.touched[k].data {
				if err := s.syncTable(o, k); err != nil {
					return err
				}
			}
			if o.touched[k].names {
				parents[k] = true
				if err := vfs.UnlessMissing(s.fs.SyncDir(k.dir(o.id))); err != nil {
					return err
				}
			}
		}
	}
	for k := range allKinds {
		if parents[k] {
			if err := s.fs.SyncDir(k.folder()); err != nil {
				return err
			}
		}
	}
	return nil
}

// syncTable syncs one of an object's tables. If the table has become unusable since it was written, syncTable
// quarantines the table, because otherwise every later checkpoint would fail.
func (s *Store) syncTable(o *object, k kind) error {
	o.files.Lock()
	defer o.files.Unlock()
	name := o.table(k).name
	err := vfs.SyncFile(s.fs, name)
	if isFileError(err) {
		return s.quarantine(o, name, &o.touched[k], err)
	}
	return err
}

// writeRows appends the touched objects' rows to objects.tsv. If more than half of the lines would then be stale, it
// rewrites the file instead.
func (s *Store) writeRows() error {
	if len(s.flusher.touched) == 0 {
		return nil
	}
	s.rowsMu.Lock()
	defer s.rowsMu.Unlock()
	s.journalMu.Lock()
	named := s.bootNamed
	s.journalMu.Unlock()
	if err := s.raiseBoot(named); err != nil {
		return err
	}
	if s.flusher.rows+len(s.flusher.touched) > 2*s.objects.len()+1024 {
		return s.rewriteRows(nil)
	}
	var b []byte
	for o := range s.flusher.touched {
		start := len(b)
		o.row = objectRow{o.flushed, o.sizes}
		b = text.Seal(appendRow(b, &o.row), start)
	}
	if _, _, err := s.appendLines(objectsTable, b); err != nil {
		return err
	}
	s.flusher.rows += len(s.flusher.touched)
	return vfs.SyncFile(s.fs, objectsFile)
}

// rewriteRows replaces objects.tsv with one row for each flushed object, except those in omit.
func (s *Store) rewriteRows(omit map[*object]bool) error {
	all := s.objects.all()
	slices.SortFunc(all, func(a, b *object) int { return cmp.Compare(a.id, b.id) })
	b := []byte(objectsHeader)
	rows := 0
	for _, o := range all {
		if o.flushed.edition() == (edition{}) || omit[o] {
			continue
		}
		start := len(b)
		o.row = objectRow{o.flushed, o.sizes}
		b = text.Seal(appendRow(b, &o.row), start)
		rows++
	}
	if err := vfs.Replace(s.fs, objectsFile, b, true); err != nil {
		return err
	}
	s.flusher.rows = rows
	return nil
}

// dropSegments removes sealed segments without syncing the directory. A segment that reappears after a power failure holds
// nothing new, and the removal becomes durable when the next segment is created.
func (s *Store) dropSegments(sealed []uint64) error {
	for _, n := range sealed {
		if err := s.journal.Remove(n); err != nil {
			return err
		}
	}
	s.journalMu.Lock()
	defer s.journalMu.Unlock()
	s.journal.Sealed = s.journal.Sealed[len(sealed):]
	s.journal.Files.Add(-int64(len(sealed)))
	return nil
}
