package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/backup/logship"
	"github.com/dbbasic/station/framework/backup/schedule"
	"github.com/dbbasic/station/sdk/id"
)

// Source is the content of a destination at one moment.
type Source struct {
	reader  schedule.Reader
	bucket  *logship.Bucket // nil unless the destination is in S3
	listing schedule.Listing
}

// Open lists a folder or a restic repository. Nothing in this package writes to it.
func Open(ctx context.Context, destination string) (s *Source, err error) {
	s = &Source{reader: schedule.NewReader(destination), bucket: logship.NewBucket(destination)}
	s.listing, err = s.reader.List(ctx)
	if err == nil && len(s.listing.Backups) == 0 {
		problem := fmt.Sprintf("%s has no backups; check the destination", schedule.Redact(destination))
		err = errors.New(strings.Join(append(s.listing.Unreadable, problem), "\n"))
	}
	return s, err
}

// LastWrite returns the time of the newest backup or change. It returns an error if a newer one may be unreadable.
func (s *Source) LastWrite() (last time.Time, err error) {
	newest := s.listing.Backups[0]
	last = newest.Time
	for name, e := range s.listing.Streams {
		if e.Until.After(last) && (name == newest.Log.Stream || e.Until.After(newest.Supersedes)) {
			last = e.Until
		}
	}
	if s.listing.Unreadable != nil {
		err = errors.New(s.listing.Unreadable[0])
	}
	return last, err
}

// Plan is a backup, and the log to replay on it.
type Plan struct {
	Backup  schedule.Backup
	Machine backup.Machine

	source *Source
	at     time.Time
	log    *logship.Log // nil if the backup has none
	choice string       // explains the choice between a degraded backup and an intact one; empty if there was none
}

// Plan selects what is needed to recover a time, or the latest state if at is zero. It refuses a log with a gap or a
// fork, and does not guess which of two stations is meant.
//
// If backupID is set, it names the backup to start from. Otherwise, Plan avoids a degraded backup if an older one and
// the log have the same changes without the loss.
func (s *Source) Plan(ctx context.Context, backupID string, at time.Time) (*Plan, error) {
	b, err := s.choose(backupID, at)
	if err != nil {
		return nil, s.withChoices(err)
	}
	p, err := s.planFrom(ctx, b, at)
	older, exists := s.intactBefore(b)
	if backupID != "" || !exists {
		return p, err
	}
	intact, unusable := s.planIntact(ctx, older, b, at)
	switch {
	case unusable != nil && err != nil:
		return nil, err
	case unusable != nil:
		cause, _, _ := strings.Cut(unusable.Error(), "\n") // the advice is for a recovery from that backup
		p.choice = fmt.Sprintf("the intact backup %s could not be used instead: %s", older.ID, cause)
		return p, nil
	case err == nil: // the log does not have the settings and secrets, which may have changed in between
		intact.Machine.Settings = p.Machine.Settings
		intact.Machine.Env = p.Machine.Env
	}
	intact.choice = "the newest backup is degraded, so the recovery started from the intact backup " + older.ID
	return intact, nil
}

// intactBefore returns the newest good backup whose log continues through a degraded one.
func (s *Source) intactBefore(degraded schedule.Backup) (_ schedule.Backup, exists bool) {
	if degraded.State != schedule.Degraded || degraded.Log.Stream == "" || s.bucket == nil {
		return schedule.Backup{}, false
	}
	for _, b := range s.listing.Backups {
		if b.State == schedule.Good && b.Log.Stream == degraded.Log.Stream && b.Log.Last <= degraded.Log.Last {
			return b, true
		}
	}
	return schedule.Backup{}, false
}

// planIntact plans a recovery from an older backup, and reads all that it needs, because a recovery that has begun to
// fill storage can no longer fall back to the degraded one.
func (s *Source) planIntact(ctx context.Context, older, degraded schedule.Backup, at time.Time) (*Plan, error) {
	p, err := s.planFrom(ctx, older, at)
	if err != nil {
		return nil, err
	}
	if older.Log.First+p.log.Len() <= degraded.Log.Last {
		return nil, errors.New("its log ends before the degraded backup")
	}
	image, err := s.reader.Open(ctx, older.ID)
	if err != nil {
		return nil, err
	}
	defer image.Close() //nolint:errcheck // read-only
	_, _, err = backup.ReadImage(image, func(_ id.Object, export io.Reader) error {
		_, err := io.Copy(io.Discard, export)
		return err
	})
	if err != nil {
		return nil, err
	}
	skip := func(logship.Record) error { return nil }
	_, err = p.log.Read(ctx, p.Machine.LogKey, skip, func(int) {})
	return p, err
}

