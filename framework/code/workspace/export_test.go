package workspace

import (
	"context"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Lock keeps the workspace from reading or writing an object's file.
func (w *Workspace) Lock(object id.Object) (unlock func()) {
	w.mu.Lock()
	e := w.entry(object)
	w.mu.Unlock()
	e.syncing.Lock()
	return e.syncing.Unlock
}

// HasSeen reports whether the watcher has seen a file's current content.
func (w *Workspace) HasSeen(path string) bool {
	_, err := w.folder.Read(path)
	return err == nil
}

// StoreBase records that a file once matched a version, which need not exist.
func (w *Workspace) StoreBase(ctx context.Context, object id.Object, path, text string, version uint64) error {
	w.bases.set(object, base{content: content{path, storage.Hash([]byte(text))}, Version: version})
	return w.bases.save(ctx)
}
