//go:build external

package shared_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// longLease is a setting that keeps the lease from expiring during a test. A station then loses the lease only after an error or by
// releasing it.
const longLease = "lease_seconds = 3600\n"

// reminderScript schedules a job that postpones itself until a PUT request arrives.
const reminderScript = `function POST() schedule.after(0, "remind") end
function PUT() state.set("go", true) end
function GET() return { runs = state.get("runs", 0) } end
function remind()
  if state.get("go") then state.incr("runs") else schedule.after(1, "remind") end
end`

func TestWrongSettingsStopTheStation(t *testing.T) {
	t.Parallel()
	database := pgtest.Database(t)
	for want, m := range map[string]*machine{
		"rejected the user name or password": newMachine(t, "a", strings.Replace(database, pgtest.Password, "wrong", 1), ""),
		"does not exist":                     newMachine(t, "a", strings.Replace(database, "/test", "/missing", 1), ""),
		"form a cluster by themselves":       newMachine(t, "a", database, `join_token = "0123456789abcdef0123456789abcdef"`),
	} {
		m.start()
		testenv.Until(t, "the station exits", func() bool { return stationtest.Exited(m.Cmd.Process.Pid) })
		<-m.Done
		if m.Cmd.ProcessState.Success() || !strings.Contains(m.Logs.String(), want) {
			t.Errorf("the station exited with %v and the log %q, want a failure and %q", m.Cmd.ProcessState, m.Logs, want)
		}
	}
}

// TestOutage checks how a station handles a database outage that is shorter than its lease.
func TestOutage(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t, "fsync = off")
	m := newMachine(t, "a", server.Database(t), "lease_seconds = 30").start("ledger.lua", ledgerScript)
	m.await("POST", ledgerPath+"?id=1", 200, `"count":1`)

	server.Stop(t)
	m.await("GET", "/health/ready", 503, "PostgreSQL")
	if r := send(oneShot, "POST", m.operator+ledgerPath+"?id=2"); r.Status != http.StatusServiceUnavailable {
		t.Errorf("a write during the outage got %s, want 503", r)
	}
	r := send(oneShot, "POST", m.operator+"/api/tokens", `{"name":"late","can":["read"]}`)
	if r.Status < http.StatusServiceUnavailable || strings.Contains(r.Body, "leader") {
		t.Errorf("a new token during the outage got %s, want the database's error", r)
	}
	server.Start(t)
	m.awaitActive() // without a write, as behind a load balancer
	m.await("POST", ledgerPath+"?id=3", 200, `"count":2`)

	server.Stop(t)
	must(t, m.Stop())
}

// TestPartition silently drops the traffic between a station and the database.
func TestPartition(t *testing.T) {
	t.Parallel()
	server, err := pgtest.Shared()
	must(t, err)
	database, proxy := server.Database(t), pgtest.NewProxy(t, server)
	a := newMachine(t, "a", proxy.Redirect(database), "").start("ledger.lua", ledgerScript)
	a.await("POST", ledgerPath+"?id=1", 200, "")
	b := newMachine(t, "b", database, "").start()

	proxy.Drop(true, true)
	b.await("POST", ledgerPath+"?id=2", 200, "")
	if r := send(oneShot, "GET", a.operator+ledgerPath); r.Status != http.StatusServiceUnavailable {
		t.Errorf("a read on the station that is cut off got %s, want 503", r)
	}
	a.await("GET", "/health/ready", 503, "did not respond in time")
	must(t, a.Stop())
}

func TestStartDuringOutage(t *testing.T) {
	t.Parallel()
	var alerts stationtest.LockedBuffer
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(&alerts, r.Body) }))
	defer hook.Close()
	server := pgtest.New(t, "fsync = off")
	m := newMachine(t, "a", server.Database(t), fmt.Sprintf("%salerts = [%q]\nalert_delay_seconds = 10", longLease, hook.URL))
	server.Stop(t)

	m.start("ledger.lua", ledgerScript)
	m.await("GET", "/health", 200, "cannot connect to PostgreSQL")
	m.await("GET", "/health/status", 503, "no_lease")
	testenv.Until(t, "an alert arrives", func() bool { return strings.Contains(alerts.String(), "cannot connect to PostgreSQL") })
	m.wantOutput(false, "cannot connect to PostgreSQL", "health")
	server.Start(t)
	m.await("POST", ledgerPath+"?id=1", 200, `"count":1`)
}

