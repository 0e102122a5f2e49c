package storagetsv

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/dbbasic/station/sdk/storage"
)

// TestLargeFileIndex checks that a large index is parsed only once and that the cached index reflects every kind of change.
func TestLargeFileIndex(t *testing.T) {
	const index = "files/a/" + indexFile
	f := newFolder(t)
	s := f.open()
	flush := func() {
		t.Helper()
		if err := s.round(false); err != nil {
			t.Fatal(err)
		}
	}
	contents := map[string]string{}
	for i := range 500 {
		contents[fmt.Sprintf("file-%03d", i)] = "first"
	}
	put(t, s, 1, contents)
	flush()
	wantFiles(t, s, contents)

	c := fileCommit(t, s, 2, map[string]string{"file-007": "second", "new": "new"})
	deleted := storage.File{Name: "file-008", Time: c.Files[0].Time, Stamp: c.Stamp, Deleted: true}
	c.Files = append(c.Files, storage.FileChange{File: deleted})
	if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
		t.Fatal(err)
	}
	contents["file-007"], contents["new"] = "second", "new"
	delete(contents, "file-008")
	wantFiles(t, s, contents) // the changes are pending
	flush()

	// Corrupt some lines without changing the file's size. If the store parsed the index again instead of using its cache, those files
	// would be missing.
	intact := f.read(index)
	f.write(index, bytes.ReplaceAll(intact, []byte("file-1"), []byte("fail-1")))
	wantFiles(t, s, contents)

	// The store detects an edit that changes the file's size.
	last := bytes.LastIndex(intact, []byte("\nfile-499")) + 1
	f.write(index, append(intact[:last:last], intact[last+bytes.IndexByte(intact[last:], '\n')+1:]...))
	delete(contents, "file-499")
	wantFiles(t, s, contents)
}

func TestIndexCacheIsBounded(t *testing.T) {
	var c indexCache
	a, b, huge := new(object), new(object), new(object)
	const half = maxCachedIndexes / 2
	c.put(a, half, new(fileTree))
	c.put(b, half, new(fileTree))
	c.get(a, half)
	c.put(new(object), 1, new(fileTree))
	if c.get(a, half) == nil || c.get(b, half) != nil {
		t.Error("the cache did not evict exactly the least recently used index")
	}
	c.put(huge, 4*half, new(fileTree))
	if c.get(huge, 4*half) == nil || len(c.byObject) != 1 {
		t.Errorf("the cache holds %d indexes, want only the one that exceeds the limit", len(c.byObject))
	}
}
