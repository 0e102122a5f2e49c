package storagetsv

import (
	"errors"
	"io"
	"slices"

	"github.com/dbbasic/station/plugins/storage-tsv/logfile"
	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/storage/text"
)

// This file enforces max_log_size. See "The log size limit" in DESIGN.md.

const (
	logHeaderSize = int64(len(text.LogHeader))
	trimTempFile  = "log.tmp"
)

// removedLogFile describes the newest file that trimming removed completely.
// A cursor that names the removed file can still be valid if its offset points past the file's end, into the next file.
type removedLogFile struct {
	name logfile.Name
	end  int64 // the cursor offset of the end of the file
	next logfile.Name
}

// checkLogs looks for oversized logs in the next batch of objects that have not been checked since startup or import.
func (s *Store) checkLogs() {
	for _, o := range s.queues.unchecked.popLast(s.objects.len()/sweepShare + sweepMin) {
		o.files.Lock()
		cached := o.log != nil
		size, err := s.logFileSize(o.table(logKind).name)
		if err != nil {
			s.log.Error("cannot check the size of a log", "object", o.id, "error", err)
		} else {
			s.checkLog(o, size)
		}
		if !cached {
			o.log = nil // idle objects should not use memory
		}
		o.files.Unlock()
	}
}

// checkLog schedules a checkpoint to trim the log if the log is oversized.
// activeSize is the size of log.tsv. The caller holds o.files.
func (s *Store) checkLog(o *object, activeSize int64) {
	if !o.snapshot().onDisk {
		return
	}
	size, err := s.closedLogSize(o)
	if err != nil {
		s.log.Error("cannot check the size of a log", "object", o.id, "error", err)
		return
	}
	if size+activeSize > s.maxLogSize || len(o.log.stale) > 0 {
		s.flusher.oversized[o] = struct{}{}
	}
}

// logFileSize returns the size of a log file. A missing or unusable file counts as empty; readers report the problem.
func (s *Store) logFileSize(path string) (int64, error) {
	f, err := s.fs.Open(path, vfs.Read)
	if isFileError(err) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.Size()
}

// closedLogSize returns the total size of the closed files and fills o.log.sizes. The caller holds o.files.
func (s *Store) closedLogSize(o *object) (int64, error) {
	l, err := s.listLog(o)
	if err != nil {
		return 0, err
	}
	for _, name := range l.closed[len(l.sizes):] {
		size, err := s.logFileSize(o.closedPath(name))
		if err != nil {
			return 0, err
		}
		l.sizes = append(l.sizes, size)
	}
	var total int64
	for _, size := range l.sizes {
		total += size
	}
	return total, nil
}

// trimLog shrinks an oversized log to seven eighths of the limit, so that the next entry does not trigger another trim.
// The caller holds o.files, and a checkpoint has covered all entries on disk.
func (s *Store) trimLog(o *object) error {
	o.log = nil // an operator may have removed files since they were measured
	total, err := s.closedLogSize(o)
	if err != nil {
		return err
	}
	if total > s.maxLogSize {
		room := s.maxLogSize - s.maxLogSize/8
		for i, size := range slices.Backward(o.log.sizes) {
			if size > max(room, logHeaderSize) {
				err = s.trimLogFile(o, i, room-logHeaderSize)
				break
			}
			room -= size
		}
	}
	if err != nil {
		return err
	}
	return s.removeStaleLogFiles(o)
}

// trimLogFile makes closed file i the start of the log, retaining at most keep bytes of the file's newest entries.
func (s *Store) trimLogFile(o *object, i int, keep int64) error {
	l := o.log
	name := l.closed[i]
	f, size, err := s.openWhole(logTable(o.closedPath(name)), vfs.Read)
	if err != nil {
		return err
	}
	defer f.Close()
	// Cut after the line that contains the last byte to remove.
	line, at, err := record.ReadForward(f, max(size-max(keep, 0)-1, logHeaderSize), size).Next()
	if err != nil {
		return err
	}
	cut := at + int64(len(line)) + 1
	name.Trimmed += cut - logHeaderSize

	temp := logKind.dir(o.id) + "/" + trimTempFile
	err = s.writeLogFile(temp, io.NewSectionReader(f, cut, size-cut))
	if err == nil {
		// If log.tsv was just closed, a power failure must not restore log.tsv alongside its trimmed copy.
		err = s.fs.SyncDir(logKind.dir(o.id))
	}
	if err == nil {
		err = s.fs.Rename(temp, o.closedPath(name))
	}
	if _, fatal := errors.AsType[vfs.SyncError](err); fatal {
		return err
	}
	if err != nil {
		return errors.Join(err, vfs.UnlessMissing(s.fs.Remove(temp)))
	}
	if i > 0 {
		previous := l.closed[i-1]
		o.removedLog = &removedLogFile{name: previous, end: previous.Trimmed + l.sizes[i-1], next: name}
	}
	o.log = nil
	return nil
}

// writeLogFile writes and syncs a file that contains the log header and the given lines.
func (s *Store) writeLogFile(path string, lines io.Reader) error {
	w, err := vfs.NewWriter(s.fs, path)
	if err != nil {
		return err
	}
	_, err = io.WriteString(w, text.LogHeader)
	if err == nil {
		_, err = io.Copy(w, lines)
	}
	if err != nil {
		w.Close()
		return err
	}
	return w.Finish()
}

// removeStaleLogFiles removes the files that precede the trimmed file. The caller holds o.files.
func (s *Store) removeStaleLogFiles(o *object) error {
	l, err := s.listLog(o)
	if err != nil || len(l.stale) == 0 {
		return err
	}
	// The trimmed file must be durable before its original is removed.
	if err := s.fs.SyncDir(logKind.dir(o.id)); err != nil {
		return err
	}
	for _, name := range l.stale {
		if err := s.removeLogFile(o, name); err != nil {
			return err
		}
	}
	l.stale = nil
	s.log.Info("log exceeded max_log_size; removed its oldest entries", "object", o.id, "max_log_size", s.maxLogSize)
	return nil
}
