package storagetest

import (
	"context"
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// leaseChecks apply only to shared stores.
var leaseChecks = []check{
	{"Standby", checkStandby},
	{"Takeover", checkTakeover},
	{"Release", checkRelease},
}

func newClaim() storage.Claim {
	return storage.Claim{Holder: rand.Text(), Station: testStation, Duration: 5 * time.Second}
}

// TakeLease acquires the lease of a shared store or database without waiting for the previous holder.
func TakeLease(ctx context.Context, l storage.Leaser) error {
	seen, err := l.Lease(ctx)
	if err != nil {
		return err
	}
	return l.Acquire(ctx, seen, newClaim())
}

// activate makes a configured store ready for reads and writes by acquiring the lease if the store is shared.
func activate(t testing.TB, s storage.Storage) {
	t.Helper()
	if !s.Info().Shared {
		return
	}
	if err := TakeLease(t.Context(), leaser(t, s)); err != nil {
		t.Fatalf("acquiring the lease: %v", err)
	}
}

func leaser(t testing.TB, s storage.Storage) storage.Leaser {
	t.Helper()
	l, ok := s.(storage.Leaser)
	if !ok {
		t.Fatal("Info().Shared is set, but the store does not implement storage.Leaser")
	}
	return l
}

// standby returns a second store for the same data. That store belongs to another station and does not hold the lease.
func (s *subject) standby() (storage.Storage, storage.Leaser) {
	s.Helper()
	c := s.config
	c.Station = "st-2"
	other := s.fresh(s.t)
	s.succeeds("Configure while another store is active", other.Configure(s.ctx, c))
	s.t.Cleanup(func() { _ = other.Close(context.Background()) })
	return other, leaser(s.t, other)
}

func (s *subject) lease(l storage.Leaser) storage.Lease {
	s.Helper()
	lease, err := l.Lease(s.ctx)
	s.succeeds("Lease", err)
	return lease
}

func (s *subject) succeeds(what string, err error) {
	s.Helper()
	if err != nil {
		s.Fatalf("%s: %v", what, err)
	}
}

// checkStandby checks that a store without the lease neither accesses data nor disturbs the active store.
func checkStandby(s *subject) {
	active := leaser(s.t, s.Storage)
	upload := s.upload("staged before the standby started")
	before, boot := s.lease(active), s.boot().Number

	other, standby := s.standby()
	s.kind("Commit on a standby", other.Commit(s.ctx, []storage.Commit{s.make("b", 1)})[0], unavailable)
	_, err := other.Load(s.ctx, "a")
	s.kind("Load on a standby", err, unavailable)
	_, err = other.WriteFile(s.ctx, "a", strings.NewReader("x"))
	s.kind("WriteFile on a standby", err, unavailable)
	s.kind("Renew on a standby", standby.Renew(s.ctx), errs.StaleEpoch)
	s.succeeds("Release on a standby", standby.Release(s.ctx))
	if got := s.lease(standby); got != before {
		s.Errorf("the standby sees the lease %+v, want %+v", got, before)
	}
	s.succeeds("Close on a standby", other.Close(s.ctx))

	s.must(s.make("a", 1, withFiles(s.put("f", upload))))
	s.verify("after a standby has started and stopped")
	s.reopen()
	if got := s.boot().Number; got != boot+1 {
		s.Errorf("the boot number went from %d to %d; a standby must not start a boot", boot, got)
	}
}

// checkTakeover checks that Acquire is a compare-and-swap, and that it fences the previous holder.
func checkTakeover(s *subject) {
	s.must(s.make("a", 1))
	previous, active, boot := s.Storage, leaser(s.t, s.Storage), s.boot()
	other, standby := s.standby()
	claim := newClaim()

	seen := s.lease(standby)
	s.succeeds("Renew", active.Renew(s.ctx))
	s.kind("Acquire after a renewal", standby.Acquire(s.ctx, seen, claim), errs.Conflict)
	s.must(s.make("a", 2))

	seen = s.lease(standby)
	s.succeeds("Acquire", standby.Acquire(s.ctx, seen, claim))
	s.kind("Commit by the previous holder", previous.Commit(s.ctx, []storage.Commit{s.make("a", 3)})[0], unavailable)
	s.kind("Renew by the previous holder", active.Renew(s.ctx), errs.StaleEpoch)
	s.succeeds("Release by the previous holder", active.Release(s.ctx))
	if got, want := s.lease(standby), (storage.Lease{Claim: claim, Epoch: seen.Epoch + 1}); got != want {
		s.Errorf("the lease is %+v after a takeover, want %+v", got, want)
	}

	s.Storage = other
	if got := s.boot(); got.Number <= boot.Number || got.High < boot.High {
		s.Errorf("Boot = %+v after a takeover, want a higher Number and no lower High than in %+v", got, boot)
	}
	s.must(s.make("a", 3))
	s.verify("after a takeover")
}

// checkRelease checks that Release frees the lease, and that Close does not.
func checkRelease(s *subject) {
	active := leaser(s.t, s.Storage)
	_, standby := s.standby()
	s.succeeds("Release", active.Release(s.ctx))
	if got := s.lease(standby); got.Claim != (storage.Claim{}) {
		s.Errorf("the lease is %+v after Release, want no claim", got)
	}
	s.kind("Commit after Release", s.Commit(s.ctx, []storage.Commit{s.make("a", 1)})[0], unavailable)
	s.kind("Renew after Release", active.Renew(s.ctx), errs.StaleEpoch)

	s.reopen()
	held := s.lease(standby)
	s.succeeds("Close", s.Close(s.ctx))
	if got := s.lease(standby); got != held {
		s.Errorf("the lease is %+v after Close, want %+v", got, held)
	}
}
