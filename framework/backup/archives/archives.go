// Package archives exports and restores single objects. Package backup combines the exports into a backup, and coordinates restores.
//
// An object's archive starts with the modules that the object uses, stored as lib/NAME.lua. Storage is unaware of modules, and exports and
// imports only the rest of the archive.
//
// A restore reproduces an object exactly. It can replace an existing object, accepts a script that does not load, and pins the object to
// the module versions that it was using. Size limits do not apply, because a live object can exceed them too.
package archives

import (
	"context"
	"io"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Store is the part of storage that a Manager uses.
type Store interface {
	Boot(ctx context.Context) (storage.Boot, error)
	Export(ctx context.Context, object id.Object) (io.ReadCloser, error)
	Import(ctx context.Context, object id.Object, r io.Reader) (storage.ObjectInfo, error)
}

// Manager exports and restores objects. It is safe for concurrent use.
type Manager struct {
	code         *sources.Manager
	store        Store
	exports      chan struct{}                                // a semaphore
	routedImport rpc.Stream[id.Object, Restoration, Imported] // see Restore
}

// New returns a Manager, and registers it with code.Homes to receive the imports of other stations.
func New(code *sources.Manager, store Store) *Manager {
	m := &Manager{code: code, store: store, exports: make(chan struct{}, MaxExports)}
	m.routedImport = rpc.RegisterStream(code.Homes, "/sources/import", m.importRouted)
	return m
}
