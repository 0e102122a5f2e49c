package storagetsv

import (
	"hash/crc32"
	"time"
)

// This file removes deleted and overwritten values from the state files. See "Deleted values leave the files" in DESIGN.md.

const (
	purgeEvery  = 12 * time.Hour   // time between an object's purges; half a day, so that one may be missed
	purgeStep   = 15 * time.Minute // time between two searches for objects that are due
	purgeBudget = time.Second      // time that one round spends on purges
)

// purge removes deleted values from each object that is due for a purge by merging the object's state files into base.tsv. Once a journal
// segment is full or the budget is used up, it leaves the remaining objects for the next round.
func (s *Store) purge() {
	c := &s.flusher
	if now := s.now().Round(0); len(c.purges) == 0 && now.Sub(c.purged).Abs() >= purgeStep {
		c.purges = s.dueForPurge(c.purged, now)
		c.purged = now
	}
	for began := time.Now(); len(c.purges) > 0 && !s.dead.Load(); {
		o := c.purges[0]
		c.purges = c.purges[1:]
		o.purging = true
		s.wantMerge(o)
		s.mergeAll(false)
		if len(s.queues.urgent) > 0 || time.Since(began) > purgeBudget {
			s.queues.wake(false)
			return
		}
	}
}

// dueForPurge returns the objects whose purge is due after from and no later than to.
func (s *Store) dueForPurge(from, to time.Time) (due []*object) {
	const period = int64(purgeEvery / time.Second)
	for _, name := range s.objects.list() {
		offset := int64(crc32.ChecksumIEEE([]byte(name))) % period
		if (from.Unix()+offset)/period != (to.Unix()+offset)/period {
			due = append(due, s.objects.get(name))
		}
	}
	return due
}
