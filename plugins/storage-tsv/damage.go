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

// maxReports is how many bad lines of one file are reported one by one. A log
// that was damaged as a whole must not fill the station's own log, and memory.
const maxReports = 100

// cheapCount is how far into a file a line is counted to. Further on its offset
// alone is reported: a bad line must not cost a pass over a long log.
const cheapCount = 4 << 20

// damage remembers what has been reported, so that reading the same bad line
// again does not report it again.
type damage struct {
	mu    sync.Mutex
	seen  map[string]map[int64]bool // by file: where the lines begin, maxReports and one more at most
	lines atomic.Int64              // reported

	copies   sync.Mutex  // orders the writes of damaged/lines.tsv
	unsynced atomic.Bool // damaged/ has been given names that are not durable yet

	edited atomic.Int64 // lines without checksum that were read; for the start-up report
}

func (d *damage) count() int { return int(d.lines.Load()) }

// note counts a bad line unless it is known. Report says that it is to be
// reported, more that it is the first one too many of its file.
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

// forget is for a file that was replaced: what was noted of its lines is of others.
func (d *damage) forget(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.seen, name)
}

// leaveOut reports a line that cannot be read, once. It stays in its file f. Of one
// file's lines the first maxReports are reported.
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

// whereabouts says where a line stands, for the log.
func whereabouts(name string, f io.ReaderAt, at int64) []any {
	if at > cheapCount {
		return []any{"file", name, "offset", at}
	}
	return []any{"file", name, "line", record.Number(f, at), "offset", at}
}

const damagedHeader = "time\tfile\toffset\tline\twhy\ttext\tcrc\n"

// quarantineBytes reports bytes that are about to be cut off or dropped, and copies them to
// damaged/lines.tsv, durably. Where it gives an error they must stay where they are: it
// would be the only copy. A failed fsync is a vfs.SyncError.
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

// ofFile reports whether an error lies in the file that was used: a directory
// stands under its name, a sector is bad. A full disk or too many open files would
// fail any other file as well. Rights that are missing are no damage: the content
// is whole, and an object that went on without it would answer from a state that
// is not its own. The file stays where it is until somebody repairs its rights, and
// each attempt says which file it is.
func ofFile(err error) bool {
	if _, ok := errors.AsType[vfs.SyncError](err); ok || err == nil {
		return false
	}
	return !slices.ContainsFunc([]syscall.Errno{
		syscall.ENOSPC, syscall.EDQUOT, syscall.EROFS, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EACCES, syscall.EPERM,
	}, func(general syscall.Errno) bool { return errors.Is(err, general) })
}

// retryAfterQuarantine runs an operation on one of an object's files. If the file itself makes it fail, the file is quarantined
// and the operation runs again. One bad file must not block the flusher, because that would eventually stop all objects.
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
		// A new file fails too, so the old one is not to blame. It goes back, over
		// what the attempt left; the rename tells whether that is out of the way.
		_ = s.fs.Remove(name)
		if from != name {
			_ = s.fs.Remove(from)
		}
		return errors.Join(cause, err, s.fs.Rename(quarantined, from))
	}
	return s.finishQuarantine(from, quarantined, t, cause)
}

// giveUp quarantines a file that cannot be used where nothing is to be done again.
func (s *Store) giveUp(o *object, name string, t *mark, cause error) error {
	from, quarantined, err := s.quarantineFile(o, name)
	if err != nil {
		return errors.Join(cause, err)
	}
	t.data = false
	return s.finishQuarantine(from, quarantined, t, cause)
}

// quarantineFile moves a file, or what stands where the file's folder should be,
// to damaged/<kind>-<object>-<n>.
func (s *Store) quarantineFile(o *object, name string) (from, quarantined string, err error) {
	from = name
	what := strings.TrimSuffix(path.Base(name), path.Ext(name))
	if strings.HasPrefix(name, "files/") && path.Base(name) != indexFile {
		what = "file" // its own name may be too long for a part of another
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
	s.log.Error("damage: a file cannot be used; it was quarantined, and a new one is begun in its place", "file", from, "moved_to", quarantined, "error", cause)
	s.damage.unsynced.Store(true)
	return s.syncDamaged()
}

// syncDamaged makes durable what has been moved to damaged/. Where that folder
// cannot be opened, the next checkpoint or import begins with it.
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
