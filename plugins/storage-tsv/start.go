package storagetsv

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/dbbasic/station/plugins/storage-tsv/journal"
	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// replay is the journal.Reader used at startup.
type replay struct {
	journal.Found
	s        *Store
	replayed int                  // number of commits replayed
	boot     uint64               // highest boot number found in this station's log entries
	entries  map[*object]entryIDs // log entries that became pending
}

// readJournal replays the journal. Unless a commit is known to be in the object's files already, the commit becomes
// pending, as if it had just been made.
func (s *Store) readJournal() error {
	r := &s.start
	*r = replay{s: s, entries: map[*object]entryIDs{}}
	s.journal.Options = journal.Options{
		FS: s.fs, Log: s.log, Size: s.segmentSize, Always: s.fsync == fsyncAlways, Syncs: s.journal.Syncs,
	}
	var err error
	r.Found, err = s.journal.Replay(r)
	if err != nil {
		return err
	}
	if err := r.reconcile(); err != nil {
		return err
	}
	r.entries = nil
	s.markUnchecked()
	if r.Damaged {
		if err := s.quarantineUploads(); err != nil {
			return err
		}
	}
	if r.boot >= s.boot {
		s.boot = r.boot + 1
		s.log.Warn("stored boot number is out of date; continuing from the one in the journal", "path", s.dir, "boot", s.boot)
	}
	// The rows just read may exist only in the page cache. Make them durable now, because a checkpoint assumes that
	// they are on disk when it removes journal segments, and so does a merge when it removes a table.
	if r.Segments == 0 && !s.rowsRebuilt {
		return vfs.SyncFile(s.fs, objectsFile)
	}
	return s.rewriteRows(nil)
}

// Damage implements journal.Reader.
func (r *replay) Damage(name string, segment []byte, at int64, part []byte, why string) error {
	err := r.s.quarantineBytes(name, bytes.NewReader(segment), at, part, why)
	if err == nil {
		err = r.s.recordLoss(owner{}, name, name+" was damaged ("+why+")")
	}
	if err == nil {
		return nil
	}
	return errs.Wrap(errs.Unavailable, "storage.Configure", err,
		"%s. A damaged line in %s (data folder %s) could not be saved to damaged/lines.tsv. "+
			"Free some disk space or repair the damaged line, then restart the station.",
		vfs.Describe(err), name, r.s.dir)
}

// Missing implements journal.Reader.
func (r *replay) Missing(name string) error {
	return r.s.recordLoss(owner{}, name, "the commits in "+name+" are missing")
}

// Apply marks a commit as pending unless it is known to be in the object's files already. Gaps in the sequence numbers
// are allowed, because journal damage can cause them.
func (r *replay) Apply(c *storage.Commit, removals uint64) error {
	s := r.s
	if err := storage.CheckCommit(c); err != nil {
		return err
	}
	for i := range c.Files {
		f := &c.Files[i]
		if _, ok := parseUploadID(f.Upload); !f.Deleted && !ok { // the ID becomes part of a path
			return errs.New(errs.Invalid, "no_upload", "Upload %q of object %q does not exist.", f.Upload, c.Object)
		}
	}
	r.boot = max(r.boot, namedBoot(c, s.station))
	o, of := s.object(c.Object), edition{removals, c.Incarnation}
	g := staged{tip: o.tip}
	if g.tip.edition().after(of) || removals == g.tip.removals && c.Sequence <= g.tip.Sequence {
		return nil
	}
	removed := g.tip.removals > 0 && !g.tip.exists()
	if g.tip.Sequence == 0 && !removed { // keep the files and the newest version of an object whose row was lost
		o.held, g.tip.removals, g.tip.Incarnation = of, removals, c.Incarnation
	}
	if removals > g.tip.removals { // the removal was lost from the journal
		g.tip.restart(removals)
	}
	if c.Sequence != g.tip.Sequence+1 {
		s.log.Warn("commits are missing from the journal", "object", c.Object, "from", g.tip.Sequence+1, "to", c.Sequence-1)
		s.objects.setTip(o, g.tip) // noteLoss ignores unknown objects
		s.noteLoss(owner{o.id, of}, missingCommits, lostLines,
			fmt.Sprintf("commits %d to %d are missing from the journal", g.tip.Sequence+1, c.Sequence-1))
	}
	g.apply(c, s.station, 0)
	s.objects.setTip(o, g.tip)
	o.pending = append(o.pending, g.changes...)
	if !o.queued {
		o.queued = true
		s.queues.changed.add(o)
		// The previous process may have created files without syncing their directories.
		for k := range o.touched {
			o.touched[k].names = true
		}
	}
	s.observe(o.tip.high)
	r.replayed++
	if len(c.Entries) > 0 && r.entries[o] == nil {
		r.entries[o] = entryIDs{}
	}
	for i := range c.Entries {
		r.entries[o][c.Entries[i].ID.String()] = true
	}
	return nil
}

// reconcile checks the pending commits against the data that the previous process had already flushed, so that no log
// entry is duplicated and no older value overwrites a newer one.
func (r *replay) reconcile() error {
	s := r.s
	if err := s.saveLosses(); err != nil { // the next checkpoint hides the gaps that Apply found
		return err
	}
	for _, o := range s.queues.changed.list {
		if err := s.scrubUnsynced(o); err != nil {
			return err
		}
	}
	for o, ids := range r.entries {
		err := s.cutLog(o, ids, r.Lost)
		if isFileError(err) {
			err = s.quarantine(o, o.table(logKind).name, &o.touched[logKind], err)
		}
		if err != nil {
			return err
		}
	}
	if !r.Lost {
		return nil // the journal holds the newest change to each key
	}
	for _, o := range s.queues.changed.list {
		if err := s.dropOlder(o); err != nil {
			s.log.Error("cannot compare the object's files with the damaged journal", "object", o.id, "error", err)
		}
	}
	return nil
}

