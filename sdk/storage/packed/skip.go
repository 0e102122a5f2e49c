package packed

import (
	"context"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Skip describes keys that a load leaves out, together with their tombstones. The zero value leaves out nothing.
type Skip struct {
	Prefix string // of the keys to leave out
	If     string // they are left out only if this key exists; it must sort before Prefix
}

// Skipper is an optional interface for a store that can pass over keys faster than it can read them.
type Skipper interface {
	// LoadSkipping is like storage.StreamLoader.LoadStream, but need not call add for the keys that skip describes.
	// It must still notice any damage that may affect other keys. add neither retains nor modifies a value.
	LoadSkipping(
		ctx context.Context, object id.Object, skip Skip,
		begin func(storage.Object) error, add func(storage.StateChange) error,
	) error
}
