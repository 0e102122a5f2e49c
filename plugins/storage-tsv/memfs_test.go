package storagetsv

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
)

// memFS is an in-memory file system that distinguishes written data from durable data. File content becomes durable
// on Sync, and a name becomes durable when SyncDir is called on its directory. Tests can inject a crash or an error at any operation.
type memFS struct {
	mu      sync.Mutex
	root    *node
	ops     int                         // number of mutating operations so far
	crashAt int                         // this operation and all later ones fail; 0 disables the crash
	fail    func(op, name string) error // if set, returns the error to inject into an operation
	late    bool                        // a failed write stores all of its bytes instead of half
	locked  bool
	ignore  func(op, name string) bool // if set, selects syncs that silently do nothing
}

// node is a file or directory, with both its visible and its durable content.
type node struct {
	data, durable     []byte
	names, durableDir map[string]*node // nil for a file
	changes           []nameChange     // directory changes since the last sync
}

var errCrash = errors.New("simulated crash")

func newDir() *node { return &node{names: map[string]*node{}, durableDir: map[string]*node{}} }

func newMemFS() *memFS { return &memFS{root: newDir(), ignore: ignoreSync} }

// ignoreSync is the default for memFS.ignore. TestEverySyncCounts sets it.
var ignoreSync func(op, name string) bool

func (m *memFS) ignores(op, name string) bool { return m.ignore != nil && m.ignore(op, name) }

// step starts a mutating operation and returns any injected error. The half result is true if a failed write still stores some
// of its bytes.
func (m *memFS) step(op, name string) (err error, half bool) {
	if m.crashed() {
		return errCrash, false
	}
	m.ops++
	if m.ops == m.crashAt {
		return errCrash, true
	}
	if m.fail != nil {
		if err := m.fail(op, name); err != nil {
			return err, true
		}
	}
	return nil, false
}

func (m *memFS) crashed() bool { return m.crashAt > 0 && m.ops >= m.crashAt }

func (m *memFS) find(name string) *node {
	n := m.root
	for part := range strings.SplitSeq(path.Clean(name), "/") {
		if part != "." && n != nil {
			n = n.names[part]
		}
	}
	return n
}

func missing(name string) error { return &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist} }

func (m *memFS) Open(name string, how vfs.Mode) (vfs.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.crashed() {
		return nil, errCrash
	}
	dir, n := m.find(path.Dir(name)), m.find(name)
	if dir == nil || n == nil && how == vfs.Read {
		return nil, missing(name)
	}
	if n == nil || how == vfs.Create && len(n.data) > 0 {
		if err, _ := m.step("create", name); err != nil {
			return nil, err
		}
	}
	if n == nil {
		n = &node{}
		dir.change(nameChange{path.Base(name): n})
	}
	if how == vfs.Create {
		n.data = nil
	}
	return &memFile{m, n, name}, nil
}

func (m *memFS) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.find(from)
	if n == nil {
		return missing(from)
	}
	if there := m.find(to); there != nil && there.names != nil {
		return &fs.PathError{Op: "rename", Path: to, Err: syscall.EEXIST}
	}
	if err, _ := m.step("rename", to); err != nil {
		return err
	}
	if path.Dir(from) == path.Dir(to) {
		m.find(path.Dir(from)).change(nameChange{path.Base(from): nil, path.Base(to): n})
		return nil
	}
	m.find(path.Dir(from)).change(nameChange{path.Base(from): nil})
	m.find(path.Dir(to)).change(nameChange{path.Base(to): n})
	return nil
}

func (m *memFS) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.find(name) == nil {
		return missing(name)
	}
	if len(m.find(name).names) > 0 {
		return &fs.PathError{Op: "remove", Path: name, Err: syscall.ENOTEMPTY}
	}
	if err, _ := m.step("remove", name); err != nil {
		return err
	}
	m.find(path.Dir(name)).change(nameChange{path.Base(name): nil})
	return nil
}

func (m *memFS) Mkdir(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.find(name) != nil {
		return nil
	}
	if err, _ := m.step("mkdir", name); err != nil {
		return err
	}
	m.find(path.Dir(name)).change(nameChange{path.Base(name): newDir()})
	return nil
}

func (m *memFS) ReadDir(name string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.crashed() {
		return nil, errCrash
	}
	n := m.find(name)
	if n == nil {
		return nil, missing(name)
	}
	return slices.Sorted(maps.Keys(n.names)), nil
}

func (m *memFS) DirSize(name string) (size int64, err error) {
	names, err := m.ReadDir(name)
	for _, n := range names {
		f, err := m.Open(name+"/"+n, vfs.Read)
		if err != nil {
			return 0, err
		}
		n, err := f.Size()
		if err != nil {
			return 0, err
		}
		size += n
	}
	return size, err
}

func (m *memFS) Space() (free, total int64, err error) { return 0, 0, nil }

func (m *memFS) Allocate(string, int64) error { return errors.ErrUnsupported }

func (m *memFS) SyncDir(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.find(name)
	if n == nil {
		return missing(name)
	}
	if m.fail != nil && name != "." && !m.crashed() {
		if err := m.fail("opendir", name); err != nil {
			return err
		}
	}
	if err, _ := m.step("syncdir", name); err != nil {
		return vfs.SyncError{Err: err}
	}
	if !m.ignores("syncdir", name) {
		n.durableDir, n.changes = maps.Clone(n.names), nil
	}
	return nil
}

