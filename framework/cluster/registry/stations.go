package registry

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Format is the highest format that this build knows, see Registry.Format.
const Format = 1

// Format says what may be written to the registry: nothing that came with a later format, since a station may be there
// that does not know it. It rises once all stations know a higher one. So the stations of a cluster can be upgraded one
// after the other. What a station does not know it keeps and ignores.
func (r *Registry) Format() int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.format
}

// RaiseFormat raises the format to the highest one that all stations know.
func (r *Registry) RaiseFormat(ctx context.Context) error {
	return r.propose(ctx, func(c cluster.Change) error {
		known := Format
		for name, s := range r.stations {
			known = min(known, s.Format)
			c.If[stationKey+string(name)] = r.items[stationKey+string(name)].Revision // it may be started with an older build at this moment
		}
		if known > r.format {
			r.set(c, formatKey, known)
		}
		return nil
	})
}

// Stations gives all stations, in the order of their ids.
func (r *Registry) Stations() []Station {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.SortedFunc(maps.Values(r.stations), func(a, b Station) int { return cmp.Compare(a.ID, b.ID) })
}

// Station gives one station.
func (r *Registry) Station(name id.Station) (Station, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, known := r.stations[name]
	return s, known
}

// StationByKey gives the station with a public key. Removed reports that it may not come back; then s has its ID alone.
func (r *Registry) StationByKey(key []byte) (s Station, known, removed bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.stationByKey(key)
}

func (r *Registry) stationByKey(key []byte) (s Station, known, removed bool) {
	for _, s := range r.stations {
		if bytes.Equal(s.Key, key) {
			return s, true, false
		}
	}
	item, removed := r.items[removedKey+hex.EncodeToString(key)]
	s.ID, _ = valueOf[id.Station](item)
	return s, false, removed
}

// Token gives the secret with which stations join; empty before there is one.
func (r *Registry) Token() string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.token
}

// Bootstrap brings in the first station and the token. It changes nothing if there are stations.
func (r *Registry) Bootstrap(ctx context.Context, s Station, token string) error {
	return r.propose(ctx, func(c cluster.Change) error {
		if r.items[tokenKey].Revision == 0 {
			r.set(c, tokenKey, token)
			r.set(c, stationKey+string(s.ID), s)
		}
		return nil
	})
}

// AddStation adds a station to a bootstrapped cluster, under a new voter ID. A station whose key is known keeps its ID. A new
// station gets a different ID than it requested if another station has that ID, or had it and still has objects. A replacement takes
// over the ID and the objects of the replaced station, which may not return. Errors: errs.NotFound if the station to replace does
// not exist; errs.Forbidden for a removed station; errs.Unavailable without a leader.
func (r *Registry) AddStation(ctx context.Context, s Station, replace id.Station) (Station, error) {
	requested := s.ID
	err := r.propose(ctx, func(c cluster.Change) error {
		old, known, removed := r.stationByKey(s.Key)
		lost, there := r.stations[replace]
		switch {
		case r.token == "":
			return errs.New(errs.Unavailable, "no_stations", "The first station of the cluster is still founding it; try again.")
		case removed:
			return errRemoved()
		case known && (replace == "" || replace == old.ID): // it has not heard that it was let in
			s.ID = old.ID
		case replace == "":
			s.ID = r.unusedID(requested)
		case !there:
			return noSuchStation(replace)
		default:
			if known { // it was let in under another id, and has not heard that
				r.set(c, stationKey+string(old.ID), nil)
			}
			r.set(c, removedKey+hex.EncodeToString(lost.Key), replace)
			s.ID = replace
		}
		s.VoterID, s.Drained = NewVoterID(s.ID), old.Drained
		r.set(c, stationKey+string(s.ID), s)
		return nil
	})
	return s, err
}

// unusedID gives an id that no station has: station2 if there is a station1. The caller holds r.mu.
func (r *Registry) unusedID(requested id.Station) id.Station {
	busy := r.homeCounts()
	base := strings.TrimRight(string(requested), "0123456789")
	for name, n := requested, 2; ; n++ {
		if _, taken := r.stations[name]; !taken && busy[name] == 0 {
			return name
		}
		name = id.Station(base + strconv.Itoa(n))
	}
}

// NewVoterID gives a name under which a station votes that it has never had.
func NewVoterID(station id.Station) string {
	return fmt.Sprintf("%s.%08x", station, rand.Uint32())
}

// RemoveStation removes a station, and remembers its key so that it cannot come back. Its objects
// stay its own until somebody moves them.
func (r *Registry) RemoveStation(ctx context.Context, name id.Station) error {
	return r.propose(ctx, func(c cluster.Change) error {
		s, known := r.stations[name]
		if !known {
			return noSuchStation(name)
		}
		r.set(c, stationKey+string(name), nil)
		r.set(c, removedKey+hex.EncodeToString(s.Key), name)
		return nil
	})
}

// Update says where a station is now, and which format it knows. It does nothing for one that was removed.
func (r *Registry) Update(ctx context.Context, name id.Station, address string, format int) error {
	return r.edit(ctx, name, func(s *Station) { s.Address, s.Format = address, format })
}

// SetDrained says whether a station gives its objects to others, and gets none. Errors:
// errs.NotFound; errs.Unavailable without a leader.
func (r *Registry) SetDrained(ctx context.Context, name id.Station, drained bool) error {
	if _, known := r.Station(name); !known {
		return noSuchStation(name)
	}
	return r.edit(ctx, name, func(s *Station) { s.Drained = drained })
}

func (r *Registry) edit(ctx context.Context, name id.Station, change func(*Station)) error {
	return r.propose(ctx, func(c cluster.Change) error {
		old, known := r.stations[name]
		s := old
		change(&s)
		if known && string(mustMarshal(s)) != string(mustMarshal(old)) {
			r.set(c, stationKey+string(name), s)
		}
		return nil
	})
}

// acceptsObjects reports whether a station gets new objects. The caller holds r.mu.
func (r *Registry) acceptsObjects(name id.Station) bool {
	return !r.stations[name].Drained && r.active(name)
}

func noSuchStation(name id.Station) error {
	return errs.New(errs.NotFound, "no_such_station", "There is no station %q in the cluster.", name)
}

// CodeRemoved is the code of the error for a station that may not come back.
const CodeRemoved = "station_removed"

func errRemoved() error {
	return errs.New(errs.Forbidden, CodeRemoved, "This station was removed from the cluster.")
}
