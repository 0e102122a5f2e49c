//go:build slow || soak

package cluster_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestMigrationInAPartition stops a migration halfway, moves the object, and isolates its home. Both sides of the partition must then
// finish the migration. The test does not call the object until the end, which proves that a move or a failover is enough to start the
// migration on the new home.
func TestMigrationInAPartition(t *testing.T) {
	t.Parallel()
	stationtest.CanPartition(t)
	c := (&stationtest.Cluster{T: t, Client: stationtest.OneShotClient(), Network: &stationtest.Network{}}).Grow(t, 3)
	isolated, other := c.Members[1], c.Members[2]
	rows := testenv.Size(2000, 100_000)
	await := func(m *stationtest.Member, method, path, body, want string) (a stationtest.Result) {
		t.Helper()
		testenv.Until(t, fmt.Sprintf("%s %s on %s returns %s", method, path, m.ID, want), func() bool {
			a = c.Request(method, m, path, body)
			return a.Status/100 == 2 && strings.Contains(a.Body, want)
		})
		return a
	}
	awaitEqual := func() { // unlike AwaitEqual, this has no time limit, because a replica may have to copy the whole object
		t.Helper()
		testenv.Until(t, "all replicas are equal", func() bool {
			want := c.Digest(other, "rows")
			return c.Digest(isolated, "rows") == want && c.Digest(c.Members[0], "rows") == want
		})
	}
	checkRows := func() {
		t.Helper()
		awaitEqual()
		await(other, http.MethodGet, "/api/objects/rows/migrations", "", fmt.Sprintf(`"state":"done","batches":%d}`, rows/500+1))
		for from := 0; from < rows; from += 1000 {
			if a := await(other, http.MethodGet, fmt.Sprintf("/objects/rows?from=%d", from), "", ""); a.Count != 1000 {
				t.Errorf("%d of the 1,000 rows from %d were converted once", a.Count, from)
			}
		}
	}
	c.SaveSource(t, other, "rows", stationtest.RowsScript)
	c.AwaitSource(t, "rows", stationtest.RowsScript, 1)
	c.Move(t, "rows", c.Members[0])
	for from := 0; from < rows; from += 1000 {
		await(other, http.MethodPut, fmt.Sprintf("/objects/rows?from=%d", from), "", "")
	}
	text := stationtest.RowsMigration(500, `assert(cursor.batch < 2 or state.get("continue"))`)
	c.SaveSource(t, other, "rows", text)
	c.AwaitSource(t, "rows", text, 2)
	const stopped = `"state":"failed","batches":2,`
	await(other, http.MethodGet, "/api/objects/rows/migrations", "", stopped)
	c.Move(t, "rows", isolated)
	await(other, http.MethodGet, "/api/objects/rows/migrations", "", stopped)
	await(other, http.MethodGet, "/health/summary", "", `"kind":"migration"`)
	awaitEqual()

	heal := c.Partition(isolated)
	defer heal()
	await(other, http.MethodGet, "/api/objects/rows/migrations", "", stopped)
	for _, m := range []*stationtest.Member{isolated, other} {
		await(m, http.MethodPut, "/api/objects/rows/state?key=continue", `{"value":true}`, "")
		await(m, http.MethodGet, "/api/objects/rows/migrations", "", `"state":"done"`)
	}
	heal()
	listed := await(other, http.MethodGet, "/api/cluster/conflicts", "", `"rows"`)
	checkRows()

	var list apitypes.ConflictList
	if err := json.Unmarshal([]byte(listed.Body), &list); err != nil {
		t.Fatal(err)
	}
	a := c.Request(http.MethodPost, other, "/api/cluster/conflicts/"+list.Conflicts[0].ConflictID+"/apply?force=true", "")
	if !strings.Contains(a.Body, "conflict_not_applicable") {
		t.Errorf("applying a conflict that includes a migration: %d %s", a.Status, a.Body)
	}
	checkRows()
}

// TestGuardAwayFromHome changes an object's code on a station that is not its home. Only the home knows that a migration has failed.
func TestGuardAwayFromHome(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 2)
	other, home := c.Members[0], c.Members[1]
	save := func(version uint64, text string) {
		t.Helper()
		c.SaveSource(t, other, "shop", text)
		c.AwaitSource(t, "shop", text, version)
	}
	post := func(path, body, want string) {
		t.Helper()
		if a := c.Request(http.MethodPost, other, path, body); !strings.Contains(a.Body, want) || strings.Contains(a.Body, "incomplete") {
			t.Fatalf("POST %s %s: got %d %s, want %s", path, body, a.Status, a.Body, want)
		}
	}
	const rollback = "/api/objects/shop/rollback"
	const migrating = `object.migrations = { "m" } function remind() end function POST() schedule.after(86400, "remind") return "sent" end `
	post("/api/deployments/plan", `{"files":{"shop.lua":"function GET() end"}}`, `"ready":true`)
	save(1, "function GET() end")
	c.Move(t, "shop", home)
	save(2, migrating+`function m() error("boom") end`)
	post("/objects/shop", "", "migration_failed")
	post(rollback, `{"version_id":1}`, `"new_version_id":3`)
	post(rollback, `{"version_id":2}`, "checks_failed")
	save(4, migrating+`function m() end`)
	post("/objects/shop", "", "sent")
	post(rollback, `{"version_id":1}`, "past_migration")
	post("/api/deployments/plan", `{"files":{"shop.lua":"function GET() end"}}`, `"past_migrations":["m"],"orphaned_jobs":{"remind":1}`)
}

// TestMigrationWhileHomeIsAway checks that a deployment that cannot save its data during a restart is refused as
// temporary, and succeeds afterward.
func TestMigrationWhileHomeIsAway(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 2, "STATION_TAKEOVER_SECONDS=3600")
	leader, home := c.Members[0], c.Members[1]
	c.AwaitServing(t, home, c.CreateCounterAt(t, home, "counter"))
	c.AwaitEqual(t, "counter")
	const script = stationtest.CounterScript + `
		object.history = false
		object.migrations = { "reset" }
		function reset() state.set("count", 0) end`
	release := fmt.Sprintf(`{"force":true,"files":{"counter.lua":%q}}`, script)

	home.Kill()
	r := c.Request(http.MethodPost, leader, "/api/deployments", release)
	temporary := r.Status == http.StatusServiceUnavailable && strings.Contains(r.Body, "could not be saved")
	if !temporary || strings.Contains(r.Body, "discard") {
		t.Fatalf("without the home: got %d %s, want 503 and no advice to discard data", r.Status, r.Body)
	}

	c.Start(t, home)
	r = c.Retry(t, http.MethodPost, leader, "/api/deployments", release)
	if !strings.Contains(r.Body, "Saved counter first") {
		t.Errorf("after the restart: got %d %s, want a deployment that saves the data", r.Status, r.Body)
	}
}