func (m *memFS) SyncAll() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err, _ := m.step("syncall", "."); err != nil {
		return vfs.SyncError{Err: err}
	}
	if !m.ignores("syncall", ".") {
		m.root.syncAll()
	}
	return nil
}

func (n *node) syncAll() {
	n.durable, n.durableDir, n.changes = n.data, maps.Clone(n.names), nil
	for _, child := range n.names {
		child.syncAll()
	}
}

func (m *memFS) Lock(context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.locked {
		return errors.New("already locked")
	}
	m.locked = true
	return nil
}

func (m *memFS) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.locked = false
	return nil
}

// memFile is an open file of a memFS.
type memFile struct {
	m    *memFS
	n    *node
	name string
}

func (f *memFile) ReadAt(b []byte, at int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.m.crashed() {
		return 0, errCrash
	}
	if at >= int64(len(f.n.data)) {
		return 0, io.EOF
	}
	n := copy(b, f.n.data[at:])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) WriteAt(b []byte, at int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	err, half := f.m.step("write", f.name)
	if half && !f.m.late {
		b = b[:len(b)/2]
	} else if err != nil && !half {
		return 0, err
	}
	data := slices.Clone(f.n.data)
	if need := int(at) + len(b); need > len(data) {
		data = append(data, make([]byte, need-len(data))...)
	}
	n := copy(data[at:], b)
	f.n.data = data
	return n, err
}

func (f *memFile) Size() (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	return int64(len(f.n.data)), nil
}

func (f *memFile) Truncate(size int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err, _ := f.m.step("truncate", f.name); err != nil {
		return err
	}
	f.n.data = append(slices.Clone(f.n.data[:min(int(size), len(f.n.data))]), make([]byte, max(0, int(size)-len(f.n.data)))...)
	return nil
}

func (f *memFile) Sync() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err, _ := f.m.step("sync", f.name); err != nil {
		return vfs.SyncError{Err: err}
	}
	if !f.m.ignores("sync", f.name) {
		f.n.durable = f.n.data // data is copied on write, so sharing it is safe
	}
	return nil
}

func (f *memFile) Close() error { return nil }

// crashMode determines what happens to unsynced data in a crash.
type crashMode int

const (
	lost   crashMode = iota // power failure: all unsynced data is lost
	killed                  // only the process dies, so unsynced data survives
	mixed                   // power failure: each name and each sector randomly survives or is lost
)

// after returns the file system as it would be after a crash.
func (m *memFS) after(f crashMode, rnd *rand.Rand) *memFS {
	m.mu.Lock()
	defer m.mu.Unlock()
	if f == killed {
		return &memFS{root: m.root, ignore: m.ignore} // unsynced data stays unsynced
	}
	seen := map[*node]*node{}
	return &memFS{root: m.root.after(f, rnd, seen), ignore: m.ignore}
}

func (n *node) after(f crashMode, rnd *rand.Rand, seen map[*node]*node) *node {
	if done := seen[n]; done != nil {
		return done
	}
	out := &node{}
	seen[n] = out
	if n.names == nil {
		out.data = n.content(f, rnd)
		out.durable = out.data
		return out
	}
	out.names = map[string]*node{}
	left := maps.Clone(n.durableDir)
	if f == mixed {
		for _, c := range n.changes {
			if rnd.IntN(2) == 0 {
				c.apply(left)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(left)) {
		out.names[name] = left[name].after(f, rnd, seen)
	}
	out.durableDir = maps.Clone(out.names)
	return out
}

// nameChange is one operation's effect on a directory; a nil value marks a removed name. Each change reaches the disk
// atomically, like a rename within a directory on a journaling file system. Separate changes may reach the disk in
// any order.
type nameChange map[string]*node

func (c nameChange) apply(names map[string]*node) {
	for name, to := range c {
		if to == nil {
			delete(names, name)
		} else {
			names[name] = to
		}
	}
}

func (n *node) change(c nameChange) {
	c.apply(n.names)
	n.changes = append(n.changes, c)
}

// sector is the unit of atomic writes. It is smaller than a real disk sector, so that even a small batch spans several sectors.
const sector = 64

// content returns a file's data after a crash. Each unsynced, overwritten sector may hold its old or new bytes. Appended
// data may survive only in part, with zeros at the end or in one sector if the size was updated before the data.
func (n *node) content(f crashMode, rnd *rand.Rand) []byte {
	switch {
	case f == lost:
		return n.durable
	case slices.Equal(n.data, n.durable):
		return n.data
	case len(n.data) < len(n.durable):
		if rnd.IntN(2) == 0 {
			return n.durable
		}
		return n.data
	}
	b := slices.Clone(n.data[:len(n.durable)+rnd.IntN(len(n.data)-len(n.durable)+1)])
	hole := -1
	if added := len(b) - len(n.durable); added > 0 && rnd.IntN(2) == 0 {
		hole = (len(n.durable) + rnd.IntN(added)) / sector * sector
	}
	for at := 0; at < len(b); at += sector {
		part := b[at:min(at+sector, len(b))]
		switch {
		case at < len(n.durable) && rnd.IntN(2) == 0:
			copy(part, n.durable[at:])
		case at >= len(n.durable) && at == hole:
			clear(part)
		}
	}
	if added := len(b) - len(n.durable); added > 0 && rnd.IntN(3) == 0 {
		clear(b[len(n.durable)+rnd.IntN(added):])
	}
	return b
}
