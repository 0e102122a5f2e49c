package storagetsv

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

const smallFSSize = 4 << 20

// smallFS is a memFS that runs out of space.
type smallFS struct {
	*memFS
	ballast int64
	others  int64 // bytes that other programs use
}

func (n *node) used() int64 {
	size := int64(len(n.data))
	for _, child := range n.names {
		size += child.used()
	}
	return size
}

func (d *smallFS) free() int64 { return smallFSSize - d.ballast - d.others - d.root.used() }

func (d *smallFS) Space() (free, total int64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.free(), smallFSSize, nil
}

func (d *smallFS) Allocate(_ string, size int64) error {
	d.ballast = size
	return nil
}

func (d *smallFS) Remove(name string) error {
	if name == ballastFile {
		d.ballast = 0
	}
	return d.memFS.Remove(name)
}

// start opens a store as if the previous one had been killed.
func (d *smallFS) start(t *testing.T) *Store {
	d.memFS = d.after(killed, nil)
	d.fail = func(op, _ string) error {
		if op == "write" && d.free() <= 0 {
			return syscall.ENOSPC
		}
		return nil
	}
	return openStore(t, plugin.Config{Station: testStation, DataDir: "/data"}, func(s *Store) {
		s.openFS = func(string) (vfs.FS, error) { return d, nil }
		s.manual, s.segmentSize = true, smallSegment
	})
}

func TestDeleteOnFullDisk(t *testing.T) {
	for name, remove := range map[string]func(*storage.Commit){
		"file": func(c *storage.Commit) {
			c.Files = []storage.FileChange{{File: storage.File{Name: "large", Deleted: true, Stamp: c.Stamp}}}
		},
		"key": func(c *storage.Commit) {
			c.State = []storage.StateChange{
				{Key: "\x00history", Value: []byte("1"), Stamp: c.Stamp},
				{Key: "n", Deleted: true, Stamp: c.Stamp},
			}
		},
		"object":  func(c *storage.Commit) { c.Incarnation++ },
		"removal": func(c *storage.Commit) { c.Remove, c.Entries = true, nil },
	} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,restart=%v", name, restart), func(t *testing.T) {
				d := &smallFS{memFS: newMemFS()}
				s := d.start(t)
				store := func(c storage.Commit) error {
					refused := s.Commit(t.Context(), batchOf(c))[0]
					if err := s.round(true); err != nil {
						t.Fatal(err)
					}
					return refused
				}
				large := `"` + strings.Repeat("x", 100<<10) + `"`
				c := fileCommit(t, s, 1, map[string]string{"large": large})
				c.State[0].Value = []byte(large)
				if err := store(c); err != nil {
					t.Fatal(err)
				}
				d.others += d.free()
				if restart {
					s = d.start(t)
				}
				for range 2 {
					if err := store(numberedCommit("b", 1)); !isUnavailable(err) || s.Health(t.Context()).OK {
						t.Fatalf("a write returned %v, want it to be refused by an unhealthy store", err)
					}
				}
				d.others += d.free()
				c = numberedCommit("a", 2)
				c.State = nil
				remove(&c)
				if err := store(c); err != nil {
					t.Fatalf("the deletion failed: %v", err)
				}
				if err := store(numberedCommit("b", 1)); err != nil || !s.Health(t.Context()).OK {
					t.Fatalf("after the deletion, a write returned %v and the health is %+v", err, s.Health(t.Context()))
				}
			})
		}
	}
}

func TestUploadsLeaveReserve(t *testing.T) {
	d := &smallFS{memFS: newMemFS()}
	s := d.start(t)
	var uploads sync.WaitGroup
	for range 8 {
		uploads.Go(func() {
			var err error
			for err == nil {
				_, err = s.WriteFile(t.Context(), "a", bytes.NewReader(make([]byte, 100<<10)))
			}
			if !isUnavailable(err) || !strings.Contains(err.Error(), "not have enough free disk space") {
				t.Errorf("got %v, want errs.Unavailable that names the disk", err)
			}
		})
	}
	uploads.Wait()
	if free := d.free(); free < smallFSSize/10 || free > smallFSSize/2 {
		t.Errorf("the uploads left %d of %d bytes free, want a little over a tenth", free, smallFSSize)
	}
	commitRange(t, s, "b", 1, 2)
	for size := 64 << 10; size > 0; size /= 2 { // takes the last bytes that the object can get
		for err := error(nil); err == nil; {
			_, err = s.WriteFile(t.Context(), "a", bytes.NewReader(make([]byte, size)))
		}
	}
	if _, err := s.WriteFile(t.Context(), "b", bytes.NewReader(make([]byte, 1000))); err != nil {
		t.Errorf("another object cannot store a file: %v", err)
	}
	if err := s.dropUploads(func(*uploadState) bool { return true }); err != nil || len(s.uploads.held) > 0 {
		t.Errorf("after dropping the uploads: %v, and %v is still counted", err, s.uploads.held)
	}
}
