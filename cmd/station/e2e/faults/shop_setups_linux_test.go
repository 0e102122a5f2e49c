//go:build slow || soak

package faults_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestShopOnOneStation checks an application's invariants after random faults; see shopRun.
func TestShopOnOneStation(t *testing.T) {
	eachSeed(t, func(s *shopRun) {
		s.Flags = func(*stationtest.Member) []string { return nil }
		s.Add(s.t)
		killOnFullDisk := func(victim *stationtest.Member) func() {
			end := s.fillDisk(victim)
			time.Sleep(time.Second)
			s.kill(victim)
			s.startKilled()
			return end
		}
		s.run(2, s.fillDisk, killOnFullDisk)
	})
}

// TestShopOnRaft requires the same invariants of a cluster whose objects move, but never fail over.
func TestShopOnRaft(t *testing.T) {
	eachSeed(t, func(s *shopRun) {
		s.Env = append(s.Env, "STATION_TAKEOVER_SECONDS=3600")
		s.Grow(s.t, 3)
		move := func(to *stationtest.Member) func() {
			s.move([]string{"shop", "cart", "chat", "ledger"}[s.random.IntN(4)], to)
			return nil
		}
		s.run(1, s.fillDisk, move)
	})
}

// TestShopOnRaftWithFailovers checks that the stations converge, and that they keep every acknowledged write.
func TestShopOnRaftWithFailovers(t *testing.T) {
	stationtest.CanPartition(t)
	eachSeed(t, func(s *shopRun) {
		s.Env, s.Network = append(s.Env, "STATION_TAKEOVER_SECONDS=5"), &stationtest.Network{}
		s.lossy, s.longestFault = true, 10*time.Second
		s.Grow(s.t, 3)
		isolateShops := func(home *stationtest.Member) func() {
			s.move("shop", home)
			s.t.Logf("isolating %s", home.ID)
			heal := s.Partition(home)
			return func() {
				time.Sleep(5 * time.Second)
				heal()
			}
		}
		s.run(1, s.fillDisk, isolateShops)
	})
}

// move tries once to move an object, which may fail during another fault.
func (s *shopRun) move(object string, to *stationtest.Member) {
	r := s.Request("POST", to, "/api/cluster/move", fmt.Sprintf(`{"object_id":%q,"to_station":%q}`, object, to.ID))
	s.t.Logf("moving %s to %s: status %d", object, to.ID, r.Status)
}
