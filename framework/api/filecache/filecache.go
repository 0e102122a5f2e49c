// Package filecache keeps verified copies of recently downloaded files in a local folder, so that a transport can send them without reading
// them from storage again.
//
// The cache is a size-bounded LRU cache. A copy is identified by the hash of its content, so it is never stale. It also belongs to one file
// of one object, so that it can be removed when that file is deleted. The cache decides nothing about access: the caller has already run
// the script that returned the file.
package filecache

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/klauspost/compress/gzip"
	"golang.org/x/time/rate"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// DefaultSize is the size of a station's cache in bytes.
const DefaultSize = 256 << 20

const (
	overhead = 16 << 10 // bytes added to the size of each copy, which limits the number of copies
	maxFills = 4        // copies that are written at once; compressing one takes about 1 MiB of memory
)

// Cache is safe for concurrent use.
type Cache struct {
	dir      string
	folder   fs.FileInfo // identifies dir
	size     int64
	log      *slog.Logger
	warnings rate.Sometimes
	fills    chan struct{} // semaphore

	mu      sync.Mutex
	used    int64 // the total cost of all copies, including removed ones that are still in use
	objects map[id.Object]map[key]*Copy
	idle    list.List // the copies that are not in use, least recently used first
}

// key identifies a copy within an object.
type key struct {
	name string
	gzip bool
}

// Copy is a file in the cache's folder. It stays there until Release is called.
type Copy struct {
	Path string
	Size int64 // in bytes, after any compression

	cache   *Cache
	object  id.Object
	key     key
	hash    string
	written chan struct{} // closed once Path and Size are final; Path is empty after a failure

	// The cache's mutex guards the following fields.
	cost      int64
	users     int
	idleEntry *list.Element // nil while the copy is in use
	removed   bool          // the last user deletes the file
}

// New returns a cache that keeps at most size bytes in dir, which must exist. An empty dir means the system's temporary folder.
func New(dir string, size int64, log *slog.Logger) *Cache {
	dir = cmp.Or(dir, os.TempDir())
	folder, _ := os.Lstat(dir) // after an error, every write fails and logs a warning
	return &Cache{
		dir:      dir,
		folder:   folder,
		size:     size,
		log:      log,
		warnings: rate.Sometimes{Interval: time.Minute},
		fills:    make(chan struct{}, maxFills),
		objects:  map[id.Object]map[key]*Copy{},
	}
}

// Request describes a copy.
type Request struct {
	Object id.Object
	File   *storage.File
	Gzip   bool // the copy is compressed

	// Open returns the file's whole content, from a reader that fails if the content does not match File.Hash. If Open is nil, Get only
	// returns a copy that exists.
	Open func() (io.ReadCloser, error)
}

// Get returns the requested copy, and writes it first if necessary. The caller must release the copy.
//
// Get returns nil if there is no copy: the file is larger than a quarter of the cache, the copies in use leave no room, ctx is done, or
// reading or writing failed. The caller then reads the file from storage, which also reports any problem with the file.
func (c *Cache) Get(ctx context.Context, r Request) *Copy {
	found, isNew := c.acquire(r)
	if found == nil {
		return nil
	}
	if isNew {
		c.fill(ctx, found, r)
	}
	select {
	case <-found.written:
	case <-ctx.Done():
		found.Release()
		return nil
	}
	// The system may clean its temporary folder at any time.
	if info, err := os.Stat(found.Path); err != nil || info.Size() != found.Size {
		c.mu.Lock()
		c.remove(found)
		c.mu.Unlock()
		found.Release()
		return nil
	}
	return found
}

// acquire returns the requested copy and marks it as used. If isNew is set, the caller must fill it.
func (c *Cache) acquire(r Request) (found *Copy, isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := key{r.File.Name, r.Gzip}
	found = c.objects[r.Object][k]
	if found != nil && found.hash == r.File.Hash {
		found.users++
		if found.idleEntry != nil {
			c.idle.Remove(found.idleEntry)
			found.idleEntry = nil
		}
		return found, false
	}
	if r.Open == nil || r.File.Size > c.size/4 {
		return nil, false
	}
	if found != nil {
		c.remove(found)
	}
	cost := r.File.Size + overhead
	for c.used+cost > c.size {
		if c.idle.Len() == 0 {
			return nil, false
		}
		c.remove(c.idle.Front().Value.(*Copy))
	}
	found = &Copy{cache: c, object: r.Object, key: k, hash: r.File.Hash, written: make(chan struct{}), cost: cost, users: 1}
	if c.objects[r.Object] == nil {
		c.objects[r.Object] = map[key]*Copy{}
	}
	c.objects[r.Object][k] = found
	c.used += cost
	return found, true
}

