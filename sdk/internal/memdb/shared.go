package memdb

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"sync"

	"github.com/tidwall/btree"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
)

// shared is a database that several stores open at the same time.
type shared struct {
	mu     sync.Mutex
	tree   *btree.Map[string, []byte]
	roster storage.Roster
}

// OpenShared opens the shared database with the given name. It is independent of the databases that Open returns.
func (d *Disk) OpenShared(name string) kv.SharedDB {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.shared == nil {
		d.shared = map[string]*shared{}
	}
	if d.shared[name] == nil {
		d.shared[name] = &shared{tree: &btree.Map[string, []byte]{}}
	}
	return &client{shared: d.shared[name]}
}

// client implements kv.SharedDB.
type client struct {
	*shared
	term uint64 // the term that this client acquired; guarded by mu
}

var errStale = errs.New(errs.Fenced, "", "This client does not hold the lease.")

// lease returns the lease with the given term, or nil. The caller holds s.mu.
func (s *shared) lease(term uint64) *storage.Lease {
	for i := range s.roster.Leases {
		if l := &s.roster.Leases[i]; l.Term == term {
			return l
		}
	}
	return nil
}

// remove removes the lease with the given term. The caller holds s.mu.
func (s *shared) remove(term uint64) {
	s.roster.Leases = slices.DeleteFunc(s.roster.Leases, func(l storage.Lease) bool { return l.Term == term })
}

// sharedTx records the keys that a transaction changes, so that its commit keeps the concurrent changes to other keys.
type sharedTx struct {
	*Tx
	changed []string
}

func (t *sharedTx) Put(key, value []byte) error {
	t.changed = append(t.changed, string(key))
	return t.Tx.Put(key, value)
}

func (t *sharedTx) Delete(key []byte) error {
	t.changed = append(t.changed, string(key))
	return t.Tx.Delete(key)
}

func (s *client) snapshot() *Tx {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Tx{s.tree.Copy()}
}

func (s *client) View(f func(kv.Reader) error) error { return f(s.snapshot()) }

func (s *client) Update(f func(kv.Writer) error) error {
	t := &sharedTx{Tx: s.snapshot()}
	if err := f(t); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease(s.term) == nil {
		return errStale
	}
	for _, key := range t.changed {
		if value, ok := t.Tree.Get(key); ok {
			s.tree.Set(key, value)
		} else {
			s.tree.Delete(key)
		}
	}
	return nil
}

func (s *client) Peek(_ context.Context, key []byte) ([]byte, error) { return s.snapshot().Get(key) }

func (s *client) Close() error { return nil }

func (s *client) AcceptLosses(context.Context, id.Object) (int, error) { return 0, nil }

func (s *client) Roster(context.Context) (storage.Roster, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.roster
	r.Leases = slices.Clone(r.Leases)
	return r, nil
}

var errChanged = errs.New(errs.Conflict, "", "The leases have changed.")

func (s *client) Acquire(_ context.Context, database string, c storage.Claim) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, held := s.roster.Of(c.Station); held || database != "" && database != s.roster.Database {
		return 0, errChanged
	}
	s.roster.Database = cmp.Or(s.roster.Database, rand.Text())
	s.roster.Term++
	s.term = s.roster.Term
	s.roster.Leases = append(s.roster.Leases, storage.Lease{Claim: c, Term: s.term})
	return s.term, nil
}

func (s *client) Own(_ context.Context, share storage.Share) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease(s.term) == nil {
		return errStale
	}
	for _, l := range s.roster.Leases {
		for i, word := range l.Shards {
			if l.Term != s.term && word&share.Shards[i] != 0 {
				return errChanged
			}
		}
	}
	s.lease(s.term).Share = share
	return nil
}

func (s *client) Revoke(_ context.Context, seen storage.Lease) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.lease(seen.Term); l == nil || l.Renewals != seen.Renewals {
		return errChanged
	}
	s.remove(seen.Term)
	return nil
}

func (s *client) Renew(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease(s.term) == nil {
		return errStale
	}
	s.lease(s.term).Renewals++
	return nil
}

func (s *client) Release(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remove(s.term)
	return nil
}
