package storagetsv

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sort"

	"github.com/dbbasic/station/plugins/storage-tsv/logfile"
	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/storage/text"
)

// A log is read as one sequence of lines: the closed files, then log.tsv, then the exact lines that the flusher will
// append. An entry therefore has a position before it is on disk. The position is an offset in the active file, and it
// carries over into the next file if the active file is closed before the entry is flushed.
//
// A cursor consists of a direction ("n" or "o"), the incarnation, and the file and offset at which the previous page
// ended.

// logPosition is the position of a line: a file index, oldest first, and an offset in that file. Offset 0 precedes the file's
// first entry.
type logPosition struct {
	file int
	at   int64
}

func (p logPosition) compare(q logPosition) int {
	return cmp.Or(cmp.Compare(p.file, q.file), cmp.Compare(p.at, q.at))
}

// logView is a snapshot of a log. It opens closed files on demand.
type logView struct {
	view
	s      *Store
	o      *object
	closed []logfile.Name
	active logfile.Name // name of log.tsv (including pending lines); zero if there are no entries
	files  map[int]*logFile

	removed *removedLogFile

	// For exports, which read the files in order. Guarded by o.files.
	held   map[int]*logFile // files that were opened just before their removal
	opened int              // the number of closed files that the export has opened
}

// logFile is an open log file. The active file includes the pending lines.
type logFile struct {
	path string
	f    vfs.File // nil if the file does not exist yet
	r    io.ReaderAt
	size int64
}

// viewLog returns the log as of a view. The caller has held o.files since taking the view.
func (s *Store) viewLog(o *object, at view) (*logView, error) {
	v := &logView{view: at, s: s, o: o, files: map[int]*logFile{}}
	a := &logFile{path: o.table(logKind).name}
	if v.onDisk {
		l, err := s.listLog(o)
		if err != nil {
			return nil, err
		}
		v.closed, v.removed = l.closed, o.removedLog
		a.f, a.size, err = s.openWhole(logTable(a.path), vfs.Read)
		if vfs.UnlessMissing(err) != nil {
			return nil, err
		}
	}
	v.files[len(v.closed)] = a
	whole := newWholeLog(a.f, a.size, v.pending)
	a.r, a.size = whole, whole.size
	if err := v.nameActive(a); err != nil {
		v.close()
		return nil, err
	}
	return v, nil
}

// wholeLog presents log.tsv followed by the pending lines as one io.ReaderAt. It avoids concatenating the pending
// lines, because there can be many and a page reads only a few.
type wholeLog struct {
	f       vfs.File
	disk    int64 // size of f
	pending [][]byte
	ends    []int64 // end offset of each element of pending
	size    int64
}

func newWholeLog(f vfs.File, size int64, pending []change) *wholeLog {
	w := &wholeLog{f: f, disk: size, size: size, pending: make([][]byte, 0, len(pending)+1), ends: make([]int64, 0, len(pending)+1)}
	if size == 0 {
		w.pending = append(w.pending, []byte(text.LogHeader))
	}
	for i := range pending {
		w.pending = append(w.pending, pending[i].log)
	}
	for _, lines := range w.pending {
		w.size += int64(len(lines))
		w.ends = append(w.ends, w.size)
	}
	return w
}