// entryIDs is a set of log entry IDs, formatted as in the first column of a log line.
type entryIDs map[string]bool

// cutLog prevents duplicate log entries after a replay. It truncates log.tsv after the last valid line that is either
// hand-written or not part of a pending commit. Any garbage that a power failure left at the end of the file is
// quarantined.
//
// Truncation cannot remove every pending entry. An entry may precede a line that must be kept (a hand-written line, or
// a line whose commit was lost from the journal). If the object's row was lost, an entry may also be in a closed log
// file. Such entries stay in the log and are removed from the pending commits instead.
func (s *Store) cutLog(o *object, ids entryIDs, journalDamaged bool) error {
	if !o.snapshot().onDisk {
		return nil // the log belongs to an older incarnation, and the flusher will remove it
	}
	name := o.table(logKind).name
	if there, err := s.exists(name); err != nil {
		return err
	} else if !there { // avoid creating log.tsv
		return s.dropKept(o, ids)
	}
	f, size, err := s.openWhole(logTable(name), vfs.Write)
	if err != nil {
		return err
	}
	defer f.Close()
	cut, sure, err := s.endOfKept(name, f, size, ids)
	if err == nil && cut < size {
		err = f.Truncate(cut)
	}
	if err != nil || sure && !journalDamaged {
		return err
	}
	return s.dropKept(o, ids)
}

// endOfKept returns the offset at which to truncate the log. sure is true if the last remaining entry is not pending,
// which implies that no earlier entry is pending either.
func (s *Store) endOfKept(name string, f vfs.File, size int64, ids entryIDs) (cut int64, sure bool, err error) {
	cut = size
	t := logTable(name)
	t.onBadLine = func(f io.ReaderAt, at int64, line []byte) error {
		err := s.quarantineBytes(name, f, at, line, "unreadable line after the last durable entry")
		if _, ok := errors.AsType[vfs.SyncError](err); ok {
			return err
		}
		if err != nil {
			return io.EOF // the error is already logged; keep the line, since it could not be quarantined
		}
		cut = at
		return nil
	}
	err = s.eachLine(t, f, record.ReadBackward(f, 0, size), func(r row) (bool, error) {
		if _, ok := text.ParseEntry(r.cols, r.how); !ok {
			return false, nil
		}
		sure = r.how == text.Whole && !ids[string(r.cols[0])]
		if sure || r.how == text.ByHand {
			return true, io.EOF
		}
		cut = r.at
		return true, nil
	})
	return cut, sure, err
}

// dropKept removes entries from the pending commits if they are already in the log. It scans at most twice as many
// lines as there are pending entries, plus a margin.
func (s *Store) dropKept(o *object, ids entryIDs) error {
	l, err := s.listLog(o)
	if err != nil {
		return err
	}
	kept, left := entryIDs{}, 2*len(ids)+1000
	t := o.table(logKind)
	t.onBadLine = func(io.ReaderAt, int64, []byte) error { left--; return nil } // readers of the log report the damage
	for i := len(l.closed); i >= 0 && left > 0; i-- {
		if i < len(l.closed) {
			t.name = o.closedPath(l.closed[i])
		}
		err := s.eachRow(t, true, func(r row) (bool, error) {
			left--
			if left < 0 {
				return true, io.EOF
			}
			_, ok := text.ParseEntry(r.cols, r.how)
			if ok && ids[string(r.cols[0])] {
				kept[string(r.cols[0])] = true
			}
			return ok, nil
		})
		if err = vfs.UnlessMissing(err); isFileError(err) {
			s.log.Error("cannot read log file", "file", t.name, "error", err)
		} else if err != nil {
			return err
		}
	}
	if len(kept) == 0 {
		return nil
	}
	for i := range o.pending {
		var lines []byte
		for line := range bytes.Lines(o.pending[i].log) {
			if name, _, _ := bytes.Cut(line, []byte{'\t'}); !kept[string(name)] {
				lines = append(lines, line...)
			}
		}
		o.pending[i].log = lines
	}
	return nil
}

// dropOlder removes the pending changes for which the files already have a newer value. This happens if a commit was
// flushed and then lost from the journal. Writing the older values would partially undo that commit.
func (s *Store) dropOlder(o *object) error {
	keys, files := map[string]hlc.Stamp{}, map[string]hlc.Stamp{}
	hold := func(held map[string]hlc.Stamp, name string, stamp hlc.Stamp) {
		held[name] = stamp
		s.observe(stamp.Time) // never reissue the stamp of a lost commit
	}
	err := s.readState(o, func(v *stateView) error {
		return s.eachChange(v, false, func(c storage.StateChange) error {
			hold(keys, c.Key, c.Stamp)
			return nil
		})
	})
	v := o.snapshot()
	if v.onDisk { // no lock needed during startup
		err = errors.Join(err, s.eachFile(o.table(fileKind), func(g storage.File) { hold(files, g.Name, g.Stamp) }))
	}
	for i := range v.pending {
		p := &v.pending[i]
		p.state = slices.DeleteFunc(p.state, func(c storage.StateChange) bool { return keys[c.Key].Compare(c.Stamp) > 0 })
		p.files = slices.DeleteFunc(p.files, func(c storage.FileChange) bool { return files[c.Name].Compare(c.Stamp) > 0 })
	}
	return err
}
