package kernel

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/storage"
)

// Cache stands between one object's calls and its VMs. Package readset implements it. It must be safe for concurrent use.
type Cache interface {
	// Call returns the result of vm.Call. It starts while the call holds the mailbox.
	Call(ctx context.Context, vm VM, tx CallTx, r model.Request) (model.Result, error)
	// Changed receives each commit that changes keys or files before the next call starts, or nil if the data in memory was discarded.
	// It must not call the kernel.
	Changed(c *storage.Commit)
	// Size returns the number of bytes that count toward Limits.Warm.
	Size() int
}

// CallTx is a call's transaction as a Cache sees it.
type CallTx interface {
	model.Object
	// Now returns the time that decides which keys have expired.
	Now() time.Time
	// Expiring yields the keys that expire after Now, earliest first.
	Expiring(yield func(key string, at time.Time) bool)
	// Discard drops the call's changes, events and log entries. It reports whether there were changes or events.
	Discard() bool
}

// Expiring implements CallTx.
func (tx *transaction) Expiring(yield func(string, time.Time) bool) {
	tx.live().state.Expiring(tx.Now(), yield)
}

// Discard implements CallTx.
func (tx *transaction) Discard() bool {
	wrote := tx.changesData() || len(tx.events) > 0
	tx.undo()
	tx.entries = nil
	return wrote
}