// ReadAt implements io.ReaderAt.
func (w *wholeLog) ReadAt(b []byte, at int64) (n int, err error) {
	if at < w.disk {
		n = int(min(int64(len(b)), w.disk-at))
		if err := vfs.ReadFull(w.f, b[:n], at); err != nil {
			return 0, err
		}
	}
	i, _ := slices.BinarySearch(w.ends, at+int64(n)+1)
	for ; i < len(w.pending) && n < len(b); i++ {
		lines := w.pending[i]
		n += copy(b[n:], lines[int64(len(lines))-(w.ends[i]-at-int64(n)):])
	}
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// nameActive sets v.active to the name that log.tsv will have once it is closed. The name depends on the file's first entry.
func (v *logView) nameActive(a *logFile) error {
	newest := int64(logfile.NoTime)
	if n := len(v.closed); n > 0 {
		var err error
		if newest, err = v.s.endOfClosed(v.o, v.closed[n-1]); isFileError(err) {
			newest = v.closed[n-1].Time // readers of that file report the error
		} else if err != nil {
			return err
		}
	}
	return v.s.eachTime(a, timePoint{0, newest}, func(_ timePoint, first int64) bool {
		v.active = logfile.After(v.closed, first)
		return false
	})
}

func (v *logView) close() {
	maps.Copy(v.files, v.held)
	for _, f := range v.files {
		if f.f != nil {
			_ = f.f.Close() // read-only
		}
	}
}

// hold opens a file that is about to be removed, if the export has not read that file yet. If the file cannot be held open,
// the export fails with errGone on reaching the file. The caller holds o.files.
func (v *logView) hold(name logfile.Name) {
	i := slices.Index(v.closed, name)
	if i < v.opened || v.held[i] != nil || len(v.held) >= maxHeld {
		return
	}
	path := v.o.closedPath(name)
	f, size, err := v.s.openWhole(logTable(path), vfs.Read)
	if err != nil {
		return
	}
	if v.held == nil {
		v.held = map[int]*logFile{}
	}
	v.held[i] = &logFile{path: path, f: f, r: f, size: size}
}

// done releases a closed file that has been read completely. This is necessary because a log can have more files than the
// process has file descriptors.
func (v *logView) done(i int) {
	if i < v.last() {
		_ = v.files[i].f.Close() // read-only
		delete(v.files, i)
	}
}

// last returns the index of log.tsv.
func (v *logView) last() int { return len(v.closed) }

func (v *logView) endPosition() logPosition { return logPosition{v.last(), v.files[v.last()].size} }

func (v *logView) name(i int) logfile.Name {
	if i < len(v.closed) {
		return v.closed[i]
	}
	return v.active
}

// find returns the index of the named file, or of the next file if the named file has been removed. A name that is newer
// than all files refers to log.tsv, because the time in that file's name can move back to the time of its first entry
// once the earlier files are removed.
func (v *logView) find(n logfile.Name) (i int, there bool) {
	i = sort.Search(len(v.closed), func(i int) bool { return v.closed[i].Compare(n) >= 0 })
	return i, v.name(i).Compare(n) == 0 || i == v.last() && v.active != (logfile.Name{}) && v.active.Compare(n) < 0
}

// errGone means that the files have changed since the view was taken.
var errGone = errors.New("object's files changed during the read")

// open opens one of the view's files. The object's next incarnation could have a file with the same name, so open checks the
// incarnation while holding o.files.
func (v *logView) open(i int) (*logFile, error) {
	if f := v.files[i]; f != nil {
		return f, nil
	}
	o, path := v.o, v.o.closedPath(v.closed[i])
	o.files.Lock()
	defer o.files.Unlock()
	if !v.current() {
		return nil, errGone
	}
	v.opened = i + 1
	if v.held[i] != nil {
		v.files[i] = v.held[i]
		delete(v.held, i)
		return v.files[i], nil
	}
	f, size, err := v.s.openWhole(logTable(path), vfs.Read)
	if errors.Is(err, fs.ErrNotExist) {
		o.log = nil // the file may have been removed externally
		return nil, errGone
	}
	if err != nil {
		return nil, err
	}
	v.files[i] = &logFile{path: path, f: f, r: f, size: size}
	return v.files[i], nil
}

// current reports whether the files still belong to the view's incarnation. The caller holds o.files.
func (v *logView) current() bool {
	now := v.o.snapshot()
	return now.onDisk && now.edition() == v.edition()
}

// fileOf returns the index of the last file that starts before t, or -1 if there is none. The first entry at or after t
// is either in that file or immediately follows it.
func (v *logView) fileOf(t int64) int {
	if v.active != (logfile.Name{}) && v.active.Time < t {
		return v.last()
	}
	return sort.Search(v.last(), func(i int) bool { return v.closed[i].Time >= t }) - 1
}

// seek returns the position of the first entry whose running maximum time is at least t, or the end of the log. It
// reads at most one file, and only part of a closed file that is already indexed.
func (v *logView) seek(t int64) (logPosition, error) {
	i := v.fileOf(t)
	if i < 0 {
		return logPosition{}, nil
	}
	f, err := v.open(i)
	if err != nil {
		return logPosition{}, err
	}
	found, from := logPosition{i, f.size}, timePoint{0, v.name(i).Time}
	if i < v.last() {
		found = logPosition{i + 1, 0}
		if from, err = v.before(i, f, t); err != nil {
			return logPosition{}, err
		}
	}
	return found, v.s.eachTime(f, from, func(m timePoint, newest int64) bool {
		if newest >= t {
			found = logPosition{i, m.at}
		}
		return newest < t
	})
}

// before returns the last point before t in the time index of a closed file.
func (v *logView) before(i int, f *logFile, t int64) (timePoint, error) {
	v.o.files.Lock()
	defer v.o.files.Unlock()
	if !v.current() {
		return timePoint{}, errGone
	}
	if _, err := v.s.listLog(v.o); err != nil {
		return timePoint{}, err
	}
	list, err := v.s.timeIndex(v.o, v.closed[i], f)
	if err != nil {
		return timePoint{}, err
	}
	n := sort.Search(len(list), func(k int) bool { return list[k].newest >= t })
	return list[max(n, 1)-1], nil
}

// eachTime calls use for each entry of a file, starting at from, until use returns false. newest is the running maximum
// of the times up to and including the entry.
func (s *Store) eachTime(f *logFile, from timePoint, use func(m timePoint, newest int64) bool) error {
	lines := record.ReadForward(f.r, from.at, f.size)
	lines.Block = 4 << 10
	return s.eachLine(logTable(f.path), f.r, lines, func(r row) (bool, error) {
		t, ok := text.ParseTime(r.cols[1])
		if r.how == text.ByHand { // only hand-edited lines need full validation
			_, ok = text.ParseEntry(r.cols, r.how)
		}
		if !ok {
			return false, nil
		}
		m := timePoint{r.at, from.newest}
		from.newest = max(from.newest, logfile.Micro(t))
		if !use(m, from.newest) {
			return true, io.EOF
		}
		return true, nil
	})
}
