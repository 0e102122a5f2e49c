//go:build browser

package browser_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestConsoleStationAlone: a station that is alone says how it does, and how it gets others.
func TestConsoleStationAlone(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function GET() return 1 end"})
	o := newOperator(t, s.URL)
	o.open("stations")
	o.reads("station cluster init")
	o.reads("storage tsv")
	o.looksGood()
	s.Shutdown()
}

// TestConsoleStations: the operator of a cluster moves an object there and back, and drains a station.
func TestConsoleStations(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 2)
	shop := c.CreateCounterAt(t, c.Members[0], "shop")
	runsAt := func(m *stationtest.Member) {
		t.Helper()
		stationtest.Until(t, "shop runs on "+m.ID, func() bool {
			var status struct{ Home string }
			a := c.Request(http.MethodGet, m, "/api/objects/shop/status", "")
			return a.Status == http.StatusOK && json.Unmarshal([]byte(a.Body), &status) == nil && status.Home == m.ID
		})
	}
	o := newOperator(t, c.Members[0].URL)
	o.open("stations")
	o.reads("2 stations")
	o.press("Move " + shop)
	o.press("Move to station2")
	o.reads("shop runs on station2 now.")
	o.focus("Undo") // which stays then
	runsAt(c.Members[1])
	o.press("Undo")
	o.reads("shop runs on station1 now.")
	runsAt(c.Members[0])

	o.press("Drain station1")
	o.reads("Drain station1?")
	o.press("Drain")
	o.reads("drained: you can stop it")
	runsAt(c.Members[1])
	o.press("Use again: station1")
	o.focus("Drain station1")
	o.looksGood()
}

// TestConsoleLostStation: a station was cut off from the others. The operator chooses its values, and removes it once it is gone for good.
func TestConsoleLostStation(t *testing.T) {
	t.Parallel()
	stationtest.CanPartition(t)
	c := (&stationtest.Cluster{T: t, Client: stationtest.OneShotClient(), Network: &stationtest.Network{}}).Grow(t, 3)
	seen, lost := c.Members[0], c.Members[2]
	shop := c.CreateCounterAt(t, lost, "shop")
	c.AwaitServing(t, lost, shop)
	c.AwaitEqual(t, shop)
	o := newOperator(t, seen.URL)
	o.open("stations")

	mend := c.Partition(lost)
	defer mend()
	o.reads("The station station3 does not answer.")
	c.AwaitServing(t, seen, shop) // once one of the others has taken it over
	c.AwaitServing(t, lost, shop, shop, shop)
	least := c.Request(http.MethodPost, lost, "/objects/shop", "").Count
	mend()
	o.reads("Two stations changed the same values")
	its := conflictCount(c, t, seen)
	if its < least { // a call that hung on its way to the station may have run since
		t.Errorf("the conflict has %d, and the station had counted to %d", its, least)
	}
	o.press("Show")
	o.reads(fmt.Sprintf("count\n%d", its))
	o.looksGood()
	o.press("Apply")
	o.reads("Apply these changes?")
	o.press("Apply")
	o.reads("shop has these changes now.")
	if a := c.Request(http.MethodGet, seen, "/api/objects/shop/state?key=count", ""); !strings.Contains(a.Body, fmt.Sprintf(`"count":%d}`, its)) {
		t.Errorf("the object has %s; the changes had %d", a.Body, its)
	}

	c.Move(t, shop, lost)
	c.AwaitEqual(t, shop)
	o.open("o/shop/versions")
	o.reads("Version 1 is the first")
	lost.Kill()
	o.press("Jobs")
	o.reads("This object has no jobs") // by itself, as soon as another station runs it
	o.press("Stations")
	o.press("Remove station3")
	o.reads("Remove station3 from the cluster?")
	o.press("Remove")
	o.reads("2 stations")
	c.AwaitServing(t, seen, shop)
	o.looksGood()

	c.Start(t, lost)
	lone := newOperator(t, lost.URL)
	lone.open("")
	lone.reads("The station station3 has a problem with its cluster.") // and nothing of the others, which do not talk to it
}

// conflictCount returns the count in the only conflict.
func conflictCount(c *stationtest.Cluster, t *testing.T, at *stationtest.Member) int {
	t.Helper()
	var list struct {
		Conflicts []struct {
			ID string `json:"conflict_id"`
		}
	}
	if a := c.Request(http.MethodGet, at, "/api/cluster/conflicts", ""); json.Unmarshal([]byte(a.Body), &list) != nil || len(list.Conflicts) != 1 {
		t.Fatalf("conflicts: %s", a.Body)
	}
	var change struct{ State struct{ Count int } }
	if a := c.Request(http.MethodGet, at, "/api/cluster/conflicts/"+url.PathEscape(list.Conflicts[0].ID), ""); json.Unmarshal([]byte(a.Body), &change) != nil {
		t.Fatalf("the change is %s", a.Body)
	}
	return change.State.Count
}
