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

// cheapCount is the largest offset for which a report includes the line number. Counting lines beyond it would cost a
// scan of a long log for each bad line.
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

// note records a bad line unless it is already known. report is true if the caller should report the line. more is true
// for the first line that exceeds maxReports in its file.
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

// leaveOut reports an unreadable line once, up to maxReports lines per file. The line stays in f.
func (s *Store) leaveOut(name string, f io.ReaderAt, at int64, raw []byte, how text.Verdict) {
	report, more := s.damage.note(name, at)
	if more {
		s.log.Warn("damage: and more of this file, left out without a report each", "file", name)
	}
	if report {
		why := "it cannot be read"
		if how == text.Damaged {
			why = "the checksum does not match"
		}
		s.log.Warn("damage: a line is left out; it stays in its file", append(whereabouts(name, f, at), "bytes", len(raw), "why", why)...)
	}
}

// whereabouts returns log attributes that locate a line.
func whereabouts(name string, f io.ReaderAt, at int64) []any {
	if at > cheapCount {
		return []any{"file", name, "offset", at}
	}
	return []any{"file", name, "line", record.Number(f, at), "offset", at}
}

const damagedHeader = "time\tfile\toffset\tline\twhy\ttext\tcrc\n"

// quarantineBytes reports bytes that are about to be discarded and durably copies them to damaged/lines.tsv. If it
// returns an error, the caller must leave the bytes in place, since there is no copy. A failed fsync is returned as a
// vfs.SyncError.
func (s *Store) quarantineBytes(name string, f io.ReaderAt, at int64, raw []byte, why string) error {
	s.damage.lines.Add(1)
	where := whereabouts(name, f, at)
	s.log.Warn("damage: left out, a copy is in damaged/lines.tsv", append(where, "bytes", len(raw), "why", why)...)
	b := append(text.AppendTime(nil, time.Now()), '\t')
	b = append(text.Append(b, name), '\t')
	b = append(text.AppendNumber(b, uint64(at)), '\t')
	if at <= cheapCount {
		b = text.AppendNumber(b, uint64(record.Number(f, at)))
	}
	b = append(text.Append(append(b, '\t'), why), '\t')
	err := s.keepCopy(text.Seal(text.Append(b, raw), 0))
	if err != nil {
		s.log.Error("the copy of a damaged line could not be written", append(where, "error", err)...)
	}
	return err
}

func (s *Store) keepCopy(line []byte) error {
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

// ofFile reports whether err is specific to one file, such as a bad sector or a directory in the file's place. Errors
// such as a full disk or too many open files are not, since they would affect any file.
//
// Permission errors do not count either. The content is intact, and an object that continued without it would serve the
// wrong state. The file stays in place until the operator fixes its permissions, and each failed attempt names the
// file.
func ofFile(err error) bool {
	if _, ok := errors.AsType[vfs.SyncError](err); ok || err == nil {
		return false
	}
	return !slices.ContainsFunc([]syscall.Errno{
		syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EACCES, syscall.EPERM,
	}, func(general syscall.Errno) bool { return errors.Is(err, general) })
}

// retryAfterQuarantine runs an operation on one of an object's files. If the file itself makes it fail, the file is
// quarantined and the operation runs again. One bad file must not block the flusher, because that would eventually stop
// all objects.
func (s *Store) retryAfterQuarantine(o *object, name string, t *mark, do func() error) error {
	cause := do()
	if !ofFile(cause) {
		return cause
	}
	from, quarantined, err := s.quarantineFile(o, name)
	if err != nil {
		return errors.Join(cause, err)
	}
	if err := do(); err != nil {
		// A new file fails too, so the old one was not the cause. Restore it. If the leftovers of the retry cannot be
		// removed and are in the way, the rename reports that.
		_ = s.fs.Remove(name)
		if from != name {
			_ = s.fs.Remove(from)
		}
		return errors.Join(cause, err, s.fs.Rename(quarantined, from))
	}
	return s.finishQuarantine(from, quarantined, t, cause)
}

// giveUp quarantines an unusable file when there is no operation to retry.
func (s *Store) giveUp(o *object, name string, t *mark, cause error) error {
	from, quarantined, err := s.quarantineFile(o, name)
	if err != nil {
		return errors.Join(cause, err)
	}
	t.data = false
	return s.finishQuarantine(from, quarantined, t, cause)
}

// quarantineFile moves a file to damaged/<kind>-<object>-<n>. If the file's parent is not a directory, it moves the
// parent instead.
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

// finishQuarantine logs the quarantine, and makes the new name durable before a checkpoint can make the loss of the old one durable.
func (s *Store) finishQuarantine(from, quarantined string, t *mark, cause error) error {
	t.names = true
	s.log.Error("damage: a file cannot be used; it was quarantined, and a new one is begun in its place",
		"file", from, "moved_to", quarantined, "error", cause)
	s.damage.unsynced.Store(true)
	return s.syncDamaged()
}

// syncDamaged makes moves into damaged/ durable. If that folder cannot be opened, the next checkpoint or import tries
// again first.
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
