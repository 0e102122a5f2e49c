package logship

import (
	"cmp"
	"errors"
	"io"
	"os"
	"sync/atomic"
)

// Limits on the changes that wait for the bucket, in bytes. Beyond them, the stream ends.
const (
	maxMemory = 64 << 20
	maxDisk   = 1 << 30
)

// smallContent is the size up to which a copy stays in memory, if the backlog is short.
const smallContent = 1 << 20

var (
	errBacklog = errors.New("too many changes were waiting for the bucket")
	errNoRoom  = errors.New("the disk was too full for a temporary copy of a file; free up space, or lower min_free in the backup block")
)

// spool keeps copies of uploads and imports, because storage may overwrite them before the bucket has them.
type spool struct {
	folder       string
	room         func() (int64, error)
	memory, disk atomic.Int64 // bytes in use; memory includes the queued commits
}

// tee is a reader that copies its input to the spool. A failure to do so never reaches the reader's caller.
type tee struct {
	spool *spool
	from  io.Reader
	ended bool // from has returned io.EOF

	head   []byte   // the start of the content
	file   *os.File // the rest; may be nil
	onDisk int64
	err    error
}

func (t *tee) Read(b []byte) (int, error) {
	n, err := t.from.Read(b)
	t.ended = err == io.EOF
	if t.err == nil && n > 0 {
		t.err = t.keep(b[:n])
	}
	if t.err != nil { // storage may need the space
		t.discard()
	}
	return n, err
}

func (t *tee) keep(b []byte) error {
	s, size := t.spool, int64(len(b))
	if t.file == nil && len(t.head)+len(b) <= smallContent && s.memory.Load() < maxMemory/4 {
		s.memory.Add(size)
		t.head = append(t.head, b...)
		return nil
	}
	room, err := s.room()
	if err != nil || room < size {
		return cmp.Or(err, errNoRoom)
	}
	if t.file == nil {
		_ = os.Mkdir(s.folder, 0o700) // it usually exists, and CreateTemp reports if it does not
		t.file, err = os.CreateTemp(s.folder, "")
		if err != nil {
			return err
		}
	}
	t.onDisk += size
	if s.disk.Add(size) > maxDisk {
		return errBacklog
	}
	_, err = t.file.Write(b)
	return err
}

// close ends the copying. The copy is complete unless t.err is set.
func (t *tee) close() {
	if t.file != nil {
		t.err = t.file.Close()
	}
}

// discard frees the copy. Further calls do nothing.
func (t *tee) discard() {
	t.spool.memory.Add(-int64(len(t.head)))
	t.spool.disk.Add(-t.onDisk)
	if t.file != nil {
		_ = t.file.Close()           // usually closed already
		_ = os.Remove(t.file.Name()) // otherwise, the next start removes it
	}
	t.head, t.file, t.onDisk = nil, nil, 0
}

func (t *tee) writeTo(w io.Writer) error {
	if _, err := w.Write(t.head); err != nil || t.file == nil {
		return err
	}
	f, err := os.Open(t.file.Name())
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // read-only
	_, err = io.CopyN(w, f, t.onDisk)
	return err
}
