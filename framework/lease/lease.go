// Package lease decides which of several stations on shared storage is active. A Candidate waits for the lease and acquires it,
// which starts a Term. The Term renews the lease, and ends as soon as the station cannot be sure that it still holds the lease.
// See DESIGN.md.
package lease

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// pollInterval is how often a standby reads the lease, and how soon the active station retries a failed renewal.
const pollInterval = 200 * time.Millisecond

// errEmptied is the error reported when a running station finds that its database has been emptied. If the station started over with the
// empty database instead, it would appear healthy and would interfere with a restore.
var errEmptied = errs.New(errs.Unavailable, "",
	"The database no longer contains this station's data. Restore the database, or restart the station to start with no data.")

// These constants rate-limit new terms with a token bucket. A station may start termBurst terms in quick succession and earns one more
// every termInterval. If it exceeds this rate, it leaves the lease free for offerTime so that a standby can take over.
const (
	termBurst    = 3
	termInterval = time.Minute
	offerTime    = 5 * pollInterval
)

// Candidate competes for the lease on behalf of one station process, across all of that process's terms. Acquire must not be called
// concurrently.
type Candidate struct {
	// OnWait, if not nil, is called when the station starts waiting and whenever the reason for waiting changes.
	OnWait func(Status)

	claim     storage.Claim
	log       *slog.Logger
	reached   bool   // storage has responded at least once
	hadData   bool   // storage has had an epoch
	announced Status // the last status that was logged and passed to OnWait
	status    atomic.Pointer[Status]
	terms     *rate.Limiter
}

// Status describes why a station is not serving. It is zero while the station is starting or taking over.
type Status struct {
	Active  id.Station // the station that holds the lease, if another station does
	Problem string     // why storage cannot be used
}

// IsStandby is the text with which a standby's status message begins. "station install" looks for it in the output of other commands.
const IsStandby = "This station is a standby"

// String returns the reason as one or more sentences.
func (s Status) String() string {
	switch {
	case s.Problem != "":
		return "This station is waiting for its storage. " + health.Ended(s.Problem)
	case s.Active != "":
		return fmt.Sprintf("%s, and will take over if the active station (%s) stops.", IsStandby, s.Active)
	}
	return "This station is starting."
}

// NewCandidate returns a Candidate whose leases last for the given duration.
func NewCandidate(station id.Station, duration time.Duration, log *slog.Logger) *Candidate {
	c := &Candidate{claim: storage.Claim{Holder: rand.Text(), Station: station, Duration: duration}, log: log}
	c.terms = rate.NewLimiter(rate.Every(termInterval), termBurst)
	c.status.Store(&Status{})
	return c
}

// Acquire waits until this station holds the lease. It returns an error if ctx is done or if storage has settings or data that this station
// cannot use. The Term does not end when ctx does, so the caller must release it.
func (c *Candidate) Acquire(ctx context.Context, store storage.Leaser) (*Term, error) {
	term, err := c.acquire(ctx, store)
	if err != nil || c.terms.Allow() {
		return term, err
	}
	// The fault that keeps ending the terms may be on this machine, so pause to let a standby take over. A standby waits for the lease to
	// stop changing, which would never happen if this station kept starting new terms.
	c.log.Warn("station keeps losing the lease; releasing it so that a standby can take over")
	term.Release()
	timeutil.Sleep(ctx, offerTime)
	return c.acquire(ctx, store)
}

func (c *Candidate) acquire(ctx context.Context, store storage.Leaser) (*Term, error) {
	var seen sighting
	for {
		term, err := c.try(ctx, store, &seen)
		switch {
		case term != nil:
			return term, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case errs.Is(err, errs.Conflict): // another station was faster, and the next read names it
		case errs.Is(err, errs.Invalid) && !c.reached: // after the first contact, wait for the database to be fixed
			return nil, err
		case err != nil:
			c.report(Status{Problem: describe(err)}, err)
		}
		timeutil.Sleep(ctx, pollInterval)
	}
}

// sighting records a lease and the time at which this station first read it. The holder sent its last renewal before that time.
type sighting struct {
	storage.Lease
	since time.Time
}

// expired reports whether enough time has passed that the holder must have either renewed the lease or stopped serving. The margin allows
// for clocks that run at different speeds.
func (s *sighting) expired() bool { return time.Since(s.since) >= s.Duration+s.Duration/10 }

// try reads the lease and acquires it if it is free. The returned Term is nil if the station must keep waiting.
func (c *Candidate) try(ctx context.Context, store storage.Leaser, seen *sighting) (*Term, error) {
	ctx, cancel := context.WithTimeout(ctx, c.claim.Duration)
	defer cancel()
	current, err := store.Lease(ctx)
	if err != nil {
		return nil, err
	}
	if current.Epoch == 0 && c.hadData {
		return nil, errEmptied
	}
	c.hadData = current.Epoch > 0
	if current != seen.Lease {
		*seen = sighting{current, time.Now()}
	}
	// Wait only if another process holds an unexpired lease. If this process is the holder, the lease is left over from its previous term,
	// which has ended, and can be reacquired immediately.
	if current.Holder != "" && current.Holder != c.claim.Holder && !seen.expired() {
		c.reached = true
		c.report(Status{Active: current.Station}, nil)
		return nil, nil
	}
	sent := time.Now()
	if err := store.Acquire(ctx, current, c.claim); err != nil {
		return nil, err
	}
	c.reached, c.hadData = true, true
	c.announced = Status{}
	c.status.Store(&Status{})
	level := slog.LevelInfo
	if current.Epoch == 0 {
		level = slog.LevelDebug
	}
	c.log.Log(ctx, level, "station acquired the lease and is now active", "epoch", current.Epoch+1)
	return c.startTerm(store, sent), nil
}

// report records why the station is waiting and announces the reason if it has changed.
func (c *Candidate) report(s Status, cause error) {
	c.status.Store(&s)
	if c.announced == s {
		return
	}
	c.announced = s
	if cause != nil {
		c.log.Error("station is waiting for its storage", "error", cause)
	}
	if c.OnWait != nil {
		c.OnWait(s)
	}
}

// describe returns the message of a storage error.
func describe(err error) string {
	if errs.Is(err, errs.Timeout) {
		return "The database did not respond in time."
	}
	return errs.From(err).Text()
}

// Status returns the reason why the station is not serving. The result is meaningless during a term.
func (c *Candidate) Status() Status { return *c.status.Load() }

// Health returns the readiness checks of a station that is not serving.
func (c *Candidate) Health() health.Health {
	s := c.Status()
	failed := health.Check{Name: health.CheckActive, Problem: s.String()}
	if s.Problem != "" {
		failed.Name = health.CheckStorage
	}
	return health.Health{Checks: []health.Check{failed}}
}

// Summary returns the health summary of a station that is not serving. Standby mode is not reported as a problem.
func (c *Candidate) Summary() health.Summary {
	s := c.Status()
	if s.Problem == "" {
		return health.Summary{Grade: health.OK, Sentence: s.String()}
	}
	return health.Summarize([]health.Reason{{
		Kind:    health.ReasonPlugin,
		Grade:   health.Critical,
		Station: c.claim.Station,
		Problem: s.String(),
		Advice:  "Check that the database is running and reachable. The station will resume automatically.",
	}})
}
