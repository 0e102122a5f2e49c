package registry

import (
	"context"
	"encoding/json"

	"github.com/dbbasic/station/sdk/cluster"
)

// Backups is the table that holds the state of scheduled backups. It implements schedule.Table, and does not interpret the records.
type Backups struct{ r *Registry }

// Backups returns the table that holds the state of scheduled backups.
func (r *Registry) Backups() Backups { return Backups{r} }

// Records returns the cached records by name.
func (b Backups) Records() map[string]json.RawMessage {
	b.r.mu.RLock()
	defer b.r.mu.RUnlock()
	return b.r.records(backupKey)
}

// Update is like Tokens.Update, but works with any registry format.
func (b Backups) Update(ctx context.Context, change func(map[string]json.RawMessage) (map[string]json.RawMessage, error)) error {
	if err := b.r.Sync(ctx); err != nil {
		return err
	}
	return b.r.propose(ctx, func(c cluster.Change) error {
		changed, err := change(b.r.records(backupKey))
		for name, record := range changed {
			b.r.set(c, backupKey+name, record)
		}
		return err
	})
}
