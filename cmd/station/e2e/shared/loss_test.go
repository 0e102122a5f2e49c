//go:build external

package shared_test

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// startPair starts two stations, and makes the first write to the ledger. Only one of them is its home, so the other writes nothing.
func startPair(t *testing.T, url string, settings ...string) (a, b *machine) {
	a = newMachine(t, "a", url, strings.Join(settings, "\n")).start("ledger.lua", ledgerScript).awaitActive()
	b = newMachine(t, "b", url, strings.Join(settings, "\n")).start()
	awaitOwners(a, b)
	a.advance(1)
	return a, b
}

// advance makes sure that the ledger's write with the given number is applied, and that it is the last one.
func (m *machine) advance(n int) {
	m.t.Helper()
	testenv.Until(m.t, fmt.Sprint("write ", n, " is acknowledged"), func() bool {
		r := send(oneShot, "GET", m.operator+ledgerPath)
		if r.Status == http.StatusOK && strings.Contains(r.Body, fmt.Sprintf(`"count":%d`, n-1)) {
			r = send(oneShot, "POST", fmt.Sprint(m.operator, ledgerPath, "?id=", n))
		}
		return r.Status == http.StatusOK && strings.Contains(r.Body, fmt.Sprintf(`"count":%d`, n))
	})
}

func awaitCount(n int, machines ...*machine) {
	for _, m := range machines {
		m.t.Helper()
		m.await("GET", ledgerPath, http.StatusOK, fmt.Sprintf(`"count":%d`, n))
	}
}

// awaitLoss waits until the stations report a loss, and checks that they serve nothing.
func awaitLoss(machines ...*machine) {
	for _, m := range machines {
		m.t.Helper()
		m.await("GET", "/health/summary", http.StatusOK, `"kind":"loss"`)
		m.wantOutput(false, "station accept-loss --all", "health")
		if r := send(oneShot, "GET", m.operator+ledgerPath); r.Status != http.StatusServiceUnavailable {
			m.t.Errorf("a read on %s returned %s, want 503", m.id, r)
		}
	}
}

func stopAll(machines ...*machine) {
	for _, m := range machines {
		must(m.t, m.Stop())
	}
}

// onServers returns a URL that lists several servers.
func onServers(url string, servers ...*pgtest.Server) string {
	var hosts []string
	for _, s := range servers {
		hosts = append(hosts, s.Address())
	}
	return strings.Replace(url, hosts[0], strings.Join(hosts, ","), 1)
}

// TestOldPrimaryReturns promotes a synchronous replica, and then starts the old primary, which is first in the URL.
func TestOldPrimaryReturns(t *testing.T) {
	t.Parallel()
	primary := pgtest.New(t, "fsync = off")
	database := primary.Database(t)
	replica := primary.Replica(t, 0)
	url := onServers(database, primary, replica)
	a, b := startPair(t, url)
	a.await("GET", "/health/summary", http.StatusOK, "Commits wait for a synchronous replica")

	primary.Kill(t)
	replica.Promote(t)
	b.advance(2)
	awaitCount(2, a)
	a.await("GET", "/health/summary", http.StatusOK, "Commits do not wait for a replica")
	primary.Start(t)
	pgtest.Exec(t, database, "ALTER SYSTEM RESET synchronous_standby_names", "SELECT pg_reload_conf()") // so that it could serve
	testenv.Until(t, "the old primary is marked", func() bool {
		return pgtest.Query[bool](t, database, "SELECT EXISTS (TABLE station.loss)")
	})

	// Every connection is opened again, which makes each station choose a server.
	pgtest.Exec(t, replica.URL("postgres"), "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'station'")
	a.advance(3)
	stopAll(a, b)
	fresh := newMachine(t, "c", url, "").start() // it knows nothing, but the others have marked the old primary
	awaitCount(3, fresh, a.restart(), b.restart())
	a.wantOutput(false, "no such loss", "accept-loss", "--all", "--yes")

	replica.Stop(t)
	awaitLoss(a, b, fresh)
	replica.Start(t)
	b.advance(4)
}

