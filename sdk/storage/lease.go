package storage

import (
	"context"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Claim identifies the holder of a lease.
type Claim struct {
	Holder   string        // random, and unique to one station process
	Station  id.Station    // for messages only; several stations may have the same ID
	Duration time.Duration // how long the holder serves after it has sent a successful Acquire or Renew
}

// Lease is the stored record of which station is active. It contains no timestamps because the stations and the database do not share a
// clock. To decide whether the lease has expired, a station measures how long the record has remained unchanged.
type Lease struct {
	Claim           // zero if the lease was released or has never been acquired
	Epoch    uint64 // number of acquisitions
	Renewals uint64 // number of renewals in this epoch
}

// Leaser is implemented by a Storage whose data is shared by several stations (see plugin.Info.Shared). The station decides when to
// acquire, renew and release the lease. The store never does so on its own, and the lease stays held after Close.
//
// A shared store differs from other stores in these ways:
//
//   - Configure succeeds while the database is unreachable or in use, accepts any station ID, and changes no stored data.
//   - While the store does not hold the lease, the methods of Storage that access data return errs.Unavailable.
//   - A store that has lost the lease stores nothing, even if it has not noticed the loss. This rule is called fencing.
//
// Any method of Leaser may return errs.Unavailable or errs.Unknown if the database is unreachable, and errs.Invalid if one of the plugin's
// options, such as the password, is invalid. The methods return promptly once ctx is done.
type Leaser interface {
	// Lease returns the current lease.
	Lease(ctx context.Context) (Lease, error)

	// Acquire durably replaces the lease, provided that it still equals seen, and starts a new epoch and a new boot. Once
	// Acquire has returned nil, no write from an earlier epoch can take effect. Acquire must not wait for the previous
	// holder, which may be frozen in the middle of a write. The caller may call Acquire again only if it has not accessed
	// data through this store. Errors: errs.Conflict if the lease has changed.
	Acquire(ctx context.Context, seen Lease, c Claim) error

	// Renew durably increments Lease.Renewals. It must not wait for running commits. Errors: errs.StaleEpoch if this store
	// does not hold the lease, or if the database has lost a write that this store acknowledged.
	Renew(ctx context.Context) error

	// Release clears Lease.Claim, so that another station can acquire the lease without waiting. It does nothing if this
	// store does not hold the lease.
	Release(ctx context.Context) error
}
