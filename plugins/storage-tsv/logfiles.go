package storagetsv

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/logfile"
	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
)

// logFiles caches information about a log's files.
type logFiles struct {
	closed []logfile.Name               // oldest first; elements are immutable
	times  map[logfile.Name][]timePoint // time index of each file that has been searched by time
	sizes  []int64                      // sizes of the first closed files; see closedLogSize
	stale  []logfile.Name               // files that trimming has dropped from the log but not yet removed
}

// timePoint is a point in the time index of a closed file. It holds the offset of an entry or of the end of the file, and
// the running maximum of the entry times before that offset.
type timePoint struct{ at, newest int64 }

// listLog returns a log's files, reading the directory if the list is not cached. The caller holds o.files.
func (s *Store) listLog(o *object) (*logFiles, error) {
	if o.log != nil {
		return o.log, nil
	}
	names, err := s.fs.ReadDir(logKind.dir(o.id))
	if err := vfs.UnlessMissing(err); err != nil {
		return nil, err
	}
	l := &logFiles{times: map[logfile.Name][]timePoint{}}
	for _, file := range names {
		base, ok := strings.CutSuffix(file, ".tsv")
		if n, is := logfile.Parse(base); ok && is {
			l.closed = append(l.closed, n)
		}
	}
	slices.SortFunc(l.closed, func(a, b logfile.Name) int { return cmp.Or(a.Compare(b), cmp.Compare(a.Trimmed, b.Trimmed)) })
	for i, name := range slices.Backward(l.closed) {
		if name.Trimmed > 0 { // the log starts at the newest trimmed file
			l.stale, l.closed = l.closed[:i], l.closed[i:]
			break
		}
	}
	o.log = l
	return l, nil
}

// flushLog appends the pending entries to log.tsv.
func (s *Store) flushLog(o *object, pending []change) error {
	b := s.flusher.buf[:0]
	for i := range pending {
		b = append(b, pending[i].log...)
	}
	s.flusher.buf = b
	if len(b) > 0 && o.touched[logKind].size == 0 {
		// If log.tsv was closed, the rename must be durable before the name is reused.
		if there, err := s.exists(o.table(logKind).name); err == nil && !there {
			if err := vfs.UnlessMissing(s.fs.SyncDir(logKind.dir(o.id))); err != nil {
				return err
			}
		}
	}
	return s.flushLines(o, logKind, b)
}

// maintainLog rotates and prunes a log. It closes log.tsv if the file is full, or if log_retention is set and the file is old.
// It also trims the log if checkLog marked it as oversized, and removes closed files whose newest entry has expired.
//
// The caller holds o.files. A checkpoint must have covered the entries on disk, so that a replay cannot write them
// again.
func (s *Store) maintainLog(o *object) error {
	at := o.snapshot()
	at.pending = nil
	v, err := s.viewLog(o, at)
	if err != nil || !v.onDisk {
		return err
	}
	defer v.close()
	l, size := o.log, v.endPosition().at
	_, oversized := s.flusher.oversized[o]
	if v.active != (logfile.Name{}) && (oversized || size >= s.logSize || s.tooOld(v.active.Time, s.logRetention/8)) {
		if err := s.fs.Rename(o.table(logKind).name, o.closedPath(v.active)); err != nil {
			return err
		}
		l.closed = append(l.closed, v.active)
		s.damage.forget(o.table(logKind).name)
	}
	if oversized {
		if err := s.trimLog(o); err != nil {
			return err
		}
		l = o.log
	}
	for len(l.closed) > 0 && s.tooOld(l.closed[0].Time, s.logRetention) {
		oldest := l.closed[0]
		if len(l.closed) == 1 || !s.tooOld(l.closed[1].Time, s.logRetention) { // otherwise all of its entries have expired
			newest, err := s.endOfClosed(o, oldest)
			if err != nil || !s.tooOld(newest, s.logRetention) {
				return err
			}
		}
		path := o.closedPath(oldest)
		if err := s.removeLogFile(o, oldest); err != nil {
			return err
		}
		s.log.Info("removed a log file that is older than log_retention", "file", path)
		l.closed, l.sizes = l.closed[1:], nil
		delete(l.times, oldest)
	}
	return nil
}

// removeLogFile removes a closed file. Running exports can still read it. The caller holds o.files.
func (s *Store) removeLogFile(o *object, name logfile.Name) error {
	for _, e := range o.exports {
		e.log.hold(name)
	}
	return vfs.UnlessMissing(s.fs.Remove(o.closedPath(name)))
}

func (s *Store) tooOld(t int64, age time.Duration) bool {
	return s.logRetention > 0 && t < logfile.Micro(s.now().Add(-age))
}

// endOfClosed returns the running maximum of the entry times at the end of a closed file. The caller holds o.files.
func (s *Store) endOfClosed(o *object, name logfile.Name) (int64, error) {
	if list := o.log.times[name]; list != nil {
		return list[len(list)-1].newest, nil
	}
	path := o.closedPath(name)
	f, size, err := s.openWhole(logTable(path), vfs.Read)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	list, err := s.timeIndex(o, name, &logFile{path: path, r: f, size: size})
	if err != nil {
		return 0, err
	}
	return list[len(list)-1].newest, nil
}

// timeIndex returns a closed file's sparse time index, which has a point at the start, every 64 KiB and at the end. The
// cached index is rebuilt if an edit has changed the file's size. The caller holds o.files.
func (s *Store) timeIndex(o *object, name logfile.Name, f *logFile) ([]timePoint, error) {
	list := o.log.times[name]
	if list != nil && list[len(list)-1].at == f.size {
		return list, nil
	}
	list = []timePoint{{0, name.Time}}
	last := list[0]
	err := s.eachTime(f, last, func(m timePoint, newest int64) bool {
		if m.at >= list[len(list)-1].at+record.BlockSize {
			list = append(list, m)
		}
		last.newest = newest
		return true
	})
	if err != nil {
		return nil, err
	}
	list = append(list, timePoint{f.size, last.newest})
	o.log.times[name] = list
	return list, nil
}

func (o *object) closedPath(n logfile.Name) string {
	return logKind.dir(o.id) + "/" + n.Base() + ".tsv"
}

// Each checkpoint checks 1/sweepShare of all logs, plus another sweepMin logs, for expired entries. Checkpoints run at least
// once a minute, so even an idle log is checked within an hour.
const (
	sweepShare = 60
	sweepMin   = 64
)

// maintainLogs calls maintainLog for the objects that a checkpoint has covered, and for the next group of objects in the retention sweep.
func (s *Store) maintainLogs(covered []*object) error {
	defer clear(s.flusher.oversized) // after a failure, the next write to the log triggers a retry
	written := len(covered)
	if s.logRetention > 0 {
		ids := s.objects.list()
		for range min(len(ids), len(ids)/sweepShare+sweepMin) {
			s.flusher.swept = (s.flusher.swept + 1) % len(ids)
			covered = append(covered, s.objects.get(ids[s.flusher.swept]))
		}
	}
	var failed []error
	for i, o := range covered {
		o.files.Lock()
		known := o.log != nil || i < written
		err := s.maintainLog(o)
		if !known {
			o.log = nil // idle objects should not use memory
		}
		o.files.Unlock()
		if _, ok := errors.AsType[vfs.SyncError](err); ok {
			return err
		}
		if err != nil && i >= written { // a failed sweep must not block commits
			s.log.Error("cannot remove expired log entries; will retry", "object", o.id, "error", err)
		} else if err != nil && len(failed) < maxErrors {
			failed = append(failed, err)
		}
	}
	return errors.Join(failed...)
}
