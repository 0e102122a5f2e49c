package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/backup/logship"
	"github.com/dbbasic/station/framework/backup/schedule"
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
}

// Plan selects what is needed to recover a time, or the latest state if at is zero. If id is not empty, it names the backup to start
// from. Plan refuses a log with a gap or a fork, and does not guess which of two stations is meant.
func (s *Source) Plan(ctx context.Context, id string, at time.Time) (*Plan, error) {
	b, err := s.choose(id, at)
	if err != nil {
		return nil, s.withChoices(err)
	}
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

func (s *Source) choose(id string, at time.Time) (schedule.Backup, error) {
	usable := slices.DeleteFunc(slices.Clone(s.listing.Backups), func(b schedule.Backup) bool {
		if !at.IsZero() && (b.Time.After(at) || b.Log.Time.After(at)) {
			return true
		}
		return b.ID != id && (id != "" || b.State == schedule.Incomplete && b.Log.Stream == "")
	})
	switch {
	case len(usable) == 0:
		return schedule.Backup{}, errors.New("there is no complete backup that matches --at and --backup")
	case id == "" && s.listing.Unreadable != nil:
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
	return all
}

func format(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }
