package kv

import (
	"context"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// SharedDB is a database that several stations open at the same time. Options.Open must return one if Info.Shared is set.
//
// The database stores the lease and follows the rules of storage.Leaser. Update must check the lease atomically with its writes. Whenever
// Renew would return errs.StaleEpoch, Update or its Writer returns that error too, and nothing is written. View may also return that error.
// Peek and the methods of storage.Leaser are called concurrently with View and Update.
type SharedDB interface {
	DB
	storage.Leaser

	// Peek returns the committed value of a key, or nil if there is none. It works without the lease, even on a new database, and
	// changes nothing. It fails in the same way as Lease.
	Peek(ctx context.Context, key []byte) ([]byte, error)
}

// sharedPlace names the location of a shared database in messages.
const sharedPlace = "the shared storage"

var _ storage.Leaser = (*Store)(nil)

func errNoLease() error {
	return errs.New(errs.Unavailable, "standby", "This station is not the active station, so nothing was changed. Try again.")
}

// lostLease reports whether a transaction failed because the store lost the lease. If so, it also disables further reads and writes.
func (s *Store) lostLease(err error) bool {
	if !s.o.Info.Shared || !errs.Is(err, errs.StaleEpoch) {
		return false
	}
	if !s.standby.Swap(true) {
		s.o.Log.Warn("the database rejected a transaction", "error", err)
	}
	return true
}

// withLeaser calls f with the database and records whether the database responded, so that Health can report it.
func (s *Store) withLeaser(f func(SharedDB) error) error {
	s.lifecycle.RLock()
	defer s.lifecycle.RUnlock()
	if !s.o.Info.Shared {
		return errs.New(errs.Invalid, "", "The storage plugin %q is not shared, so it has no lease.", s.o.Info.Name)
	}
	db, ok := s.db.(SharedDB)
	if !ok || s.dead.Load() {
		return errs.New(errs.Unavailable, "", "Storage is not open.")
	}
	err := asKind(f(db), "kv.Lease", "The database is unavailable.")
	if err == nil || errs.Is(err, errs.Conflict) {
		s.leaseProblem.Store(nil)
	} else {
		s.leaseProblem.Store(new(errs.From(err).Text()))
	}
	return err
}

// Lease implements storage.Leaser. It returns errs.Invalid if the database has an unsupported format, so that a station neither waits
// for nor takes a lease that it cannot use.
func (s *Store) Lease(ctx context.Context) (lease storage.Lease, err error) {
	err = s.withLeaser(func(db SharedDB) error {
		peek := func(key []byte) ([]byte, error) { return db.Peek(ctx, key) }
		if err := checkFormat(sharedPlace, peek); err != nil {
			return err
		}
		lease, err = db.Lease(ctx)
		return err
	})
	return lease, err
}

// Acquire implements storage.Leaser. It also performs the startup work that Configure performs for an unshared database.
func (s *Store) Acquire(ctx context.Context, seen storage.Lease, c storage.Claim) error {
	return s.withLeaser(func(db SharedDB) error {
		s.write.Lock()
		defer s.write.Unlock()
		if err := db.Acquire(ctx, seen, c); err != nil {
			return err
		}
		err := s.change(func(w Writer) error { return s.start(w, sharedPlace) })
		s.standby.Store(err != nil)
		s.sweeper.wake()
		return err
	})
}

// Renew implements storage.Leaser.
func (s *Store) Renew(ctx context.Context) error {
	return s.withLeaser(func(db SharedDB) error {
		if s.standby.Load() {
			return errs.New(errs.StaleEpoch, "", "The storage plugin no longer holds the lease.")
		}
		err := db.Renew(ctx)
		switch {
		case errs.Is(err, errs.StaleEpoch):
			s.standby.Store(true)
		case err == nil && s.problem.Load() != nil:
			s.sweeper.wake() // the database is back, so probe it now
		}
		return err
	})
}

// Release implements storage.Leaser.
func (s *Store) Release(ctx context.Context) error {
	return s.withLeaser(func(db SharedDB) error {
		s.standby.Store(true)
		return db.Release(ctx)
	})
}
