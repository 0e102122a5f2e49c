// Package lease divides the objects among the stations on shared storage. A Candidate acquires the station's lease, which starts a Term.
// The Term renews the lease, and ends as soon as the station cannot be sure that it still holds the lease. During a term, Shards takes and
// hands over the station's share of the objects. See DESIGN.md.
package lease

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/folder"
)

// pollInterval is how often a station reads the leases, and how soon it retries a failed renewal.
const pollInterval = 200 * time.Millisecond

// A station may start termBurst terms in quick succession, and earns one more every termInterval. Beyond that rate, the fault may be on its
// own machine, so it counts as Unreliable for the first termInterval of a term.
const (
	termBurst    = 3
	termInterval = time.Minute
)

// Candidate acquires the lease on behalf of one station process, for each of that process's terms. Acquire must not be called concurrently.
type Candidate struct {
	// OnWait, if not nil, is called when the station starts waiting and whenever the reason for waiting changes.
	OnWait func(Status)

	claim     storage.Claim
	file      string // holds the ID of the database that the station has used
	log       *slog.Logger
	reached   bool   // storage has responded at least once
	announced Status // the last status that was logged and passed to OnWait
	status    atomic.Pointer[Status]
	store     atomic.Pointer[storage.Leaser] // nil unless Acquire is running
	terms     *rate.Limiter
}

// Status describes why a station is not serving. It is zero while the station is starting.
type Status struct {
	InUse   bool   // a lease with this station's ID has not expired yet
	Peers   bool   // the other stations have not yet checked the database since its restart or failover
	Behind  bool   // the Problem is that the database lacks acknowledged writes
	Problem string // why storage cannot be used
	Advice  string // replaces the usual advice for a Problem
}

// String returns the reason as one or more sentences.
func (s Status) String() string {
	switch {
	case s.Problem != "":
		return strings.TrimSpace("This station is waiting for its storage. " + health.Ended(s.Problem) + " " + s.Advice)
	case s.InUse:
		return "This station is waiting for the lease of its previous process to expire."
	case s.Peers:
		return "The database has restarted or failed over. This station is waiting for the other stations to check it."
	}
	return "This station is starting."
}

// NewCandidate returns a Candidate whose leases last for the given duration. It remembers its database in the data folder.
func NewCandidate(station id.Station, duration time.Duration, data string, log *slog.Logger) *Candidate {
	c := &Candidate{
		claim: storage.Claim{Holder: rand.Text(), Station: station, Duration: duration},
		file:  filepath.Join(data, "database-id"),
		log:   log,
		terms: rate.NewLimiter(rate.Every(termInterval), termBurst),
	}
	c.status.Store(&Status{})
	return c
}

// Acquire waits until this station holds its lease. It returns an error if ctx is done or if storage has settings or data that this station
// cannot use. The Term does not end when ctx does, so the caller must release it.
func (c *Candidate) Acquire(ctx context.Context, store storage.Leaser) (*Term, error) {
	c.store.Store(&store)
	defer c.store.Store(nil)
	seen := map[id.Station]sighting{}
	for {
		term, err := c.try(ctx, store, seen)
		switch {
		case term != nil:
			return term, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case errs.Is(err, errs.Conflict): // the leases have changed, and the next read shows how
		case errs.Is(err, errs.Invalid) && !c.reached: // after the first contact, wait for the database to be fixed
			return nil, err
		case err != nil:
			c.report(failed(err))
		}
		timeutil.Sleep(ctx, pollInterval)
	}
}

// sighting records a lease and the time at which this station first read its last renewal. The holder sent it before that time.
type sighting struct {
	storage.Lease
	since   time.Time
	renewed bool // the holder has renewed the lease while this station was watching
}

// update records the result of another read.
func (s *sighting) update(l storage.Lease) {
	if s.Term != l.Term || s.Holder != l.Holder || s.Renewals != l.Renewals {
		s.since, s.renewed = time.Now(), s.Holder == l.Holder
	}
	s.Lease = l
}

// expired reports whether enough time has passed that the holder must have either renewed the lease or stopped serving. The margin allows
// for clocks that run at different speeds.
func (s *sighting) expired() bool { return time.Since(s.since) >= s.Duration+s.Duration/10 }

// try reads the lease and acquires it if it is free. The returned Term is nil if the station must keep waiting.
func (c *Candidate) try(ctx context.Context, store storage.Leaser, seen map[id.Station]sighting) (*Term, error) {
	ctx, cancel := context.WithTimeout(ctx, c.claim.Duration)
	defer cancel()
	roster, err := store.Roster(ctx)
	if err != nil {
		return nil, err
	}
	known, err := os.ReadFile(c.file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, c.fileError(err)
	}
	if len(known) > 0 && string(known) != roster.Database { // serving it would look healthy, and would interfere with a restore
		c.reached = true
		c.report(Status{
			Problem: "The database no longer contains this station's data: it is empty, or is another database.",
			Advice:  fmt.Sprintf("Restore it, or correct the URL. To use it as it is, delete the file %s.", c.file),
		})
		return nil, nil
	}
	waiting, err := c.clear(ctx, store, roster.Leases, seen)
	if err != nil {
		return nil, err
	}
	if waiting != (Status{}) {
		c.reached = true
		c.report(waiting)
		return nil, nil
	}
	sent := time.Now()
	number, err := store.Acquire(ctx, roster.Database, c.claim)
	if err == nil && len(known) == 0 {
		err = c.remember(ctx, store)
	}
	if err != nil {
		return nil, err
	}
	c.reached, c.announced = true, Status{}
	c.status.Store(&Status{})
	c.log.Debug("station acquired its lease", "term", number)
	return c.startTerm(store, sent), nil
}

