package memdb

import (
	"context"
	"sync"

	"github.com/tidwall/btree"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
)

// shared is a database that several stores open at the same time.
type shared struct {
	mu    sync.Mutex
	tree  *btree.Map[string, []byte]
	lease storage.Lease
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
	return &session{shared: d.shared[name]}
}

// session implements kv.SharedDB.
type session struct {
	*shared
	epoch uint64 // the epoch that this session acquired; guarded by mu
}

var errStale = errs.New(errs.StaleEpoch, "", "This session does not hold the lease.")

func (s *session) holdsLease() bool { return s.epoch == s.lease.Epoch && s.lease.Holder != "" }

func (s *session) snapshot() *Tx {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Tx{s.tree.Copy()}
}

func (s *session) View(f func(kv.Reader) error) error { return f(s.snapshot()) }

func (s *session) Update(f func(kv.Writer) error) error {
	t := s.snapshot()
	if err := f(t); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.holdsLease() {
		return errStale
	}
	s.tree = t.Tree
	return nil
}

func (s *session) Peek(_ context.Context, key []byte) ([]byte, error) { return s.snapshot().Get(key) }

func (s *session) Close() error { return nil }

func (s *session) Lease(context.Context) (storage.Lease, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lease, nil
}

func (s *session) Acquire(_ context.Context, seen storage.Lease, c storage.Claim) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease != seen {
		return errs.New(errs.Conflict, "", "The lease has changed.")
	}
	s.epoch = seen.Epoch + 1
	s.lease = storage.Lease{Claim: c, Epoch: s.epoch}
	return nil
}

func (s *session) Renew(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.holdsLease() {
		return errStale
	}
	s.lease.Renewals++
	return nil
}

func (s *session) Release(context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holdsLease() {
		s.lease.Claim = storage.Claim{}
	}
	return nil
}
