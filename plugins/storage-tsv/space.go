package storagetsv

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/storage"
)

// This file keeps a full disk recoverable. See "A full disk" in DESIGN.md.

const ballastFile = "ballast"

// ballastSize returns the size of the ballast on a disk of the given size.
func ballastSize(total int64) int64 { return min(total/16, 64<<20) }

// uploadReserve returns the space that uploads leave free on a disk of the given size. It is larger than the ballast, so an upload
// cannot take the space of a released ballast.
func uploadReserve(total int64) int64 { return min(total/10, 256<<20) }

// space is the state of the ballast and of the upload reserve.
type space struct {
	uploading atomic.Int64 // bytes that uploads are about to write

	mu      sync.Mutex // held while the ballast changes; taken after journalMu
	ballast int64      // bytes allocated
}

// isFull reports whether the ballast is incomplete, in which case the store accepts only deletions.
func (s *Store) isFull() bool { return s.problems[spacePart].Load() != nil }

var errOnlyDeletions = errors.New("The disk is full, so only deletions are accepted. Delete files or objects, or add disk space.")

func (s *Store) removeBallast() error { return vfs.UnlessMissing(s.fs.Remove(ballastFile)) }

// releaseBallast frees the ballast if err means that the disk is full. It reports whether the failed operation is worth retrying.
func (s *Store) releaseBallast(err error) bool {
	if !vfs.IsFull(err) {
		return false
	}
	s.space.mu.Lock()
	defer s.space.mu.Unlock()
	if s.space.ballast == 0 {
		return s.isFull() // another goroutine may have just released it
	}
	s.setHealth(spacePart, errOnlyDeletions)
	s.queues.wake(true)
	if err := s.removeBallast(); err != nil {
		s.log.Error("cannot release the disk space that is reserved for deletions", "error", err)
		return false
	}
	s.space.ballast = 0
	return true
}

// growBallast allocates as much of the ballast as fits. It leaves a little space for the station's other files.
func (s *Store) growBallast() {
	s.journalMu.Lock() // a commit may be about to use the space that it has released
	defer s.journalMu.Unlock()
	s.space.mu.Lock()
	defer s.space.mu.Unlock()
	free, total, err := s.fs.Space()
	want := ballastSize(total)
	size := min(want, s.space.ballast+free-want/8)
	if err == nil && size > s.space.ballast {
		err = s.fs.Allocate(ballastFile, size)
		if err == nil {
			s.space.ballast = size
		} else { // a part may have been allocated
			err = errors.Join(err, s.removeBallast())
			s.space.ballast = 0
		}
	}
	switch {
	case err != nil && !vfs.IsFull(err):
		s.log.Info("cannot reserve disk space, so deletions may fail if the disk fills up", "error", err)
		s.setHealth(spacePart, nil)
	case s.space.ballast < want:
		s.setHealth(spacePart, errOnlyDeletions)
	default:
		s.setHealth(spacePart, nil)
	}
}

// onlyDeletes reports whether c deletes or removes an object, or deletes keys or files without setting any. The station's own keys, which
// start with a zero byte, may be set, because a deletion adds to the history. A commit that changes only such keys must mostly delete.
func (t *tip) onlyDeletes(c *storage.Commit) bool {
	if c.Remove {
		return true
	}
	if c.Version != nil {
		return c.Version.Hash == t.Hash // the station stores the script once more before it deletes an object
	}
	if slices.ContainsFunc(c.Files, func(f storage.FileChange) bool { return !f.Deleted }) {
		return false
	}
	deletes := len(c.Files) > 0 || t.Sequence > 0 && c.Incarnation > t.Incarnation
	removed := 0
	for _, change := range c.State {
		internal := change.Key[0] == 0
		if change.Deleted {
			removed++
			deletes = deletes || !internal
		} else if !internal {
			return false
		}
	}
	return deletes || 2*removed > len(c.State)
}

// errUploadReserve means that an upload would leave less than uploadReserve free.
var errUploadReserve = errors.New("the remaining disk space is reserved for other writes")

// writeUpload writes a part of an upload, unless the concurrent uploads together would use the reserve. held is the size of the
// object's staged uploads. They leave that much again, up to a quarter of the reserve, so that other objects can still store files.
func (s *Store) writeUpload(f vfs.File, b []byte, at, held int64) error {
	claimed := s.space.uploading.Add(int64(len(b)))
	defer s.space.uploading.Add(-int64(len(b)))
	free, total, err := s.fs.Space()
	if err != nil {
		return err
	}
	if reserve := uploadReserve(total); total > 0 && free-claimed < reserve+min(held, reserve/4) {
		return errUploadReserve
	}
	_, err = f.WriteAt(b, at)
	return err
}
