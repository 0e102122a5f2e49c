package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/backup/logship"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/metrics"
)

// This file connects the backups to the log that follows them. See the DESIGN.md of package logship.

const (
	// Health reports a bucket that is this far behind, in addition to the interval between uploads.
	lagWarning  = 10 * time.Second
	lagCritical = time.Minute

	// rivalInterval is how often a station that writes looks for changes to the repository.
	rivalInterval = time.Minute
	// lockLifetime is how long a restic process may go on after it has lost its lock.
	lockLifetime = 30 * time.Minute

	// A stream can end again and again, for example on a full disk. These values limit the backups that follow.
	renewalInterval = 10 * time.Minute
	renewalBurst    = 10
)

// Range is a period of which every moment can be recovered.
type Range struct {
	From, Until time.Time
	Stream      string
}

// Continuous describes a station's log.
type Continuous struct {
	Protected   bool          // see logship.Status
	Lag         time.Duration // the age of the oldest change that may be unrecoverable; zero if there is none
	Recoverable []Range       // oldest first
}

// ranges returns the period that each stream covers, oldest first.
func ranges(backups []Backup, streams map[string]logship.Extent) (all []Range) {
	for _, b := range slices.SortedFunc(slices.Values(backups), func(a, b Backup) int { return a.Number - b.Number }) {
		extent, exists := streams[b.Log.Stream]
		isListed := slices.ContainsFunc(all, func(r Range) bool { return r.Stream == b.Log.Stream })
		if exists && !isListed && extent.Has(b.Log) {
			all = append(all, Range{b.Log.Time, extent.Until, b.Log.Stream})
		}
	}
	return all
}

// continuous returns nil unless the station writes a log. It extends the listed ranges by the uploads since the listing.
func (s *Scheduler) continuous(listed []Range) *Continuous {
	if s.Recorder == nil {
		return nil
	}
	log := s.Recorder.Status()
	c := &Continuous{Protected: log.Protected, Recoverable: slices.Clone(listed)}
	complete := time.Now()
	if !log.Since.IsZero() {
		c.Lag, complete = time.Since(log.Since), log.Since
	}
	if !log.Protected {
		complete = log.Shipped
	}
	for i, r := range listed {
		if r.Stream == log.Stream && complete.After(r.Until) {
			c.Recoverable[i].Until = complete
		}
	}
	return c
}

// markBehind marks the newest backups as foreign if their log has changes that this station lacks. It returns its argument.
func (s *Scheduler) markBehind(backups []Backup) []Backup {
	if s.Recorder == nil {
		return backups
	}
	behind := s.Recorder.Status().Behind
	if i := slices.IndexFunc(backups, func(b Backup) bool { return behind != "" && b.Log.Stream == behind }); i >= 0 {
		for i := range backups[:i+1] { // the newer ones have no log
			backups[i].Foreign = !IsReplaced(backups[i].ID)
		}
	}
	return backups
}

// reconcile tells the log which backups exist. They must be annotated. The error is that of logship.Recorder.Reconcile.
func (s *Scheduler) reconcile(ctx context.Context, found Listing) error {
	if s.Recorder == nil {
		return nil
	}
	var streams []string
	for _, b := range found.Backups {
		hasPieces := slices.ContainsFunc(found.Recoverable, func(r Range) bool { return r.Stream == b.Log.Stream })
		if b.hasLog() && (hasPieces || found.Streams == nil) { // if the log could not be listed, the tag must do
			streams = append(streams, b.Log.Stream)
		}
	}
	s.update(func() { s.hasRival = len(found.Backups) > 0 && found.HasRival(found.Backups[0]) })
	return s.Recorder.Reconcile(ctx, streams, isPaused(found.Backups))
}

// HasRival reports whether the stream of another backup has gone on after a continuous backup.
func (l *Listing) HasRival(b Backup) bool {
	return b.Log.Stream != "" && slices.ContainsFunc(l.Backups, func(other Backup) bool {
		end := l.Streams[other.Log.Stream].Until
		return other.Log.Stream != b.Log.Stream && end.After(b.Supersedes) && end.After(b.Log.Time)
	})
}

func (b *Backup) hasLog() bool { return b.Log.Stream != "" && b.State != Damaged }

func (s *Scheduler) isUnprotected() bool { return s.Recorder != nil && !s.Recorder.Status().Protected }

// checkLog returns an error if a backup lacks its log because uploads have failed. If the stream has ended instead, nothing is wrong with
// the destination: health shows the station as unprotected, and another backup is due.
func (s *Scheduler) checkLog(m *backup.Manifest) error {
	if s.Recorder == nil || m.Log.Stream != "" || stateOf(m) == Incomplete {
		return nil
	}
	log := s.Recorder.Status()
	if log.Ended {
		return nil
	}
	return fmt.Errorf("the backup was saved, but its log was not: %s", describe(cmp.Or(log.Err, errors.New("the bucket did not respond"))))
}

