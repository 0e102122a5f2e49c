package storagetsv

import (
	"container/list"
	"sync"

	"github.com/tidwall/btree"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/storage"
)

// maxCachedIndexes limits the total size in bytes of the index.tsv files whose parsed form is kept in memory.
const maxCachedIndexes = 64 << 20

// fileTree maps each file name to its most recent entry in index.tsv. It includes the tombstones of deleted files.
type fileTree = btree.Map[string, storage.File]

// indexCache is an LRU cache of parsed file indexes. Without it, every download and every page of a listing would parse the
// object's whole index. The most recently used index is kept even if it alone exceeds the limit.
type indexCache struct {
	mu       sync.Mutex
	byObject map[*object]*list.Element
	all      list.List // *cachedIndex values, least recently used first
	bytes    int64
}

type cachedIndex struct {
	object *object
	size   int64     // size of the index.tsv that the tree reflects
	files  *fileTree // guarded by object.files
}

// get returns the object's cached index, or nil if no index is cached for an index.tsv of the given size.
func (c *indexCache) get(o *object, size int64) *fileTree {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.byObject[o]
	if e == nil || e.Value.(*cachedIndex).size != size {
		return nil
	}
	c.all.MoveToBack(e)
	return e.Value.(*cachedIndex).files
}

// put caches an index. If files is nil, put only removes the object's previous index.
func (c *indexCache) put(o *object, size int64, files *fileTree) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.byObject[o]; e != nil {
		c.remove(e)
	}
	if files == nil {
		return
	}
	for c.all.Len() > 0 && c.bytes+size > maxCachedIndexes {
		c.remove(c.all.Front())
	}
	if c.byObject == nil {
		c.byObject = map[*object]*list.Element{}
	}
	c.byObject[o] = c.all.PushBack(&cachedIndex{o, size, files})
	c.bytes += size
}

// forget removes the object's index. Call it when index.tsv is replaced or removed.
func (c *indexCache) forget(o *object) { c.put(o, 0, nil) }

// remove deletes an entry. The caller holds c.mu.
func (c *indexCache) remove(e *list.Element) {
	index := c.all.Remove(e).(*cachedIndex)
	delete(c.byObject, index.object)
	c.bytes -= index.size
}

// appended updates the cached index after the flusher has appended n bytes for the given changes. The caller holds o.files.
func (c *indexCache) appended(o *object, n int, changes []*storage.FileChange) {
	size := o.touched[fileKind].size
	files := c.get(o, size-int64(n))
	if files != nil {
		for _, f := range changes {
			files.Set(f.Name, f.File)
		}
	}
	c.put(o, size, files)
}

// fileIndex returns the parsed index.tsv, which the caller must not modify. A small index is parsed every time, and a cached
// index is parsed again if an edit has changed the file's size. The caller holds o.files.
func (s *Store) fileIndex(o *object) (*fileTree, error) {
	index := o.table(fileKind)
	f, size, err := s.openWhole(index, vfs.Read)
	if err != nil {
		return new(fileTree), vfs.UnlessMissing(err)
	}
	_ = f.Close() // read-only
	if files := s.indexes.get(o, size); files != nil {
		return files, nil
	}
	files := new(fileTree)
	if err := s.eachFile(index, func(g storage.File) { files.Set(g.Name, g) }); err != nil {
		return nil, err
	}
	if size > indexSmall {
		s.indexes.put(o, size, files)
	}
	return files, nil
}

// currentFiles returns a private copy of the object's file index, including the pending changes and all tombstones. It also returns the
// view that the copy was built from.
func (s *Store) currentFiles(o *object) (*fileTree, view, error) {
	o.files.Lock() // excludes a concurrent flush
	defer o.files.Unlock()
	v, files := o.snapshot(), new(fileTree)
	if v.onDisk {
		flushed, err := s.fileIndex(o)
		if err != nil {
			return nil, v, err
		}
		files = flushed.Copy() // copy-on-write
	}
	for i := range v.pending {
		for _, f := range v.pending[i].files {
			files.Set(f.Name, f.File)
		}
	}
	return files, v, nil
}
