package lease

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Priorities, as in storage.Share. The stations with the highest priority divide all shards among themselves.
const (
	Unwilling  = iota // the station is starting or stopping
	NoJobs            // the station runs no jobs
	Skewed            // the station's clock may be wrong
	Unreliable        // no peer reaches the station, or it keeps losing its lease
	Drained           // the operator has drained the station
	Willing
)

const (
	movingPoll = 20 * time.Millisecond // replaces pollInterval while shards are moving
	// demotionDelay lets both sides of a partition lower their priority before one of them gives up its shards.
	demotionDelay = 2 * time.Second
)

// Host is the station whose shards move. Its methods are called by one goroutine at a time.
type Host interface {
	// Observe receives each roster, and returns the station's priority while it serves.
	Observe(r *storage.Roster) (priority int)
	// Reaches reports whether the station can forward requests to a peer.
	Reaches(peer id.Station) bool
	// Finishing returns the objects that have work in progress outside the kernel, such as sending an email.
	Finishing() []id.Object
	// Prepare is called before the station opens shards that it has gained. After an error, they stay closed.
	Prepare(ctx context.Context) error
	// Arrive starts the background work of the objects whose shards have been opened.
	Arrive(matches func(id.Object) bool)
	// Vacate discards all that the station knows about the objects whose shards have been closed.
	Vacate(matches func(id.Object) bool)
}

// Shards takes and hands over a station's shards during one term. There is no leader: every station computes the same target for each
// shard, hands over the shards that belong elsewhere, and takes the free shards that belong to it. Safety does not depend on the stations
// agreeing, because storage gives a shard to one lease at a time. Shards is safe for concurrent use.
type Shards struct {
	term    *Term
	station id.Station
	gates   [storage.ShardCount]gate
	roster  atomic.Pointer[storage.Roster] // as last read
	serving atomic.Bool

	stepping sync.Mutex // guards the remaining fields
	host     Host
	seen     map[id.Station]sighting
	takers   []id.Station
	targets  [storage.ShardCount]id.Station
	priority int
	changed  time.Time // when priority last changed
	moved    time.Time // when shards were last seen moving
}

// NewShards returns the Shards of a term. The station owns none until Join is called.
func NewShards(t *Term) *Shards {
	s := &Shards{term: t, station: t.candidate.claim.Station}
	s.roster.Store(&storage.Roster{})
	return s
}

// Join starts watching the leases until the term ends. It returns once another station is serving, or else once this station owns all
// shards. In that case, first is true, and the other stations wait until Serve is called.
func (s *Shards) Join(ctx context.Context, host Host) (first bool, err error) {
	s.host = host
	err = s.stepUntil(ctx, func() bool {
		first = s.opened() == storage.ShardCount
		return first || len(s.Peers()) > 0
	})
	if err != nil {
		return false, err
	}
	go func() {
		for timeutil.Sleep(s.term.ctx, s.step()) {
		}
	}()
	return first, nil
}

// Serve makes the station take its share. It returns once the other stations can see that.
func (s *Shards) Serve(ctx context.Context) error {
	s.serving.Store(true)
	return s.stepUntil(ctx, func() bool {
		own, _ := s.Roster().Of(s.station)
		return own.Priority > Unwilling
	})
}

// Leave hands over all shards, unless no other station is serving. It returns an error if ctx or the term ends first.
func (s *Shards) Leave(ctx context.Context) error {
	s.serving.Store(false)
	return s.stepUntil(ctx, func() bool {
		own, _ := s.Roster().Of(s.station)
		return own.Share == storage.Share{} || len(s.Peers()) == 0
	})
}

