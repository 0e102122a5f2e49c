package storagetsv

import (
	"bytes"
	"errors"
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
	boot     uint64               // this station's highest boot number in a log entry
	entries  map[*object]entryIDs // log entries that became pending
}

// readJournal replays the journal. Every commit that is not known to be in the object's files becomes pending, as if it
// had just been committed.
func (s *Store) readJournal() error {
	r := &s.start
	*r = replay{s: s, entries: map[*object]entryIDs{}}
	s.journal.Options = journal.Options{FS: s.fs, Log: s.log, Size: s.segmentSize, Always: s.fsync == fsyncAlways, Syncs: s.journal.Syncs}
	var err error
	if r.Found, err = s.journal.Replay(r); err != nil {
		return err
	}
	if err := r.settle(); err != nil {
		return err
	}
	r.entries = nil
	if r.Damaged {
		if err := s.keepUploads(); err != nil {
			return err
		}
	}
	if r.boot >= s.boot {
		s.boot = r.boot + 1
		s.log.Warn("the boot number of the data folder is behind its journal; it goes on from there", "path", s.dir, "boot", s.boot)
	}
	if r.Segments == 0 {
		return nil
	}
	// The rows just read may exist only in the page cache. Make them durable before a checkpoint relies on them to
	// remove segments.
	return s.rewriteRows()
}

// Damage implements journal.Reader.
func (r *replay) Damage(name string, segment []byte, at int64, part []byte, why string) error {
	err := r.s.quarantineBytes(name, bytes.NewReader(segment), at, part, why)
	if err == nil {
		return nil
	}
	return errs.Wrap(errs.Unavailable, "storage.Configure", err,
		"%s: a damaged line of %s in the data folder %s could not be copied to damaged/lines.tsv, and nothing is left out without a copy; make room there or repair that file, and start again.",
		vfs.Says(err), name, r.s.dir)
}

// Apply makes a commit pending unless the files are known to hold it. It accepts gaps in the sequence, which damage can cause.
func (r *replay) Apply(c *storage.Commit) error {
	s := r.s
	if err := storage.CheckCommit(c); err != nil {
		return err
	}
	for i := range c.Files {
		f := &c.Files[i]
		if _, ok := parseUploadID(f.Upload); !f.Deleted && !ok { // the ID becomes part of a path
			return errs.New(errs.Invalid, "no_upload", "There is no upload %q of object %q.", f.Upload, c.Object)
		}
	}
	r.boot = max(r.boot, namedBoot(c, s.station))
	o := s.objects.get(c.Object)
	if o != nil && (c.Sequence <= o.tip.Sequence || c.Incarnation < o.tip.Incarnation) {
		return nil
	}
	if o == nil {
		o = &object{id: c.Object, held: c.Incarnation}
		s.objects.add(o)
	}
	if o.tip.Sequence == 0 {
		o.held = c.Incarnation // keeps the files of an object whose row was lost
	}
	if c.Sequence != o.tip.Sequence+1 {
		s.log.Warn("commits of an object are missing in the journal", "object", c.Object, "from", o.tip.Sequence+1, "to", c.Sequence-1)
	}
	g := staged{tip: o.tip}
	g.apply(c, s.station, 0)
	o.tip = g.tip
	o.pending = append(o.pending, g.changes...)
	if !o.queued {
		o.queued = true
		s.dirt.changed.add(o)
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

// settle reconciles the pending commits with the data that the previous process had already flushed, so that no log
// entry is duplicated and no older value overwrites a newer one.
func (r *replay) settle() error {
	s := r.s
	for o, ids := range r.entries {
		err := s.cutLog(o, ids, r.Lost)
		if ofFile(err) {
			err = s.giveUp(o, o.table(logKind).name, &o.touched[logKind], err)
		}
		if err != nil {
			return err
		}
	}
	if !r.Lost {
		return nil // the journal holds the newest change of each key
	}
	for _, o := range s.dirt.changed.list {
		if err := s.dropOlder(o); err != nil {
			s.log.Error("what the files of an object hold could not be compared with the damaged journal", "object", o.id, "error", err)
		}
	}
	return nil
}

// entryIDs is a set of log entry IDs, formatted as in the first column of a log line.
type entryIDs map[string]bool

// cutLog prevents duplicate log entries after a replay. It truncates the entries of pending commits from the end of
// log.tsv, back to the last valid line that is either not pending or hand-written. Garbage left there by a power cut is
// quarantined.
//
// Pending entries can also precede a line that must be kept, because that line is hand-written or the journal lost its
// commit. They can also be in a closed file, if the object's row was lost. Such entries stay in the log and are removed
// from the pending commits instead.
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
	f, size, err := s.openWhole(name, vfs.Write)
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

// endOfKept returns the offset at which to truncate the log. sure reports that the last remaining entry is not pending,
// which implies that no earlier entry is.
func (s *Store) endOfKept(name string, f vfs.File, size int64, ids entryIDs) (cut int64, sure bool, err error) {
	cut = size
	t := logTable(name)
	t.left = func(f io.ReaderAt, at int64, line []byte) error {
		err := s.quarantineBytes(name, f, at, line, "unreadable behind the last entry that was known to be durable")
		if _, ok := errors.AsType[vfs.SyncError](err); ok {
			return err
		}
		if err != nil {
			return io.EOF // already logged; keep the line, since it has no copy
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

// dropKept removes the pending log lines that are already in the log. It scans at most twice as many lines as are
// pending, plus a margin.
func (s *Store) dropKept(o *object, ids entryIDs) error {
	l, err := s.listLog(o)
	if err != nil {
		return err
	}
	kept, left := entryIDs{}, 2*len(ids)+1000
	t := o.table(logKind)
	t.left = func(io.ReaderAt, int64, []byte) error { left--; return nil } // readers of the log report the damage
	for i := len(l.closed); i >= 0 && left > 0; i-- {
		if i < len(l.closed) {
			t.name = o.closedPath(l.closed[i])
		}
		err := s.eachRow(t, true, func(r row) (bool, error) {
			if left--; left < 0 {
				return true, io.EOF
			}
			_, ok := text.ParseEntry(r.cols, r.how)
			if ok && ids[string(r.cols[0])] {
				kept[string(r.cols[0])] = true
			}
			return ok, nil
		})
		if err = vfs.UnlessMissing(err); ofFile(err) {
			s.log.Error("a file of a log cannot be read", "file", t.name, "error", err)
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
// flushed and then lost from the journal. Overwriting it with older values would leave it partially applied.
func (s *Store) dropOlder(o *object) error {
	keys, files := map[string]hlc.Stamp{}, map[string]hlc.Stamp{}
	hold := func(held map[string]hlc.Stamp, name string, stamp hlc.Stamp) {
		held[name] = stamp
		s.observe(stamp.Time) // never reissue the stamp of a lost commit
	}
	err := s.readState(o, func(v *stateView) error {
		return s.eachChange(v, false, func(c storage.StateChange) { hold(keys, c.Key, c.Stamp) })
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
