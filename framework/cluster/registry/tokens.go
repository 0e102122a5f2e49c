package registry

import "context"

// Tokens is the table of access tokens in the registry. It implements token.Table and does not interpret the records.
type Tokens struct{ Table }

// Tokens returns the table of access tokens.
func (r *Registry) Tokens() Tokens { return Tokens{Table{r, accessKey}} }

// Revision returns a number that changes whenever the cached records change.
func (t Tokens) Revision() uint64 { return t.r.tokenChanges.Load() }

// Sync waits until Records reflects every change committed so far. Errors: errs.Unavailable without a leader.
func (t Tokens) Sync(ctx context.Context) error { return t.r.Sync(ctx) }

// Update is like Table.Update, but also writes the cache file.
func (t Tokens) Update(ctx context.Context, change changeFunc) error {
	r := t.r
	if err := t.Table.Update(ctx, change); err != nil {
		return err
	}
	// Write the cache file now. A restarted station verifies tokens against that file until it finds a leader, so it would accept a revoked
	// token if the revocation had not been written.
	if err := r.write(r.Revision()); err != nil { // the change is committed, and persistLoop retries
		r.log.Error("cannot write the registry cache; after a crash, this station would use outdated tokens until the cluster has a leader",
			"file", r.file, "error", err)
	}
	return nil
}