// fill writes a new copy. The copy is registered before the file is opened, so a concurrent deletion either makes Open fail or removes the
// copy.
func (c *Cache) fill(ctx context.Context, to *Copy, r Request) {
	defer close(to.written)
	select {
	case c.fills <- struct{}{}:
		defer func() { <-c.fills }()
	case <-ctx.Done():
		return
	}
	content, err := r.Open()
	if err != nil {
		return
	}
	defer content.Close() //nolint:errcheck // read-only
	path, size, err := c.write(content, r)
	if _, local := errors.AsType[*fs.PathError](err); local {
		c.warnings.Do(func() { c.log.Warn("cannot write to the file cache; sending files from storage", "error", err) })
	}
	if err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.used += size + overhead - to.cost
	to.Path, to.Size, to.cost = path, size, size+overhead
}

// sameFolder also compares the owners, because a new folder often gets the inode number of a deleted one.
func sameFolder(a, b fs.FileInfo) bool {
	return os.SameFile(a, b) && a.Sys().(*syscall.Stat_t).Uid == b.Sys().(*syscall.Stat_t).Uid
}

// write stores content in a new file. After an error, the file is deleted.
func (c *Cache) write(content io.Reader, r Request) (path string, size int64, err error) {
	// If the folder was deleted, another user can create one with the same name, and replace a copy with a link to any file.
	if now, err := os.Lstat(c.dir); err != nil || !sameFolder(now, c.folder) {
		return "", 0, &fs.PathError{Op: "open", Path: c.dir, Err: cmp.Or(err, errors.New("the folder was replaced; restart the station"))}
	}
	f, err := os.CreateTemp(c.dir, "file-")
	if err != nil {
		return "", 0, err
	}
	var read int64
	if r.Gzip {
		packed := gzip.NewWriter(f)
		read, err = io.Copy(packed, content)
		err = errors.Join(err, packed.Close())
	} else {
		read, err = io.Copy(f, content)
	}
	if err == nil && read != r.File.Size {
		err = fmt.Errorf("read %d bytes of a file of %d", read, r.File.Size)
	}
	if err == nil {
		size, err = f.Seek(0, io.SeekCurrent)
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return "", 0, errors.Join(err, os.Remove(f.Name()))
	}
	return f.Name(), size, nil
}

// Release ends one use of the copy.
func (p *Copy) Release() {
	c := p.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	p.users--
	switch {
	case p.users > 0:
	case p.removed:
		c.discard(p)
	case p.Path == "": // the copy could not be written
		c.remove(p)
	default:
		p.idleEntry = c.idle.PushBack(p)
	}
}

// Forget removes the copies of a file that was deleted or replaced. Downloads in progress continue.
func (c *Cache) Forget(object id.Object, name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range [...]key{{name, false}, {name, true}} {
		if p := c.objects[object][k]; p != nil {
			c.remove(p)
		}
	}
}

// ForgetObject is like Forget for all files of an object.
func (c *Cache) ForgetObject(object id.Object) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.objects[object] {
		c.remove(p)
	}
}

// Clear removes all copies.
func (c *Cache) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, copies := range c.objects {
		for _, p := range copies {
			c.remove(p)
		}
	}
}

// remove makes a copy unavailable, and deletes it unless it is in use. The caller holds c.mu.
func (c *Cache) remove(p *Copy) {
	if p.removed {
		return
	}
	p.removed = true
	delete(c.objects[p.object], p.key)
	if len(c.objects[p.object]) == 0 {
		delete(c.objects, p.object)
	}
	if p.idleEntry != nil {
		c.idle.Remove(p.idleEntry)
	}
	if p.users == 0 {
		c.discard(p)
	}
}

// discard deletes the file of a removed copy. The caller holds c.mu.
func (c *Cache) discard(p *Copy) {
	c.used -= p.cost
	if p.Path == "" {
		return
	}
	if err := os.Remove(p.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.warnings.Do(func() { c.log.Warn("cannot delete a file from the file cache", "error", err) })
	}
}
