package server

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestClockCheck steps through the life of one station.
func TestClockCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c clockCheck
		for _, step := range []struct {
			name                          string
			skewed, reachesAll, isReached bool
			trusted                       bool
		}{
			{name: "it has not compared clocks yet"},
			{name: "it is still cut off"},
			{name: "its clock is wrong", skewed: true, reachesAll: true, isReached: true},
			{name: "it loses contact with the peers that showed that"},
			{name: "its clock was corrected", reachesAll: true, isReached: true, trusted: true},
			{name: "a peer fails", trusted: true},
			{name: "its clock goes wrong again", skewed: true, reachesAll: true, isReached: true},
			{name: "only its peers can connect", isReached: true},
			{name: "that lasts", isReached: true, trusted: true},
		} {
			c.update(step.skewed, step.reachesAll, step.isReached)
			if c.trusted != step.trusted {
				t.Errorf("%s: trusted = %t", step.name, c.trusted)
			}
			time.Sleep(2 * unreachedTime)
		}
	})
}