// TestUnknownCommit blocks a commit inside PostgreSQL until the station has stopped waiting for it.
func TestUnknownCommit(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t, "fsync = off")
	database := server.Database(t)
	m := newMachine(t, "a", database, "").start("ledger.lua", ledgerScript)
	m.await("POST", ledgerPath+"?id=1", 200, "")

	// Commits now wait for a synchronous replica that does not exist, so they are written but do not become visible.
	synchronize := func(replica string) {
		pgtest.Exec(t, database, "ALTER SYSTEM SET synchronous_standby_names = '"+replica+"'", "SELECT pg_reload_conf()")
	}
	synchronize("missing")
	id, acknowledged := 1, 1
	var r stationtest.Response
	testenv.Until(t, "a write is held", func() bool {
		id++
		r = send(oneShot, "POST", fmt.Sprint(m.operator, ledgerPath, "?id=", id))
		acknowledged += stationtest.BoolToInt(r.Status == http.StatusOK)
		return r.Status != http.StatusOK
	})
	m.await("GET", ledgerPath, 503, "waiting for its storage")
	synchronize("")

	applied := m.await("PUT", fmt.Sprintf("%s?from=%d&to=%[2]d", ledgerPath, id), 200, "")
	t.Logf("the write got %s, and was applied %s times", r, applied)
	switch {
	case r.Status == http.StatusGatewayTimeout && applied == "1":
		acknowledged++
	case applied != "0": // on a slow machine, the lease can end before the write starts
		t.Fatalf("the write got %s, and was applied %s times", r, applied)
	}
	m.await("GET", ledgerPath, 200, fmt.Sprintf(`"count":%d`, acknowledged))
}

// TestDroppedSchema checks that the station stops writing to a database whose schema has been dropped. The database must stay empty so that
// the operator can restore it.
func TestDroppedSchema(t *testing.T) {
	t.Parallel()
	database := pgtest.Database(t)
	m := newMachine(t, "a", database, "").start("ledger.lua", ledgerScript)
	m.awaitActive()
	pgtest.Exec(t, database, "ALTER SCHEMA station RENAME TO saved")
	m.await("GET", ledgerPath, 503, "no longer contains")
	must(t, m.Stop())
	m.restart().await("GET", ledgerPath, 503, "database-id")
	pgtest.Exec(t, database, "ALTER SCHEMA saved RENAME TO station") // fails if the station has created the schema again
	m.awaitActive()
}

// TestOlderData reverts the tables to an earlier state without interrupting the station's connections.
func TestOlderData(t *testing.T) {
	t.Parallel()
	database := pgtest.Database(t)
	m := newMachine(t, "a", database, "lease_seconds = 30").start("ledger.lua", ledgerScript)
	m.await("POST", ledgerPath+"?id=1", 200, `"count":1`)

	save, restore := "BEGIN ISOLATION LEVEL REPEATABLE READ;", "BEGIN;"
	for _, table := range []string{"fence", "kv"} {
		save += fmt.Sprintf("CREATE TABLE saved_%s AS TABLE station.%[1]s;", table)
		restore += fmt.Sprintf("LOCK station.%s IN EXCLUSIVE MODE; DELETE FROM station.%[1]s;", table)
		restore += fmt.Sprintf("INSERT INTO station.%s TABLE saved_%[1]s;", table)
	}
	pgtest.Exec(t, database, save+"COMMIT")
	m.await("POST", ledgerPath+"?id=2", 200, `"count":2`)
	stream, err := oneShot.Get(m.operator + "/api/changes")
	must(t, err)
	defer func() { _ = stream.Body.Close() }()
	pgtest.Exec(t, database, restore+"COMMIT")

	_, err = io.Copy(io.Discard, stream.Body)
	if stream.StatusCode != http.StatusOK || os.IsTimeout(err) {
		t.Errorf("the change feed did not end with the term: status %d, error %v", stream.StatusCode, err)
	}
	awaitLoss(m)
	m.wantOutput(true, "Accepted the loss", "accept-loss", "--all", "--yes")
	m.await("GET", ledgerPath, 200, `"count":1`)
	m.await("POST", ledgerPath+"?id=3", 200, `"count":2`)
}

// TestFileCacheOnPostgres checks that files are cached on shared storage too, and that a deletion removes the copy.
func TestFileCacheOnPostgres(t *testing.T) {
	t.Parallel()
	cache, m := stationtest.NewFileCache(t), newMachine(t, "a", pgtest.Database(t), longLease)
	m.env = cache.Env()
	m.start("download.lua", `function PUT() files.put("f", ("x"):rep(500000)) end
		function GET() return files.response("f") end
		function DELETE() files.delete("f") end`).awaitActive()
	m.await("PUT", "/objects/download", http.StatusNoContent, "")
	m.await("GET", "/objects/download", http.StatusOK, strings.Repeat("x", 500_000))
	must(t, os.WriteFile(cache.Await(1)[0], []byte(strings.Repeat("y", 500_000)), 0o600))
	m.await("GET", "/objects/download", http.StatusOK, strings.Repeat("y", 500_000)) // shows that the copy is sent
	m.await("DELETE", "/objects/download", http.StatusNoContent, "")
	cache.Await(0)
}

// TestLeaseNeedsTheRegistry checks that a station stops serving if it could miss a revoked token.
func TestLeaseNeedsTheRegistry(t *testing.T) {
	t.Parallel()
	database := pgtest.Database(t)
	m := newMachine(t, "a", database, "").start("ledger.lua", ledgerScript).awaitActive()
	pgtest.Exec(t, database, "ALTER TABLE station.registry RENAME revision TO hidden")
	m.await("GET", ledgerPath, 503, "no_lease")
	pgtest.Exec(t, database, "ALTER TABLE station.registry RENAME hidden TO revision")
	m.awaitActive()
}
