package registry

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
)

// tokensFormat is the format that introduced access tokens. An older station would ignore the token of a forwarded request.
const tokensFormat = 2

// Tokens is the table of access tokens in the registry. It implements token.Table, and does not interpret the records.
type Tokens struct{ r *Registry }

// Tokens returns the table of access tokens.
func (r *Registry) Tokens() Tokens { return Tokens{r} }

// Revision returns a number that changes whenever the cached records change.
func (t Tokens) Revision() uint64 { return t.r.tokenChanges.Load() }

// Records returns the cached records by name.
func (t Tokens) Records() map[string]json.RawMessage {
	t.r.mu.RLock()
	defer t.r.mu.RUnlock()
	return t.r.records(accessKey)
}

// Sync waits until Records reflects every change committed so far. Errors: errs.Unavailable without a leader.
func (t Tokens) Sync(ctx context.Context) error { return t.r.Sync(ctx) }

// records returns the items whose keys have a prefix, by the rest of the key. The caller holds r.mu.
func (r *Registry) records(prefix string) map[string]json.RawMessage {
	records := map[string]json.RawMessage{}
	for key, item := range r.items {
		if name, is := strings.CutPrefix(key, prefix); is && !isDeleted(item.Value) {
			records[name] = item.Value
		}
	}
	return records
}

// Update calls change with the current records, and stores the records that it returns. A nil value deletes a record. Update calls
// change again if another station has changed one of the returned records in the meantime. Errors: errs.Unavailable without a
// leader, errs.Conflict if a station does not support tokens, or an error from change.
func (t Tokens) Update(ctx context.Context, change func(records map[string]json.RawMessage) (map[string]json.RawMessage, error)) error {
	r := t.r
	if err := r.Sync(ctx); err != nil { // change must not base an error on an outdated cache
		return err
	}
	if err := r.RaiseFormat(ctx); err != nil {
		return err
	}
	err := r.propose(ctx, func(c cluster.Change) error {
		if r.format < tokensFormat {
			return errs.New(errs.Conflict, "upgrade_needed",
				"A station in this cluster runs a version that does not support tokens. Upgrade all stations first.")
		}
		changed, err := change(r.records(accessKey))
		for name, record := range changed {
			r.set(c, accessKey+name, record)
		}
		return err
	})
	if err != nil {
		return err
	}
	// A restarted station verifies tokens against its cache file until it has a leader, so a revocation must be in that file.
	if err := r.write(r.Revision()); err != nil {
		r.log.Error("cannot write the registry cache; after a crash, this station would use outdated tokens until it has a leader",
			"file", r.file, "error", err)
	}
	return nil
}
