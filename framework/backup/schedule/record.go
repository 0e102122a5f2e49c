package schedule

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/errs"
)

const recordKey = "schedule"

// record is the scheduler's durable state. It is stored with the station's data and a restore does not bring it back, so it is lost if
// that data is lost. Only a recovery preserves it.
type record struct {
	// Series is a random ID that identifies the latest backup made from this station's data; see nextSeries.
	Series string `json:"series"`
	// Inherited lists the station's earlier series, and those that existed at the destination when the station was restored from it.
	Inherited []string `json:"inherited,omitzero"`

	Verified time.Time `json:"verified,omitzero"` // zero unless the last verification succeeded
	Failed   bool      `json:"failed,omitzero"`   // the last verification failed
	Damaged  []string  `json:"damaged,omitzero"`  // IDs of backups

	Displaced time.Time `json:"displaced,omitzero"` // the time of the newest backup that was deleted to make room; see isShort

	EndAccepted bool `json:"end_accepted,omitzero"` // the operator has accepted that no station makes backups

	TookOver time.Time `json:"took_over,omitzero"` // the Options.TookOver that has been carried out
	Unlocked time.Time `json:"unlocked,omitzero"`  // when that removed the repository's locks
}

// annotate sorts the backups newest first and marks those that are foreign or damaged. Backups with a future timestamp are placed last.
// Otherwise, they would count as the newest until the clock caught up with them. Among backups that have a number, that decides.
func (r *record) annotate(backups []Backup) []Backup {
	backups = slices.Clone(backups)
	slices.SortStableFunc(backups, func(a, b Backup) int { return b.Time.Compare(a.Time) })
	now := time.Now()
	if i := slices.IndexFunc(backups, func(b Backup) bool { return !b.isFromFuture(now) }); i > 0 {
		backups = slices.Concat(backups[i:], backups[:i])
	}
	numbered := slices.DeleteFunc(slices.Clone(backups), func(b Backup) bool { return b.Number == 0 })
	slices.SortStableFunc(numbered, func(a, b Backup) int { return b.Number - a.Number })
	for i := range backups {
		b := &backups[i]
		if b.Number > 0 {
			*b, numbered = numbered[0], numbered[1:]
		}
		b.Time = b.Time.Truncate(time.Second) // so that the time in a listing selects the backup
		b.Foreign = !IsReplaced(b.ID) && b.Series != r.Series && !slices.Contains(r.Inherited, b.Series)
		if slices.Contains(r.Damaged, b.ID) {
			b.State = Damaged
		}
	}
	return backups
}

// decode returns the stored record, or the zero value if there is none.
func decode(records map[string]json.RawMessage) (r record, err error) {
	if text, ok := records[recordKey]; ok {
		if err := json.Unmarshal(text, &r); err != nil {
			return r, errs.Wrap(errs.Corrupt, "schedule.decode", err, "The stored state of the backup schedule is damaged.")
		}
	}
	return r, nil
}

// loadOrCreate returns the stored record. If the record has no series yet, loadOrCreate starts one.
func (s *Scheduler) loadOrCreate(ctx context.Context) (record, error) {
	r, err := decode(s.Table.Records())
	if err != nil || r.Series != "" {
		return r, err
	}
	err = s.Table.Update(ctx, func(records map[string]json.RawMessage) (_ map[string]json.RawMessage, err error) {
		if r, err = decode(records); err != nil {
			return nil, err
		}
		if r.Series == "" { // the cached records may have been outdated
			r.Series = newSeries()
		}
		return r.encode()
	})
	return r, err
}

// recentSeries is the number of earlier series that a station remembers even if the destination does not list their backups, as happens
// while a disk is not mounted.
const recentSeries = 256

// nextSeries starts a series for the next backup and returns it. A clone of the station has a copy of the record, but draws different
// IDs from then on, so each of the two sees the other's backups as foreign. If the record cannot be stored, nextSeries returns the
// current series: a station with a full disk must still make backups.
func (s *Scheduler) nextSeries(ctx context.Context, r record, backups []Backup) string {
	listed := map[string]bool{}
	for _, b := range backups {
		listed[b.Series] = true
	}
	next := r
	next.Series, next.Inherited = newSeries(), nil
	next.EndAccepted = false
	for i, series := range r.Inherited {
		if listed[series] || len(r.Inherited)-i < recentSeries {
			next.Inherited = append(next.Inherited, series)
		}
	}
	next.Inherited = append(next.Inherited, r.Series)
	if err := s.store(ctx, next); err != nil {
		s.Log.Warn("cannot record a new backup series; continuing the current one", "error", err)
		return r.Series
	}
	return next.Series
}

// inherit returns a record that adopts the given backups and starts a new series for later backups. If the station that made the adopted
// backups is still running, it sees the new series as foreign, pauses its schedule and raises an alert.
func (r *record) inherit(backups []Backup) record {
	next := record{Series: newSeries(), TookOver: r.TookOver, Unlocked: r.Unlocked}
	for _, b := range backups {
		if !slices.Contains(next.Inherited, b.Series) {
			next.Inherited = append(next.Inherited, b.Series)
		}
	}
	return next
}

func (s *Scheduler) store(ctx context.Context, r record) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return s.Table.Update(ctx, func(map[string]json.RawMessage) (map[string]json.RawMessage, error) { return r.encode() })
}

func (r *record) encode() (map[string]json.RawMessage, error) {
	text, err := json.Marshal(r)
	return map[string]json.RawMessage{recordKey: text}, err
}

func newSeries() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}
