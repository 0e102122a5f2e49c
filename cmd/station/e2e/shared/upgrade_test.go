//go:build external

package shared_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const cartMigrations = "/api/objects/cart/migrations"

// cartPair starts the home of the script cart, and another station that runs the script's only instance, at the returned path.
func cartPair(t *testing.T) (home, other *machine, path string) {
	database := pgtest.Database(t)
	home = newMachine(t, "a", database, longLease).start("cart.lua", cartScript).awaitActive()
	other = newMachine(t, "b", database, longLease).start().awaitActive()
	awaitOwners(home, other)
	homeOf := func(path string) string { return send(oneShot, "GET", home.operator+path).Header.Get("X-Station-Id") }
	if homeOf("/objects/cart") != home.id {
		home, other = other, home
	}
	for i := range 100 {
		path = fmt.Sprint("/objects/cart:", i)
		if homeOf(path) == other.id {
			break
		}
	}
	home.await("POST", path, 200, `"n":1`)
	return home, other, path
}

func (m *machine) saveMigration(body string) {
	m.t.Helper()
	m.write("next.lua", cartScript+"\nobject.migrations = { 'm' }\nfunction m() "+body+" end")
	m.wantOutput(true, "is live", "save", "cart", "next.lua")
}

// awaitMigration waits for the migration like a deployment, which gives up at the first failure.
func (m *machine) awaitMigration() {
	m.t.Helper()
	testenv.Until(m.t, "the migration is done", func() bool {
		r := send(oneShot, "GET", m.operator+cartMigrations)
		if strings.Contains(r.Body, `"failed"`) {
			m.t.Fatalf("the migration is reported as failed: %s", r)
		}
		return strings.Contains(r.Body, `"done"`)
	})
}

func TestUpgradeWaitsForAFixedMigration(t *testing.T) {
	t.Parallel()
	home, other, path := cartPair(t)
	home.saveMigration("error('broken')")
	home.await("GET", cartMigrations, 200, `"failed"`)
	children, err := stationtest.Children(other.Cmd.Process.Pid)
	must(t, err)
	i := slices.IndexFunc(children, func(c stationtest.Child) bool { return slices.Contains(c.Args, "cluster-postgres") })
	must(t, syscall.Kill(children[i].PID, syscall.SIGSTOP)) // the fix reaches this station late
	home.saveMigration("state.incr('n', 10)")
	_ = syscall.Kill(children[i].PID, syscall.SIGCONT) // the station may have replaced the plugin
	home.awaitMigration()
	home.await("POST", path, 200, `"n":12`)
}

func TestUpgradeWaitsForATakeover(t *testing.T) {
	t.Parallel()
	home, other, path := cartPair(t)
	other.Kill()
	home.saveMigration("state.incr('n', 10)")
	home.await("GET", path, 503, "home_down")
	pgtest.Exec(t, home.database, `UPDATE station.lease SET duration_ns = 0 WHERE station = '`+other.id+`'`)
	home.awaitMigration()
	home.await("POST", path, 200, `"n":12`)
}
