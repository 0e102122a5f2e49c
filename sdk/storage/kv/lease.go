package kv

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// SharedDB is a database that several stations open at the same time. Options.Open must return one if Info.Shared is set.
//
// The database stores the leases and follows the rules of storage.Leaser. Update must check the lease atomically with its writes. If the
// lease is gone, Update or its Writer returns errs.Fenced, and nothing is written. View may also return that error. Peek and the
// methods of storage.Leaser are called concurrently with View and Update, except that Acquire and Own never overlap an Update.
//
// The Store checks the shards. Different stations therefore never update the same live row, and their Updates need not be serialized.
type SharedDB interface {
	DB
	storage.Leaser

	// Peek returns the committed value of a key, or nil if there is none. It works without the lease, even on a new database, and
	// changes nothing. It fails in the same way as Roster.
	Peek(ctx context.Context, key []byte) ([]byte, error)
}

// Starter is an optional interface for a SharedDB that can go back to an earlier state.
type Starter interface {
	// Starting is called before any other method if plugin.Config.Starting is set.
	Starting(station id.Station)
}

// sharedPlace names the location of a shared database in messages.
const sharedPlace = "the shared storage"

var _ storage.Leaser = (*Store)(nil)

func errNoLease() error {
	return errs.New(errs.Unavailable, "no_lease", "This station has no lease on its storage, so nothing was changed. Try again.")
}

// lostLease reports whether a transaction failed because the store lost the lease. If so, it also disables further reads and writes.
func (s *Store) lostLease(err error) bool {
	if !s.o.Info.Shared || !errs.Is(err, errs.Fenced) {
		return false
	}
	if !s.unleased.Swap(true) {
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

// Roster implements storage.Leaser. It returns errs.Invalid if the database has an unsupported format, so that a station neither waits
// for nor takes a lease that it cannot use.
func (s *Store) Roster(ctx context.Context) (roster storage.Roster, err error) {
	err = s.withLeaser(func(db SharedDB) error {
		if s.unleased.Load() {
			err = checkFormat(sharedPlace, func(key []byte) ([]byte, error) { return db.Peek(ctx, key) })
		}
		if err == nil {
			roster, err = db.Roster(ctx)
		}
		return err
	})
	return roster, err
}

// termSpaces is the number of spaces that each term can allocate. A store gives up its lease once it has used half of them.
const termSpaces = 1 << 36

// Acquire implements storage.Leaser. It also performs the startup work that Configure performs for an unshared database.
func (s *Store) Acquire(ctx context.Context, database string, c storage.Claim) (term uint64, err error) {
	err = s.withLeaser(func(db SharedDB) error {
		s.write.Lock()
		defer s.write.Unlock()
		term, err = db.Acquire(ctx, database, c)
		if err != nil {
			return err
		}
		if term >= math.MaxUint64/termSpaces {
			return errs.New(errs.Invalid, "", "The database has reached its limit of %d leases. Restore a backup into a new one.", term)
		}
		s.term.Store(term)
		s.shards.Store(&storage.Shards{})
		err := s.change(func(w Writer) error { return s.start(w, sharedPlace) })
		s.unleased.Store(err != nil)
		return err
	})
	return term, err
}

// startShared completes start for a shared database.
func (s *Store) startShared(r Reader) error {
	s.meta[metaNext] = s.term.Load() * termSpaces
	all := metaKey(metaHigh, "/")
	return r.Range(all, after(all), false, func(_, v []byte) bool {
		high, _ := text.ParseNumber(v) // the row's own station reports damage
		s.meta.raise(metaHigh, high)
		return true
	})
}

// Own implements storage.Leaser.
func (s *Store) Own(ctx context.Context, share storage.Share) error {
	return s.withLeaser(func(db SharedDB) error {
		s.write.Lock()
		defer s.write.Unlock()
		err := db.Own(ctx, share)
		switch {
		case err == nil:
			s.shards.Store(&share.Shards)
			s.sweeper.wake()
		case !errs.Is(err, errs.Conflict) && !errs.Is(err, errs.Unavailable):
			s.shards.Store(&storage.Shards{}) // for the writes that are already waiting
			s.unleased.Store(true)
		}
		return err
	})
}

// owns reports whether the store may change an object. The result is stable while s.write is held. Another station can take a shard only by
// revoking the lease, which the database checks in every transaction.
func (s *Store) owns(object id.Object) bool {
	return !s.o.Info.Shared || s.shards.Load().Covers(object)
}

func errNotOwned(object id.Object) error {
	return errs.New(errs.Unavailable, "object_moving", "The object %q runs on another station. Nothing was changed. Try again.", object)
}

// Revoke implements storage.Leaser.
func (s *Store) Revoke(ctx context.Context, seen storage.Lease) error {
	return s.withLeaser(func(db SharedDB) error { return db.Revoke(ctx, seen) })
}

// Renew implements storage.Leaser.
func (s *Store) Renew(ctx context.Context) error {
	return s.withLeaser(func(db SharedDB) error {
		if s.unleased.Load() {
			return errs.New(errs.Fenced, "", "The storage plugin no longer holds the lease.")
		}
		err := db.Renew(ctx)
		switch {
		case errs.Is(err, errs.Fenced):
			s.unleased.Store(true)
		case err == nil && s.problem.Load() != nil:
			s.sweeper.wake() // the database is back, so probe it now
		}
		return err
	})
}

// Release implements storage.Leaser.
func (s *Store) Release(ctx context.Context) error {
	return s.withLeaser(func(db SharedDB) error {
		s.unleased.Store(true)
		return db.Release(ctx)
	})
}

// marker returns the value of a garbage marker. It holds the term whose store may have pinned the space, and the time since when
// readers can no longer find the space.
func (s *Store) marker(since time.Time) []byte {
	return fmt.Appendf(nil, "%d %d", s.term.Load(), since.Unix())
}

// sweepable returns a function that reports whether this store may remove the space with a given marker. Pins exist only in memory, so a
// store removes only its own garbage, and waits for storage.ReadGrace unless it is alone. The owner of shard 0 also removes the garbage of
// the terms that have ended.
func (s *Store) sweepable() (func(marker []byte) bool, error) {
	if !s.o.Info.Shared {
		return func([]byte) bool { return true }, nil
	}
	roster, err := s.Roster(context.Background())
	alone := len(roster.Leases) == 1
	if !alone { // otherwise, each commit would make the sweeper list all the garbage that must wait
		s.sweeper.pausedUntil = time.Now().Add(sweepEvery / 2)
	}
	return func(marker []byte) bool {
		var term uint64
		var since int64
		if _, err := fmt.Sscan(string(marker), &term, &since); err != nil {
			return alone
		}
		ended := term <= roster.Term && !slices.ContainsFunc(roster.Leases, func(l storage.Lease) bool { return l.Term == term })
		responsible := term == s.term.Load() || ended && s.shards.Load().Has(0)
		return responsible && (alone || time.Since(time.Unix(since, 0)) > storage.ReadGrace)
	}, err
}