// clear revokes the leases that must end before a term can start, and returns the reason for waiting if any of them remain. Apart from
// the station's own lease, these are the stale ones. Only its holder knows whether a lease's writes have survived a failover, and it
// revokes the lease only if they have. No write is therefore acknowledged on a server that a running station knows to be behind.
func (c *Candidate) clear(ctx context.Context, store storage.Leaser, all []storage.Lease, seen map[id.Station]sighting) (Status, error) {
	var waiting Status
	for _, l := range all {
		own := l.Station == c.claim.Station
		if !own && !l.Stale {
			continue
		}
		s := seen[l.Station]
		s.update(l)
		seen[l.Station] = s
		switch {
		case l.Holder == c.claim.Holder, s.expired(): // this process's previous term has ended
			if err := store.Revoke(ctx, l); err != nil {
				return Status{}, err
			}
		case own:
			waiting = inUse(&s)
		default:
			waiting.Peers = true
		}
	}
	return waiting, nil
}

// AcceptLoss lets all stations use a database that is behind. It returns errs.NotFound if the station is not waiting for that reason.
func (c *Candidate) AcceptLoss(ctx context.Context) error {
	accepted := 0
	var err error
	if store := c.store.Load(); store != nil {
		accepted, err = (*store).AcceptLosses(ctx, "")
	}
	if err != nil {
		return err
	}
	if accepted == 0 {
		return errs.New(errs.NotFound, "", `There is no such loss to accept. Run "station health" to list the losses.`)
	}
	c.log.Warn("the operator has accepted that the database lost data")
	return nil
}

// inUse returns the status of a station whose ID has a lease. Only a renewal shows that the holder is not a crashed predecessor.
func inUse(seen *sighting) Status {
	if !seen.renewed {
		return Status{InUse: true}
	}
	return Status{
		InUse:   true,
		Problem: fmt.Sprintf("Another running station has the ID %q.", seen.Station),
		Advice:  "Give each station its own station_id.",
	}
}

// remember stores the ID of the database, which Acquire may just have set up.
func (c *Candidate) remember(ctx context.Context, store storage.Leaser) error {
	roster, err := store.Roster(ctx)
	if err != nil {
		return err
	}
	if err := folder.ReplaceFile(c.file, []byte(roster.Database)); err != nil {
		return c.fileError(err)
	}
	return nil
}

func (c *Candidate) fileError(err error) error {
	return errs.New(errs.Invalid, "", "The station cannot keep its database's ID in the data folder: %v.", err)
}

// report records why the station is waiting and announces the reason if it has changed.
func (c *Candidate) report(s Status) {
	c.status.Store(&s)
	if c.announced == s {
		return
	}
	c.announced = s
	if s.Problem != "" {
		c.log.Error("station is waiting for its storage", "error", strings.TrimSpace(s.Problem+" "+s.Advice))
	}
	if c.OnWait != nil {
		c.OnWait(s)
	}
}

// failed returns the status after a storage error.
func failed(err error) Status {
	switch e := errs.From(err); {
	case e.Kind == errs.Timeout:
		return Status{Problem: "The database did not respond in time."}
	case e.Code == storage.CodeBehind:
		return Status{Behind: true, Problem: e.Text(), Advice: "Start or restore a database server that has the changes. " +
			`To continue without them, run "station accept-loss --all" on the machine of any station.`}
	case e.Code == storage.CodeAhead:
		return Status{Problem: e.Text(), Advice: AheadAdvice("this station")}
	default:
		return Status{Problem: e.Text()}
	}
}

// AheadAdvice returns the remedies for a station that remembers writes that the database lacks. station is the phrase that names it.
func AheadAdvice(station string) string {
	return "Restore the database that has the changes. " +
		"To continue without them, delete the file database-progress in the data folder of " + station + "."
}

// Status returns the reason why the station is not serving. The result is meaningless during a term.
func (c *Candidate) Status() Status { return *c.status.Load() }

// Health returns the readiness checks of a station that is not serving.
func (c *Candidate) Health() health.Health {
	s := c.Status()
	check := health.Check{Name: health.CheckActive, Problem: s.String()}
	if s.Problem != "" {
		check.Name = health.CheckStorage
	}
	return health.Health{Checks: []health.Check{check}}
}

// Summary returns the health summary of a station that is not serving. Waiting for a lease to expire is not a problem.
func (c *Candidate) Summary() health.Summary {
	s := c.Status()
	if s.Problem == "" {
		return health.Summary{Grade: health.OK, Sentence: s.String()}
	}
	summary := health.Summarize([]health.Reason{{
		Kind:    health.ReasonPlugin,
		Grade:   health.Critical,
		Station: c.claim.Station,
		Problem: Status{Problem: s.Problem}.String(),
		Advice:  cmp.Or(s.Advice, "Check that the database is running and reachable. The station will resume automatically."),
	}})
	if s.Behind {
		summary.Sentence, summary.Reasons[0].Kind = "The database has lost data.", health.ReasonLoss
	}
	return summary
}