// planFrom plans a recovery from a given backup.
func (s *Source) planFrom(ctx context.Context, b schedule.Backup, at time.Time) (*Plan, error) {
	p := &Plan{Backup: b, source: s, at: at}
	content, err := s.reader.Open(ctx, b.ID)
	if err != nil {
		return nil, err
	}
	machine, err := backup.ReadMachine(content)
	_ = content.Close() // read-only
	switch {
	case err != nil:
		return nil, s.withChoices(err)
	case machine == nil:
		return nil, errors.New(`the backup was made by a cluster, by version 0.2.0 or earlier, or with sync_interval = "off"; ` +
			`start a new station and use "station restore", as "station docs disaster-recovery" describes`)
	}
	p.Machine = *machine
	if b.Log.Stream != "" && s.bucket != nil {
		p.log, err = s.bucket.Follow(ctx, b.Log, at)
	}
	return p, p.explain(err)
}

func (s *Source) choose(backupID string, at time.Time) (schedule.Backup, error) {
	usable := slices.DeleteFunc(slices.Clone(s.listing.Backups), func(b schedule.Backup) bool {
		if !at.IsZero() && (b.Time.After(at) || b.Log.Time.After(at)) {
			return true
		}
		if backupID != "" {
			return b.ID != backupID
		}
		return b.State == schedule.Incomplete && b.Log.Stream == ""
	})
	switch {
	case len(usable) == 0:
		return schedule.Backup{}, errors.New("there is no complete backup that matches --at and --backup")
	case backupID == "" && s.listing.Unreadable != nil:
		return schedule.Backup{}, errors.New(s.listing.Unreadable[0])
	}
	chosen := usable[0]
	i := slices.IndexFunc(usable, func(b schedule.Backup) bool { return b.Log.Stream != "" })
	if i > 0 && s.bucket != nil && s.listing.Streams[usable[i].Log.Stream].Until.After(chosen.Time) {
		chosen = usable[i] // the log failed during the newest backup, but has caught up
	}
	if candidates := (schedule.Listing{Backups: usable, Streams: s.listing.Streams}); candidates.HasRival(chosen) {
		return chosen, errors.New("two stations have written to the destination at the same time")
	}
	return chosen, nil
}

// withChoices adds the backups to an error: the oldest, the newest few, and the newest of each stream.
func (s *Source) withChoices(err error) error {
	var list strings.Builder
	listed := map[string]bool{}
	for i, b := range s.listing.Backups {
		if i >= 5 && i < len(s.listing.Backups)-1 && listed[b.Log.Stream] {
			continue
		}
		listed[b.Log.Stream] = true
		fmt.Fprintf(&list, "\n  %s  %s  %s", b.ID, format(b.Time), b.State)
		if e, found := s.listing.Streams[b.Log.Stream]; found {
			fmt.Fprintf(&list, ", recovers %s to %s", format(b.Log.Time), format(e.Until))
		}
	}
	return fmt.Errorf("%w\nto start from a particular backup, pass --backup ID:%s", err, &list)
}

// explain adds advice to an error from the log.
func (p *Plan) explain(err error) error {
	damage, ok := errors.AsType[*logship.DamageError](err)
	switch {
	case !ok:
		return err
	case damage.Intact.IsZero():
		return fmt.Errorf("%w\nrecover an earlier time with --at, or the backup alone with --backup %s --no-log", err, p.Backup.ID)
	}
	return fmt.Errorf("%w\nthe log is intact until %s; to recover that time, pass it to --at", err, format(damage.Intact))
}

// IgnoreLog makes later plans use a backup alone.
func (s *Source) IgnoreLog() { s.bucket = nil }

// warnings returns what the operator must know about a recovery that has reached a time.
func (p *Plan) warnings(reached time.Time) (all []string) {
	last, _ := p.source.LastWrite() // choose has reported the error
	hasReachedAt := p.log != nil && !p.at.IsZero() && !p.source.listing.Streams[p.Backup.Log.Stream].Until.Before(p.at)
	if last.After(reached) && !hasReachedAt {
		all = append(all, "later changes were not recovered, because no log leads to them; the last one is from "+format(last))
	}
	if p.log == nil || !p.at.IsZero() || all != nil {
		all = append(all, `tokens and sessions that were revoked after the recovered time are valid again; check "station token ls"`)
	}
	if p.choice != "" {
		all = append(all, p.choice)
	}
	return all
}

func format(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }
