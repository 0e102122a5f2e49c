package main_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestConsoleStationAlone: a station that is alone says how it does, and how it gets others.
func TestConsoleStationAlone(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function GET() return 1 end"})
	o := newOperator(t, s.url)
	o.open("stations")
	o.reads("station cluster init")
	o.reads("storage tsv")
	o.looksGood()
	s.end()
}

// TestConsoleStations: the operator of a cluster moves an object there and back, and drains a station.
func TestConsoleStations(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := newCluster(t, 2)
	shop := c.objectAt(t, c.all[0], "shop")
	runsAt := func(m *member) {
		t.Helper()
		until(t, "shop runs on "+m.id, func() bool {
			var status struct{ Home string }
			a := c.ask(http.MethodGet, m, "/objects/shop?status=true", "")
			return a.status == http.StatusOK && json.Unmarshal([]byte(a.body), &status) == nil && status.Home == m.id
		})
	}
	o := newOperator(t, c.all[0].url)
	o.open("stations")
	o.reads("2 stations")
	o.press("Move " + shop)
	o.press("Move to station2")
	o.reads("shop runs on station2 now.")
	o.focus("Undo") // which stays then
	runsAt(c.all[1])
	o.press("Undo")
	o.reads("shop runs on station1 now.")
	runsAt(c.all[0])

	o.press("Drain station1")
	o.reads("Drain station1?")
	o.press("Drain")
	o.reads("drained: you can stop it")
	runsAt(c.all[1])
	o.press("Use again: station1")
	o.focus("Drain station1")
	o.looksGood()
}

// TestConsoleLostStation: a station was cut off from the others. The operator chooses its values, and removes it once it is gone for good.
func TestConsoleLostStation(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	canCutOff(t)
	c := (&members{t: t, client: once(), wires: &wires{}}).grow(t, 3)
	seen, lost := c.all[0], c.all[2]
	shop := c.objectAt(t, lost, "shop")
	c.awaitRun(t, lost, shop)
	c.awaitEqual(t, shop)
	o := newOperator(t, seen.url)
	o.open("stations")

	mend := c.cutOff(lost)
	defer mend()
	o.reads("The station station3 does not answer.")
	c.awaitRun(t, seen, shop) // once one of the others has taken it over
	c.awaitRun(t, lost, shop, shop, shop)
	least := c.ask(http.MethodPost, lost, "/objects/shop", "").count
	mend()
	o.reads("Changes that were set aside")
	its := c.asideCount(t, seen)
	if its < least { // a call that hung on its way to the station may have run since
		t.Errorf("%d is set aside, and the station had counted to %d", its, least)
	}
	o.press("Show")
	o.reads(fmt.Sprintf("count\n%d", its))
	o.looksGood()
	o.press("Apply")
	o.reads("Apply these changes?")
	o.press("Apply")
	o.reads("shop has these changes now.")
	if a := c.ask(http.MethodGet, seen, "/objects/shop?state=true&key=count", ""); !strings.Contains(a.body, fmt.Sprintf(`"count":%d}`, its)) {
		t.Errorf("the object has %s; the changes had %d", a.body, its)
	}

	c.move(t, shop, lost)
	c.awaitEqual(t, shop)
	o.open("o/shop/versions")
	o.reads("Version 1 is the first")
	lost.kill()
	o.press("Jobs")
	o.reads("This object has no jobs") // by itself, as soon as another station runs it
	o.press("Stations")
	o.press("Remove station3")
	o.reads("Remove station3 from the cluster?")
	o.press("Remove")
	o.reads("2 stations")
	c.awaitRun(t, seen, shop)
	o.looksGood()

	c.start(t, lost)
	lone := newOperator(t, lost.url)
	lone.open("")
	lone.reads("The station station3 has a problem with its cluster.") // and nothing of the others, which do not talk to it
}

// asideCount gives the count in the only change that was set aside.
func (c *members) asideCount(t *testing.T, at *member) int {
	t.Helper()
	var list struct {
		Changes []struct {
			ID string `json:"change_id"`
		}
	}
	if a := c.ask(http.MethodGet, at, "/cluster/aside", ""); json.Unmarshal([]byte(a.body), &list) != nil || len(list.Changes) != 1 {
		t.Fatalf("set aside are %s", a.body)
	}
	var change struct{ State struct{ Count int } }
	if a := c.ask(http.MethodGet, at, "/cluster/aside?change="+url.QueryEscape(list.Changes[0].ID), ""); json.Unmarshal([]byte(a.body), &change) != nil {
		t.Fatalf("the change is %s", a.body)
	}
	return change.State.Count
}
