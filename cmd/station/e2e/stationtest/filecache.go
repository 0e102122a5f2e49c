package stationtest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// FileCache is a temporary folder for the stations of one test, through which the test sees their cached files.
type FileCache struct {
	t   *testing.T
	dir string
}

// NewFileCache returns an empty FileCache.
func NewFileCache(t *testing.T) FileCache {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "") // a station ignores a TMPDIR that is too long for its sockets
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) }) // a station may still be exiting
	return FileCache{t, dir}
}

// Env returns the environment for a station that uses the folder.
func (c FileCache) Env() []string { return append(os.Environ(), "TMPDIR="+c.dir) }

// Delete deletes the folder.
func (c FileCache) Delete() {
	c.t.Helper()
	if err := os.RemoveAll(c.dir); err != nil {
		c.t.Fatal(err)
	}
}

// Await waits until the cache holds n copies, and returns their paths.
func (c FileCache) Await(n int) (paths []string) {
	c.t.Helper()
	testenv.Until(c.t, "the file cache holds "+FormatCount(n)+" copies", func() bool {
		paths, _ = filepath.Glob(filepath.Join(c.dir, "station-*", "file-*")) // the pattern is valid
		return len(paths) == n
	})
	return paths
}