// TestEarlierCopyUnderRunningStations replaces the server by an earlier copy, as a failover to an asynchronous replica does.
func TestEarlierCopyUnderRunningStations(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t, "fsync = off")
	a, b := startPair(t, server.Database(t))
	earlier := server.Copy(t, server.Port)
	a.advance(2)

	server.Kill(t)
	earlier.Start(t)
	awaitLoss(a, b)
	if r := send(oneShot, "DELETE", a.public+"/api/losses"); r.Status != http.StatusServiceUnavailable {
		t.Errorf("a visitor who accepted the loss got %s, want 503", r)
	}
	forged, err := http.NewRequest("DELETE", a.operator+"/api/losses", nil)
	must(t, err)
	forged.Header.Set("Sec-Fetch-Site", "cross-site")
	response, err := oneShot.Do(forged)
	must(t, err)
	must(t, response.Body.Close())
	if response.StatusCode != http.StatusForbidden {
		t.Errorf("another site that accepted the loss got %d, want 403", response.StatusCode)
	}

	earlier.Kill(t)
	server.Start(t) // ends the problem
	awaitCount(2, a, b)

	server.Kill(t)
	earlier.Start(t)
	awaitLoss(a, b)
	a.Kill()
	b.wantOutput(true, "Accepted the loss", "accept-loss", "--all", "--yes")
	awaitCount(1, b, a.restart())
	a.advance(2)

	earlier.Kill(t)
	server.Start(t) // it lacks the last write, although its own history is longer
	awaitLoss(a, b)
}

// TestDumpUnderStoppedStations restores a current dump, which needs no confirmation, and then an earlier one.
func TestDumpUnderStoppedStations(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t, "fsync = off")
	url := server.Database(t)
	a, b := startPair(t, url)
	dump, err := server.Command("pg_dump", "--schema=station", url).Output()
	must(t, err)
	restore := func() {
		pgtest.Exec(t, url, "DROP SCHEMA station CASCADE")
		psql := server.Command("psql", "--no-psqlrc", "--set=ON_ERROR_STOP=1", url)
		psql.Stdin = bytes.NewReader(dump)
		must(t, psql.Run())
	}

	stopAll(a, b)
	restore()
	awaitCount(1, a.restart(), b.restart())
	a.advance(2)

	a.Kill() // a crash must not make a station forget
	must(t, b.Stop())
	restore()
	awaitLoss(a.restart())
	fresh := newMachine(t, "c", url, "").start()
	awaitLoss(fresh)
	fresh.wantOutput(true, "Accepted the loss", "accept-loss", "--all", "--yes")
	awaitCount(1, fresh, a, b.restart()) // b was not running when the loss was accepted

	stopAll(a, b, fresh)
	restore() // the same dump is another loss
	awaitLoss(b.restart())
}

// steadyLease is renewed every four seconds, but does not expire on a slow machine.
const steadyLease = "lease_seconds = 20"

// TestStationAheadOfTheDatabase starts a station whose last term the database lacks, as if it had run on a copy.
func TestStationAheadOfTheDatabase(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	a, b := startPair(t, url, steadyLease)
	holder := pgtest.Query[string](t, url, `SELECT holder FROM station.lease WHERE station = 'b'`)
	must(t, b.Stop())
	pgtest.Exec(t, url, `DELETE FROM station.term WHERE holder = '`+holder+`'`)

	b.restart().await("GET", "/health/summary", http.StatusOK, "other stations have been serving")
	b.wantOutput(false, "database-progress", "health")
	stopAll(a, b)
	b.restart().await("GET", "/health/summary", http.StatusOK, "other stations have been serving")
	a.restart().advance(2)
	a.await("GET", "/health/summary", http.StatusOK, "Station b cannot start")
	a.wantOutput(false, "Restore the database", "health")
	a.wantOutput(false, "database-progress", "health")

	files, err := filepath.Glob(filepath.Join(b.dir, "*", "database-progress"))
	must(t, err)
	must(t, os.Remove(files[0]))
	awaitCount(2, b)
	testenv.Until(t, "the problem ends", func() bool {
		r := send(oneShot, "GET", a.operator+"/health/summary")
		return r.Status == http.StatusOK && !strings.Contains(r.Body, "database-progress")
	})
}

// TestRunningStationReportsLoss checks that a station whose write is lost while it runs stops the others, although they renew their leases.
func TestRunningStationReportsLoss(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	a, b := startPair(t, url, steadyLease)
	pgtest.Exec(t, url, `UPDATE station.fence SET writes = 0 WHERE holder = (SELECT holder FROM station.lease WHERE station = 'b')`)
	awaitLoss(a, b)
}
