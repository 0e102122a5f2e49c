package storagetsv

import (
	"bytes"
	"errors"
	"io"

	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/storage/text"
)

// slot identifies one of an object's tables whose damage is a loss. The first slots are the levels of the state.
type slot int

const (
	versionSlot = slot(allLevels) + iota
	indexSlot
	allSlots
)

// tableSizes holds the size of each table in bytes, or 0 if the table need not exist.
type tableSizes [allSlots]int64

func (o *object) slotTable(at slot) table {
	t := table{of: o, slot: at}
	switch at {
	case versionSlot:
		t.name, t.header, t.columns = versionKind.dir(o.id)+"/metadata.tsv", text.VersionsHeader, text.VersionsColumns
	case indexSlot:
		t.name, t.header, t.columns = fileKind.dir(o.id)+"/"+indexFile, text.FilesHeader, text.FilesColumns
	default:
		t.name, t.header, t.columns = o.levelPath(level(at)), text.StateHeader, text.StateColumns
	}
	return t
}

// parses is a callback for eachLine that only validates the lines.
func (at slot) parses(r row) (ok bool, _ error) {
	switch at {
	case versionSlot:
		_, ok = text.ParseVersion(r.cols)
	case indexSlot:
		_, ok = text.ParseFile(r.cols)
	default:
		_, ok = text.ParseChange(r.cols, r.how)
	}
	return ok, nil
}

// isSeal reports whether a line that does not parse is the seal of a state file.
func (at slot) isSeal(line []byte) bool { return at < versionSlot && isSeal(line) }

// findDamage reads all tables of an object, and records their losses.
func (s *Store) findDamage(o *object) error {
	o.files.Lock()
	defer o.files.Unlock()
	for at := slot(0); at < allSlots && o.snapshot().onDisk; at++ {
		t := o.slotTable(at)
		t.onBadLine = func(_ io.ReaderAt, _ int64, line []byte) error {
			if !at.isSeal(line) {
				s.noteBadLine(o.owner(), t.name, line)
			}
			return nil
		}
		if err := vfs.UnlessMissing(s.eachRow(t, false, at.parses)); err != nil {
			return err
		}
	}
	return nil
}

// scrub durably overwrites a table's unreadable lines from the given offset on with newlines, which readers skip. It first quarantines up
// to maxReports of those lines. It returns the table's size, or 0 if the table is missing. The caller excludes the flusher.
func (s *Store) scrub(t table, from int64, why string) (size int64, err error) {
	if there, err := s.exists(t.name); !there {
		return 0, err
	}
	f, err := s.fs.Open(t.name, vfs.Write)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	size, tail, err := record.Ended(f)
	if err == nil && tail != nil && size-int64(len(tail)) >= from {
		size, err = s.repairTail(table{name: t.name}, size, tail)
	}
	if err != nil {
		return 0, err
	}
	removed := 0
	t.onBadLine = func(_ io.ReaderAt, at int64, line []byte) error {
		if at < from || t.slot.isSeal(line) {
			return nil
		}
		removed++
		if removed <= maxReports {
			if err := s.quarantineBytes(t.name, f, at, line, why); err != nil {
				return err
			}
		}
		_, err := f.WriteAt(bytes.Repeat([]byte{'\n'}, len(line)), at)
		return err
	}
	// A hand edit can move a line across the offset. Starting one byte early makes onBadLine skip the rest of that line.
	err = s.eachLine(t, f, record.ReadForward(f, max(from-1, 0), size), t.slot.parses)
	if err != nil || removed == 0 && tail == nil {
		return size, err
	}
	s.damage.forget(t.name)
	return size, f.Sync()
}

// scrubAll removes all damage from an object's tables, and stops expecting the tables that are missing. The caller excludes the flusher.
func (s *Store) scrubAll(o *object) error {
	o.files.Lock()
	defer o.files.Unlock()
	if !o.snapshot().onDisk {
		return nil
	}
	for at := range allSlots {
		size, err := s.scrub(o.slotTable(at), 0, "the operator accepted the loss")
		if err == nil {
			err = s.shrink(o, at, size)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

const afterCheckpoint = "unreadable line after the last checkpoint"

// scrubUnsynced removes the garbage that a power failure left in a replayed object's tables. Everything after a table's checkpointed size
// is also in the journal, so unreadable lines there are not a loss.
func (s *Store) scrubUnsynced(o *object) error {
	for at := slot(recent); at < allSlots && o.snapshot().onDisk; at++ {
		_, err := s.scrub(o.slotTable(at), o.sizes[at], afterCheckpoint)
		if _, ok := errors.AsType[vfs.SyncError](err); ok {
			return err
		}
		if err != nil { // one object must not prevent the startup; its readers report the garbage as a loss
			s.log.Error("cannot check a file for an interrupted write", "file", o.slotTable(at).name, "error", err)
		}
	}
	return nil
}

// shrink durably lowers the size that objects.tsv promises for a table. Call it before removing or compacting the table. The caller holds
// o.files and excludes the flusher.
func (s *Store) shrink(o *object, at slot, size int64) error {
	s.rowsMu.Lock()
	defer s.rowsMu.Unlock()
	r := o.row
	// A merge's new file would look like a leftover unless a row lists it. A touched object gets that row at the next checkpoint.
	_, touched := s.flusher.touched[o]
	unlisted := !touched && at > 0 && at <= slot(recent) && r.sizes[at-1] == 0 && o.sizes[at-1] > 0
	if r.edition() == o.held && (r.sizes[at] > size || unlisted) {
		copy(r.sizes[:recent], o.sizes[:]) // a merge has synced these files, which may hold the table's lines now
		r.sizes[at] = min(o.row.sizes[at], size)
		if _, _, err := s.appendLines(objectsTable, text.Seal(appendRow(nil, &r), 0)); err != nil {
			return err
		}
		s.flusher.rows++
		if err := vfs.SyncFile(s.fs, objectsFile); err != nil {
			return err
		}
		o.row = r
	}
	o.sizes[at] = min(o.sizes[at], size)
	return nil
}
