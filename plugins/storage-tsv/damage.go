package storagetsv

import (
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/storage/text"
)

// maxReports limits how many bad lines are reported per file, so that a badly damaged file cannot flood the station's
// log or exhaust memory.
const maxReports = 100

// cheapCount is the largest offset for which a report includes the line number. Counting lines beyond that offset would mean
// scanning a long log for each bad line.
const cheapCount = 4 << 20

// damage tracks reported damage, so that each bad line is reported only once.
type damage struct {
	mu    sync.Mutex
	seen  map[string]map[int64]bool // offsets of bad lines by file, at most maxReports+1 each
	lines atomic.Int64              // number of bad lines reported

	copies   sync.Mutex  // serializes writes to damaged/lines.tsv
	unsynced atomic.Bool // damaged/ has entries that are not durable yet

	edited atomic.Int64 // number of lines read without a checksum, for the startup summary
}

func (d *damage) count() int { return int(d.lines.Load()) }

// note records a bad line unless the line is already known. The report result is true if the caller should report the line.
// The more result is true for the first bad line beyond a file's maxReports limit.
func (d *damage) note(name string, at int64) (report, more bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	known := d.seen[name]
	if known[at] || len(known) > maxReports {
		return false, false
	}
	if known == nil {
		known = map[int64]bool{}
		d.seen[name] = known
	}
	known[at] = true
	d.lines.Add(1)
	more = len(known) > maxReports
	return !more, more
}

// forget discards the recorded offsets of a file that has been replaced.
func (d *damage) forget(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.seen, name)
}

// reportBadLine reports an unreadable line once, up to maxReports lines per file. The line stays in f.
func (s *Store) reportBadLine(name string, f io.ReaderAt, at int64, raw []byte, how text.Verdict) {
	report, more := s.damage.note(name, at)
	if more {
		s.log.Warn("damage: too many bad lines; skipping further ones without logging them", "file", name)
	}
	if report {
		why := "the line cannot be parsed"
		if how == text.Damaged {
			why = "the checksum does not match"
		}
		attrs := append(lineAttrs(name, f, at), "bytes", len(raw), "why", why)
		s.log.Warn("damage: skipped a bad line, which remains in the file", attrs...)
	}
}

// lineAttrs returns log attributes that locate a line.
func lineAttrs(name string, f io.ReaderAt, at int64) []any {
	if at > cheapCount {
		return []any{"file", name, "offset", at}
	}
	return []any{"file", name, "line", record.Number(f, at), "offset", at}
}

const damagedHeader = "time\tfile\toffset\tline\twhy\ttext\tcrc\n"

// quarantineBytes reports bytes that are about to be discarded and durably copies them to damaged/lines.tsv. On error, the
// caller must leave the bytes in place, since there is no copy. A failed fsync is returned as a vfs.SyncError.
func (s *Store) quarantineBytes(name string, f io.ReaderAt, at int64, raw []byte, why string) error {
	s.damage.lines.Add(1)
	where := lineAttrs(name, f, at)
	s.log.Warn("damage: moving bad data to damaged/lines.tsv", append(where, "bytes", len(raw), "why", why)...)
	b := append(text.AppendTime(nil, time.Now()), '\t')
	b = append(text.Append(b, name), '\t')
	b = append(text.AppendNumber(b, uint64(at)), '\t')
	if at <= cheapCount {
		b = text.AppendNumber(b, uint64(record.Number(f, at)))
	}
	b = append(text.Append(append(b, '\t'), why), '\t')
	err := s.saveDamagedLine(text.Seal(text.Append(b, raw), 0))
	if err != nil {
		s.log.Error("cannot save a copy of a damaged line", append(where, "error", err)...)
	}
	return err
}

func (s *Store) saveDamagedLine(line []byte) error {
	s.damage.copies.Lock()
	defer s.damage.copies.Unlock()
	if err := s.fs.Mkdir("damaged"); err != nil {
		return err
	}
	f, err := s.fs.Open("damaged/lines.tsv", vfs.Write)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return err
	}
	if size == 0 {
		line = append([]byte(damagedHeader), line...)
	}
	if _, err = f.WriteAt(line, size); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	if err := s.fs.SyncDir("damaged"); err != nil {
		return err
	}
	return s.fs.SyncDir(".")
}

