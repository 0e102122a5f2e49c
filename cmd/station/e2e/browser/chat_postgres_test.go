//go:build browser && external

package browser_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestChatSurvivesFailoverOnPostgres is TestChatSurvivesFailover on shared storage, where only draining a station moves an object.
func TestChatSurvivesFailoverOnPostgres(t *testing.T) {
	t.Parallel()
	config := "lease_seconds = 10\ncluster_listen = \"127.0.0.1:0\"\n" + stationtest.PostgresConfig(pgtest.Database(t))
	start := func(name string) *stationtest.Station {
		work := stationtest.WorkDirWith(t)
		if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), fmt.Sprintf("station_id = %q\n%s", name, config)); err != nil {
			t.Fatal(err)
		}
		return stationtest.LaunchIn(t, work)
	}
	handOver := func(from *stationtest.Station, name string) *stationtest.Station {
		to := start(name)
		testenv.Until(t, name+" has shards", func() bool {
			var list apitypes.StationList
			if err := json.Unmarshal(from.Fetch("GET", "/api/cluster/stations", nil, 200), &list); err != nil {
				t.Fatal(err)
			}
			return slices.ContainsFunc(list.Stations, func(s apitypes.Station) bool { return string(s.StationID) == name && *s.Shards > 0 })
		})
		stationtest.Shell(t, t.TempDir(), from.URL, "station cluster drain")
		return to
	}
	ada, bob := newVisitor(t), newVisitor(t)
	front := start("front")
	home := handOver(front, "first")
	deployChat(t, t.TempDir(), front.URL)
	room := joinChat(t, stationtest.SiteURL("chat", front.URL), ada, bob)
	room.interrupt("a handover", func() { home = handOver(home, "second") })
	room.interrupt("a failover", home.Kill)
	room.leave()
}
