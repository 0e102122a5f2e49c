package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

var errNoRoom = errors.New("it was skipped because it would leave too little free disk space. " +
	"Free up space, choose another destination, or lower min_free in the backup block")

// save adds a backup to the destination, and makes room for it if necessary. Measuring a backup takes as long as making one, so save
// skips that step while the destination has room for twice the last backup.
func (s *Scheduler) save(ctx context.Context, r record, backups []Backup, now time.Time, write source) error {
	if !s.isShort(&r, own(backups), now) {
		r.Displaced = time.Time{}
	}
	room, err := s.dest.room(ctx)
	if err != nil {
		return err
	}
	if last := lastCounted(own(backups), now); last == nil || room/2 >= last.Size {
		if err := s.dest.save(ctx, s.nextSeries(ctx, r, backups), write); !errors.Is(err, errNoRoom) {
			return err
		}
	}
	m, err := write(io.Discard)
	if err != nil {
		return err
	}
	if err := s.makeRoom(ctx, &r, expendable(backups, now), m.Size+m.Size/100); err != nil { // the data may grow in the meantime
		return err
	}
	return s.dest.save(ctx, s.nextSeries(ctx, r, backups), write)
}

// makeRoom deletes as many of the candidates as a backup of the given size needs, and notes that in r. If deleting all of them would not
// be enough, it deletes none.
func (s *Scheduler) makeRoom(ctx context.Context, r *record, candidates []Backup, size int64) error {
	room, err := s.dest.room(ctx)
	if err != nil || room >= size {
		return err
	}
	var ids []string
	for _, b := range slices.DeleteFunc(candidates, func(b Backup) bool { return s.isNeeded(b.ID) }) {
		ids, room = append(ids, b.ID), room+b.Size
		if b.counts() && b.Time.After(r.Displaced) {
			r.Displaced = b.Time
		}
		if room >= size {
			s.Log.Warn("deleting backups to make room for a new one", "destination", s.To, "backups", ids)
			return s.dest.remove(ctx, ids)
		}
	}
	return fmt.Errorf("%w. The backup needs %d MiB more", errNoRoom, (size-room)>>20+1)
}

// expendable returns the backups that may be deleted to make room, in that order: the incomplete and damaged ones, and then the oldest.
// It omits foreign backups, those with a future timestamp, and the last good one, or the last degraded one if none is good.
func expendable(backups []Backup, now time.Time) []Backup {
	backups = own(backups)
	kept := cmp.Or(Latest(backups, now), lastCounted(backups, now))
	var useless, useful []Backup
	for _, b := range slices.Backward(backups) {
		switch {
		case b.isFromFuture(now), kept != nil && b.ID == kept.ID:
		case b.counts():
			useful = append(useful, b)
		default:
			useless = append(useless, b)
		}
	}
	return append(useless, useful...)
}

// isShort reports whether a backup that was deleted to make room would not have expired yet, given the station's own backups.
func (s Settings) isShort(r *record, backups []Backup, now time.Time) bool {
	counted := slices.DeleteFunc(slices.Clone(backups), func(b Backup) bool { return !b.counts() })
	return !r.Displaced.IsZero() && (now.Sub(r.Displaced) < s.Keep || len(counted) < s.minimum())
}
