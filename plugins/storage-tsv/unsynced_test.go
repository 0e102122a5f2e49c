package storagetsv

import (
	"errors"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
)

// unsyncedFS is a real folder with fsync disabled. It speeds up tests that kill stores or damage files. Those tests
// never simulate a power failure, so they do not depend on durability.
type unsyncedFS struct{ vfs.FS }

type unsyncedFile struct{ vfs.File }

// openUnsynced stands in for vfs.Open.
func openUnsynced(dir string) (vfs.FS, error) {
	f, err := vfs.Open(dir)
	return unsyncedFS{f}, err
}

func (f unsyncedFS) Open(name string, m vfs.Mode) (vfs.File, error) {
	h, err := f.FS.Open(name, m)
	if err != nil {
		return nil, err
	}
	return unsyncedFile{h}, nil
}

func (f unsyncedFS) SyncDir(name string) error {
	_, err := f.ReadDir(name) // a missing folder is still an error
	return err
}

func (unsyncedFS) SyncAll() error { return errors.ErrUnsupported }

func (unsyncedFile) Sync() error { return nil }