func (s *Shards) stepUntil(ctx context.Context, done func() bool) error {
	for s.step(); !done(); s.step() {
		if !s.term.Valid() {
			return errExpired
		}
		if !timeutil.Sleep(ctx, movingPoll) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// Roster returns the leases as last read. The caller must not modify the result.
func (s *Shards) Roster() *storage.Roster { return s.roster.Load() }

// Valid reports whether the station holds its lease; see Term.Valid.
func (s *Shards) Valid() bool { return s.term.Valid() }

// Peers returns the other stations that are serving.
func (s *Shards) Peers() (peers []id.Station) {
	for _, l := range s.Roster().Leases {
		if l.Station != s.station && l.Priority > Unwilling {
			peers = append(peers, l.Station)
		}
	}
	return peers
}

// Enter implements kernel.Shards.
func (s *Shards) Enter(object id.Object, waits bool) bool {
	g := &s.gates[storage.ShardOf(object)]
	for waits && g.isPaused() {
		time.Sleep(movingPoll / 4)
	}
	return s.term.Valid() && g.enter()
}

// Exit implements kernel.Shards.
func (s *Shards) Exit(object id.Object) { s.gates[storage.ShardOf(object)].exit() }

// Owns reports whether this station is an object's home.
func (s *Shards) Owns(object id.Object) bool { return s.gates[storage.ShardOf(object)].isOpen() }

// IsStableHome reports whether this station is an object's home under a valid lease, and is not handing the object over.
func (s *Shards) IsStableHome(object id.Object) bool {
	return s.Owns(object) && !s.gates[storage.ShardOf(object)].isPaused() && s.term.Valid()
}

// Home returns an object's home, or "" while the object is moving. Another station is only a hint.
func (s *Shards) Home(object id.Object) id.Station { return s.homeOf(storage.ShardOf(object)) }

func (s *Shards) homeOf(shard int) id.Station {
	if s.gates[shard].isOpen() {
		return s.station
	}
	leases := s.Roster().Leases
	for i := range leases {
		if l := &leases[i]; l.Shards.Has(shard) && l.Station != s.station {
			return l.Station
		}
	}
	return ""
}

func (s *Shards) opened() (n int) {
	for i := range s.gates {
		if s.gates[i].isOpen() {
			n++
		}
	}
	return n
}

// step reads the leases and moves this station's shards toward their targets. It returns the time until the next step.
func (s *Shards) step() time.Duration {
	s.stepping.Lock()
	defer s.stepping.Unlock()
	err := s.watch()
	if err == nil {
		err = s.move()
	}
	if err != nil { // the storage plugin's health shows a lasting failure
		s.term.candidate.log.Debug("cannot update the station's shards; retrying", "error", err)
	}
	if err == nil && time.Since(s.moved) < time.Second {
		return movingPoll
	}
	return pollInterval
}

// watch reads the leases, revokes the expired ones, and updates the priority and the targets.
func (s *Shards) watch() error {
	t := s.term
	roster, err := t.store.Roster(t.ctx)
	if err != nil {
		if failed(err).Behind {
			t.cancel(err)
		}
		return err
	}
	if own, _ := roster.Of(s.station); own.Holder != t.candidate.claim.Holder || own.Stale {
		t.cancel(errRevoked)
		return errRevoked
	}
	s.roster.Store(&roster)
	all := map[id.Station]sighting{}
	for _, l := range roster.Leases {
		seen := s.seen[l.Station]
		if seen.Share != l.Share {
			s.moved = time.Now()
		}
		seen.update(l)
		all[l.Station] = seen
		if l.Station != s.station && seen.expired() {
			s.revoke(l)
		}
	}
	s.seen = all
	priority := s.host.Observe(&roster)
	if time.Now().Before(t.probation) {
		priority = min(priority, Unreliable)
	}
	if !s.serving.Load() {
		priority = Unwilling
	}
	if priority != s.priority {
		s.priority, s.changed = priority, time.Now()
	}
	s.plan(roster.Leases)
	return nil
}

func (s *Shards) revoke(l storage.Lease) {
	log := s.term.candidate.log
	switch err := s.term.store.Revoke(s.term.ctx, l); {
	case err == nil:
		log.Warn("a station's lease has expired; the other stations take over its objects", "station", l.Station)
		s.moved = time.Now()
	case !errs.Is(err, errs.Conflict): // otherwise, the holder or another station was faster
		// Health reports the holder as not responding.
		log.Warn("cannot revoke an expired lease; retrying", "station", l.Station, "error", err)
	}
}

// plan assigns the targets by rendezvous hashing, so that a station that comes or goes moves only its own part. While no station is
// serving, the oldest one is the only target.
func (s *Shards) plan(leases []storage.Lease) {
	takers, highest := []id.Station{leases[0].Station}, Unwilling
	for _, l := range leases {
		if l.Station == s.station {
			l.Priority = s.priority
		}
		if l.Priority > highest {
			takers, highest = nil, l.Priority
		}
		if l.Priority == highest && highest > Unwilling {
			takers = append(takers, l.Station)
		}
	}
	if highest == Skewed { // no clock has a majority, so the station with the most shards prevails
		takers = []id.Station{slices.MaxFunc(takers, func(a, b id.Station) int { return s.held(a) - s.held(b) })}
	}
	if slices.Equal(takers, s.takers) {
		return
	}
	s.takers = takers
	for i := range s.targets {
		best := uint64(0)
		for _, station := range takers {
			sum := sha256.Sum256(binary.BigEndian.AppendUint16([]byte(station), uint16(i)))
			if score := binary.BigEndian.Uint64(sum[:]); score >= best {
				best, s.targets[i] = score, station
			}
		}
	}
}

// held returns the number of shards in a station's lease.
func (s *Shards) held(station id.Station) int {
	shards := s.seen[station].Shards
	return shards.Len()
}

// yieldsTo reports whether this station hands shards over to a peer. The peer must be known to be alive.
func (s *Shards) yieldsTo(station id.Station) bool {
	peer := s.seen[station]
	outranks := peer.Priority > s.priority && peer.renewed && peer.since.Sub(s.changed) > demotionDelay
	return peer.Priority > Unwilling && (outranks || s.host.Reaches(station))
}

// move closes and releases the idle shards that belong elsewhere, and takes and opens the free shards that belong here.
func (s *Shards) move() error {
	var busy, closed, gained storage.Shards
	for _, object := range s.host.Finishing() {
		busy.Add(storage.ShardOf(object))
	}
	want := storage.Share{Priority: s.priority}
	for i, target := range &s.targets {
		home := s.homeOf(i)
		leaves := home == s.station && target != s.station && s.yieldsTo(target)
		switch {
		case leaves && s.gates[i].tryClose(busy.Has(i)):
			closed.Add(i)
		case home == s.station:
			want.Shards.Add(i)
		case home == "" && target == s.station:
			want.Shards.Add(i)
			gained.Add(i)
		}
		if leaves {
			s.moved = time.Now()
		}
	}
	if closed.Len() > 0 {
		s.host.Vacate(closed.Covers)
	}
	if want == s.seen[s.station].Share && gained.Len() == 0 {
		return nil
	}
	err := s.term.store.Own(s.term.ctx, want)
	if err != nil && !errs.Is(err, errs.Conflict) && !errs.Is(err, errs.Unavailable) {
		s.term.cancel(err) // any doubt ends the term
	}
	if err != nil || gained.Len() == 0 {
		return err
	}
	if err := s.host.Prepare(s.term.ctx); err != nil {
		return err
	}
	for i := range s.gates {
		if gained.Has(i) {
			s.gates[i].open()
		}
	}
	s.host.Arrive(gained.Covers)
	return nil
}