// watchRepository causes a new listing if the snapshots have changed: another station may have taken over, or the backups that the log
// depends on may be gone. Only a listing covers the logs, so there is also one every hour, and every minute after a takeover, when the old
// server may still be running. An idle station makes no requests.
func (s *Scheduler) watchRepository(ctx context.Context, now time.Time) {
	if s.Recorder == nil || now.Sub(s.watched) < rivalInterval || s.Recorder.Status().Shipped.Before(s.watched.Add(-s.SyncInterval)) {
		return
	}
	s.watched = now
	ids, err := s.Recorder.Bucket.Snapshots(ctx)
	p := s.snapshot()
	isDue := now.Sub(p.started) > time.Hour || now.Sub(p.record.Unlocked) < lockLifetime
	if err == nil && (isDue || len(ids) == 0 || !slices.Equal(ids, s.snapshots)) { // health reports a bucket that does not respond
		s.snapshots = ids
		s.update(func() { s.stale = true })
	}
}

// takeOver adopts the backups of the server that this station has replaced, and removes the locks that it may have left. It does nothing
// if another station has made a backup since the operator's command.
func (s *Scheduler) takeOver(ctx context.Context, r record, backups []Backup) (record, error) {
	if s.TookOver.IsZero() || s.TookOver.Equal(r.TookOver) || isPaused(backups) && backups[0].Time.After(s.TookOver) {
		return r, nil
	}
	r.TookOver = s.TookOver
	if repository, ok := s.dest.(*restic); ok && len(backups) > 0 {
		if err := repository.command(ctx, "unlock", "--remove-all").run(); err != nil {
			return r, err
		}
		r.Unlocked = time.Now()
	}
	r = r.inherit(backups)
	return r, s.store(ctx, r)
}

// lagReasons reports the changes that would be lost with the server, whatever the cause.
func (s *Scheduler) lagReasons() []health.Reason {
	if s.Recorder == nil {
		return nil
	}
	log := s.Recorder.Status()
	lag := time.Since(log.Since)
	r := health.Reason{Kind: health.ReasonBackupLag, Grade: health.Warning, Since: log.Since}
	switch {
	case !log.Protected:
		r.Problem = fmt.Sprintf("New changes are unprotected until the next backup to %s has finished.", Redact(s.To))
		if p := s.snapshot(); p.backup.err == nil && p.running == "" { // a failure has its own advice
			r.Advice = `To start it now, run "station backup create".`
		}
	case !log.Since.IsZero() && lag > lagWarning+s.SyncInterval:
		r.Problem = fmt.Sprintf("The backup in %s lacks the changes of the last %s.", Redact(s.To), health.Duration(lag))
		r.Advice = "Check the bucket and the connection to it. The station keeps retrying."
	default:
		return nil
	}
	if log.Err != nil {
		r.Problem += " Cause: " + describe(log.Err)
	}
	if lag > lagCritical+s.SyncInterval {
		r.Grade = health.Critical
	}
	return []health.Reason{r}
}

func (c *Continuous) addMetrics(page *metrics.Page) {
	protected := 0.0
	if c.Protected {
		protected = 1
	}
	page.Gauge("station_backup_protected", "Whether new changes can be recovered once they are uploaded.", protected)
	page.Gauge("station_backup_lag_seconds", "Age of the oldest change that cannot be recovered yet, in seconds.", c.Lag.Seconds())
	if n := len(c.Recoverable); n > 0 {
		r := c.Recoverable[n-1]
		page.Gauge("station_backup_recoverable_from_seconds", "Start of the newest recoverable period (Unix time).", float64(r.From.Unix()))
		page.Gauge("station_backup_recoverable_until_seconds", "End of the newest recoverable period (Unix time).", float64(r.Until.Unix()))
	}
}

// Reader reads a destination without a running station. It never writes to the destination.
type Reader struct{ dest destination }

// NewReader returns a Reader for a folder or a restic repository.
func NewReader(to string) Reader { return Reader{newDestination(Settings{To: to})} }

// List returns the backups, newest first. Backup.Foreign has no meaning.
func (r Reader) List(ctx context.Context) (Listing, error) {
	found, err := r.dest.list(ctx)
	found.Backups = new(record).annotate(found.Backups)
	return found, err
}

// Open returns the content of a backup.
func (r Reader) Open(ctx context.Context, id string) (io.ReadCloser, error) {
	return r.dest.open(ctx, id)
}