// isFileError reports whether err is specific to one file, such as a bad sector or a directory in the file's place. Errors
// such as a full disk or too many open files do not count, since they would affect any file.
//
// Permission errors do not count either. The content is intact, and an object that continued without it would serve the
// wrong state. The file stays in place until the operator fixes its permissions, and every resulting error names the
// file.
func isFileError(err error) bool {
	if _, ok := errors.AsType[vfs.SyncError](err); ok || err == nil {
		return false
	}
	return !slices.ContainsFunc([]syscall.Errno{
		syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EACCES, syscall.EPERM,
	}, func(general syscall.Errno) bool { return errors.Is(err, general) })
}

// retryAfterQuarantine runs an operation on one of an object's files. If the operation fails because of the file itself, the
// file is quarantined and the operation is retried. One bad file must not block the flusher, because a blocked flusher
// would eventually stall all objects.
func (s *Store) retryAfterQuarantine(o *object, name string, t *mark, do func() error) error {
	cause := do()
	if !isFileError(cause) {
		return cause
	}
	from, quarantined, err := s.quarantineFile(o, name)
	if err != nil {
		return errors.Join(cause, err)
	}
	if err := do(); err != nil {
		// The operation also fails with a new file, so the old file was not the cause and is restored. If the retry left
		// something in the way that cannot be removed, the rename returns an error.
		_ = s.fs.Remove(name)
		if from != name {
			_ = s.fs.Remove(from)
		}
		return errors.Join(cause, err, s.fs.Rename(quarantined, from))
	}
	return s.finishQuarantine(from, quarantined, t, cause)
}

// quarantine moves an unusable file to damaged/. Use it when there is no operation to retry.
func (s *Store) quarantine(o *object, name string, t *mark, cause error) error {
	from, quarantined, err := s.quarantineFile(o, name)
	if err != nil {
		return errors.Join(cause, err)
	}
	t.data = false
	return s.finishQuarantine(from, quarantined, t, cause)
}

// quarantineFile moves a file to damaged/<kind>-<object>-<n>. If the file's parent is not a directory, the parent is
// moved instead.
func (s *Store) quarantineFile(o *object, name string) (from, quarantined string, err error) {
	from = name
	what := strings.TrimSuffix(path.Base(name), path.Ext(name))
	if strings.HasPrefix(name, "files/") && path.Base(name) != indexFile {
		what = "file" // the original name may be too long to embed in another
	}
	if _, err := s.fs.ReadDir(path.Dir(name)); errors.Is(err, syscall.ENOTDIR) {
		from = path.Dir(name)
		what = path.Dir(from)
	}
	quarantined, err = s.moveToQuarantine(from, what+"-"+string(o.id))
	return from, quarantined, err
}

// moveToQuarantine moves a file or folder to an unused name in damaged/.
func (s *Store) moveToQuarantine(from, begin string) (quarantined string, err error) {
	if err := s.fs.Mkdir("damaged"); err != nil {
		return "", err
	}
	names, err := s.fs.ReadDir("damaged")
	if err != nil {
		return "", err
	}
	n := 1
	for slices.Contains(names, fmt.Sprintf("%s-%d", begin, n)) {
		n++
	}
	quarantined = fmt.Sprintf("damaged/%s-%d", begin, n)
	return quarantined, s.fs.Rename(from, quarantined)
}

// finishQuarantine logs the quarantine and syncs the new name. The sync must happen before a checkpoint makes the removal
// of the old name durable.
func (s *Store) finishQuarantine(from, quarantined string, t *mark, cause error) error {
	t.names = true
	s.log.Error("damage: quarantined an unusable file; a new file will replace it",
		"file", from, "moved_to", quarantined, "error", cause)
	s.damage.unsynced.Store(true)
	return s.syncDamaged()
}

// syncDamaged makes moves into damaged/ durable. If that folder cannot be opened, the next checkpoint or import
// starts by retrying the sync.
func (s *Store) syncDamaged() error {
	if !s.damage.unsynced.Swap(false) {
		return nil
	}
	err := errors.Join(s.fs.SyncDir("damaged"), s.fs.SyncDir("."))
	if err != nil {
		s.damage.unsynced.Store(true)
	}
	return err
}
