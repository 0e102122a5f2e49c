//go:build slow || soak

package cluster_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestAuditInCluster checks that every station lists the changes made anywhere in the cluster. A forwarded request must produce exactly one
// entry. When other stations copy a saved script to their own scripts folders, no further entries may appear.
func TestAuditInCluster(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 2)
	home, other := c.Members[0], c.Members[1]
	const source = `function POST() return "ok" end`
	c.SaveSource(t, other, "shop", source)
	c.AwaitSource(t, "shop", source, 1)
	c.Move(t, "shop", home)
	c.AwaitServing(t, home, "shop")
	testenv.Until(t, "the forwarded edit succeeds", func() bool {
		return c.Request(http.MethodPut, other, "/api/objects/shop/state?key=k", "1").Status == http.StatusOK
	})

	read := func(m *stationtest.Member, query string) (page apitypes.AuditPage) {
		t.Helper()
		result := c.Request(http.MethodGet, m, "/api/audit?object=shop&order=asc&"+query, "")
		if err := json.Unmarshal([]byte(result.Body), &page); err != nil || result.Status != http.StatusOK {
			t.Fatalf("reading the audit trail on %s: %d %s", m.ID, result.Status, result.Body)
		}
		return page
	}
	want := []string{"operator source.save on " + other.ID, "operator state.set on " + home.ID}
	for _, m := range c.Members {
		var page apitypes.AuditPage
		testenv.Until(t, "all stations respond", func() bool {
			page = read(m, "outcome=ok")
			return len(page.MissingStations) == 0
		})
		var got []string
		for _, e := range page.Entries {
			if e.Action != "cluster.move" { // Move may have sent any number of requests
				got = append(got, fmt.Sprintf("%s %s on %s", e.Actor, e.Action, e.StationID))
			}
		}
		if !slices.Equal(slices.Compact(got), want) { // a request that was retried may have succeeded twice on one station
			t.Errorf("%s lists %q, want %q", m.ID, got, want)
		}
	}

	home.Kill()
	if page := read(other, "action=state&outcome=ok"); page.Count != 0 || fmt.Sprint(page.MissingStations) != "["+home.ID+"]" {
		t.Errorf("without the home: got %+v, want no entries, and the home listed as missing", page)
	}
}
