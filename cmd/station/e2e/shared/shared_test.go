//go:build external

package shared_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestSecondStation(t *testing.T) {
	t.Parallel()
	database := pgtest.Database(t)
	a := newMachine(t, "a", database, longLease).start("ledger.lua", ledgerScript, "reminder.lua", reminderScript).awaitActive()
	a.await("POST", "/objects/reminder", 204, "")
	if isListening(a.port) {
		t.Error("a lone station has opened its cluster port")
	}
	inspector := newMachine(t, "inspector", database, longLease+"no_jobs = true").start().awaitActive()
	b := newMachine(t, "b", database, longLease).start().awaitActive()
	awaitOwners(a, b)
	for i, m := range []*machine{a, b, inspector} {
		if r := send(oneShot, "POST", m.public+ledgerPath+"?id=1"); !strings.Contains(r.Body, fmt.Sprintf(`"count":%d`, i+1)) {
			t.Errorf("write %d got %s", i+1, r)
		}
	}
	b.wantOutput(true, "SHARDS", "cluster", "members")
	b.wantOutput(false, "each station needs its own data folder", "serve", "--config", stationtest.PostgresFlags(t, database)[1],
		"--data", "data", "--listen", "127.0.0.1:0")
	a.wantOutput(false, "form a cluster by themselves", "cluster", "init")
	a.wantOutput(false, "still holds its lease", "cluster", "remove", "b")
	a.wantOutput(false, "cannot be moved", "cluster", "move", "ledger", "b")
	a.wantOutput(false, "incompatible", "serve", "--config", os.DevNull, "--data", t.TempDir(), "--listen", "127.0.0.1:0",
		"--cluster-listen", "127.0.0.1:0", "--join", a.port, "--join-token", strings.Repeat("x", 32))

	must(t, a.Stop())
	awaitOwners(b)
	b.await("PUT", "/objects/reminder", 204, "")
	b.await("GET", "/objects/reminder", 200, `"runs":1`)
	must(t, b.Stop())
	inspector.await("GET", ledgerPath, 200, `"count":3`)
	inspector.await("GET", "/health/summary", 200, "no_jobs")
	inspector.await("GET", "/api/cluster/stations", 200, `"count":1`) // a station that was stopped is not listed as dead
}

// drainedPair starts two stations, of which front has no shards. Each request to front therefore involves both.
func drainedPair(t *testing.T, settings string, scripts ...string) (front, home *machine) {
	database := pgtest.Database(t)
	home = newMachine(t, "home", database, longLease+settings).start(scripts...).awaitActive()
	front = newMachine(t, "front", database, longLease+settings).start().awaitActive()
	awaitOwners(front, home)
	front.wantOutput(true, "can be stopped safely", "cluster", "drain")
	awaitOwners(home)
	return front, home
}

func (m *machine) write(name, text string) {
	m.t.Helper()
	must(m.t, os.WriteFile(filepath.Join(m.dir, name), []byte(text), 0o600))
}

// TestHomeDies checks the time between a station's death and the end of its lease, and what the station leaves behind.
func TestHomeDies(t *testing.T) {
	t.Parallel()
	front, home := drainedPair(t, "", "ledger.lua", ledgerScript)
	home.wantOutput(true, "", "token", "create", "early", "--can", "read")
	home.Kill()
	front.await("GET", ledgerPath, 503, "home_down")
	front.await("GET", "/health/summary", 200, "cannot reach station home")
	front.await("GET", "/health/summary", 200, "The station home is not responding")
	front.await("GET", "/health/ready", 503, "has no shards")
	front.write("refused.lua", "function GET() return 'refused' end")
	front.wantOutput(false, "Nothing was changed", "save", "ledger", "refused.lua")
	front.wantOutput(true, "", "token", "create", "late", "--can", "read")

	pgtest.Exec(t, home.database, `UPDATE station.lease SET duration_ns = 0 WHERE station = 'home'`)
	front.await("GET", ledgerPath, 200, `"count":0`)
	front.awaitActive()
	front.wantOutput(true, "Version 2", "save", "ledger", "refused.lua")
	if trail := front.await("GET", "/api/audit?action=token.create", 200, `"late"`); strings.Count(trail, `"token.create"`) != 2 {
		t.Errorf("the audit trail should have both tokens once: %s", trail)
	}
	front.await("GET", "/health/summary", 200, "Station home has died")
	front.await("GET", "/api/cluster/stations", 200, `"count":2,"active_count":1`)
	front.wantOutput(true, "Removed", "cluster", "remove", "home")
	front.await("GET", "/api/cluster/stations", 200, `"count":1`)
}

// TestInterruptedFirstStart kills the station that is filling an empty database, while a second one is waiting for its turn.
func TestInterruptedFirstStart(t *testing.T) {
	t.Parallel()
	database := pgtest.Database(t)
	must(t, newMachine(t, "a", database, longLease).start().awaitActive().Stop())
	pgtest.Exec(t, database, `ALTER TABLE station.kv ADD CONSTRAINT stuck CHECK (key <> 'oreminder')`)
	scripts := []string{"ledger.lua", ledgerScript, "reminder.lua", reminderScript}
	a := newMachine(t, "a", database, longLease).start(scripts...)
	testenv.Until(t, "the first start is stuck", func() bool { return strings.Contains(a.Logs.String(), "stuck") })
	b := newMachine(t, "b", database, longLease).start(scripts...)
	testenv.Until(t, "b has a lease", func() bool { return pgtest.Query[int](t, database, `SELECT count(*) FROM station.lease`) == 2 })
	a.Kill()
	pgtest.Exec(t, database, `ALTER TABLE station.kv DROP CONSTRAINT stuck`, `UPDATE station.lease SET duration_ns = 0 WHERE station = 'a'`)
	b.await("GET", ledgerPath, 200, `"count":0`)
	b.await("GET", "/objects/reminder", 200, `"runs":0`)
}

const cartScript = `object.instances = { max = 20, index = "n" }
function POST() log.info("added"); return { n = state.incr("n") } end
function PUT() error("broken") end
function PATCH() return state.find{ from = "cart", after = "nonsense", sort = "." } end
function GET()
  local count, sum = state.count{ from = "cart", sum = "." }
  local rows, groups = state.find{ from = "cart", limit = 3 }, state.group{ from = "cart", by = "." }
  return table.concat({ count, sum, #rows, #groups, files.get("logo") }, " ")
end`

// TestInstancesOnTwoStations checks everything that connects a script with its instances on another station.
func TestInstancesOnTwoStations(t *testing.T) {
	t.Parallel()
	database := pgtest.Database(t)
	a := newMachine(t, "a", database, longLease).start("cart.lua", cartScript).awaitActive()
	b := newMachine(t, "b", database, longLease).start().awaitActive()
	awaitOwners(a, b)
	send(oneShot, "PUT", a.operator+"/api/objects/cart/files/logo", "picture")
	stream, err := http.Get(a.operator + "/api/changes?logs=true")
	must(t, err)
	defer func() { _ = stream.Body.Close() }()
	var feed stationtest.LockedBuffer
	go func() { _, _ = io.Copy(&feed, stream.Body) }()
	testenv.Until(t, "the feed covers both stations", func() bool { return strings.Contains(feed.String(), ",b.") })

	carts := map[string]string{} // one on each station
	for i := range 10 {
		carts[send(oneShot, "POST", fmt.Sprint(a.operator, "/objects/cart:", i)).Header.Get("X-Station-Id")] = fmt.Sprint("cart:", i)
	}
	if len(carts) != 2 {
		t.Fatalf("the instances did not spread: %v", carts)
	}
	var racers sync.WaitGroup
	for i := 10; i < 60; i++ {
		racers.Go(func() { send(oneShot, "POST", fmt.Sprint(a.operator, "/objects/cart:", i)) })
	}
	racers.Wait()
	a.await("GET", "/api/objects?prefix=cart:", 200, `"count":20`)
	for _, cart := range carts {
		b.await("GET", "/objects/"+cart, 200, "20 20 3 1 picture")
		b.await("PATCH", "/objects/"+cart, 400, "bad_cursor")
		failed := send(oneShot, "PUT", b.operator+"/objects/"+cart).Header.Get("X-Request-Id")
		a.await("GET", "/api/objects/cart/logs", 200, failed)
		a.await("GET", "/api/objects/cart/calls", 200, failed)
		a.wantOutput(false, "broken", "replay", "cart", failed)
		b.wantOutput(false, "broken", "replay", "cart", failed, "--live")
		testenv.Until(t, "the feed has the log of "+cart, func() bool {
			send(oneShot, "PUT", b.operator+"/objects/"+cart)
			return strings.Contains(feed.String(), `"object_id":"`+cart+`"`)
		})
	}
	b.wantOutput(false, "20 instances", "rm", "cart", "--yes")
	b.wantOutput(true, "", "rm", "cart:*", "--yes")
	b.wantOutput(true, "", "rm", "cart", "--yes")
	a.await("GET", "/api/objects/cart", 404, "")
}

// TestRestoreThroughAnotherStation also deletes an object, which both stations apply, and creates it again.
func TestRestoreThroughAnotherStation(t *testing.T) {
	t.Parallel()
	front, home := drainedPair(t, "", "big.lua", `function POST() files.put("f", ("x"):rep(3e6)); schedule.after(3600, "f") end
		function f() end
		function GET() return { size = #files.get("f") } end`)
	front.await("POST", "/objects/big", 204, "")
	front.wantOutput(true, "", "backup", "create", "big", "--to", "big.tar")
	front.wantOutput(false, "--yes", "restore", "--from", "big.tar")
	for range 3 {
		front.wantOutput(true, "", "rm", "big", "--yes")
		front.wantOutput(true, "Jobs are paused", "restore", "--from", "big.tar")
		home.await("GET", "/objects/big", 200, `"size":3000000`)
	}
}

// TestReadYourWritesAcrossStations sends consecutive requests to different stations, as a load balancer does.
func TestReadYourWritesAcrossStations(t *testing.T) {
	t.Parallel()
	front, home := drainedPair(t, "")
	for i := range 10 {
		name := fmt.Sprint("reader", i)
		home.wantOutput(true, "", "token", "create", name, "--can", "read")
		if r := send(oneShot, "GET", front.operator+"/api/tokens"); !strings.Contains(r.Body, name) {
			t.Fatalf("the other station does not list the token %s: %s", name, r)
		}
	}
}

func TestScheduledBackupRunsOnce(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	front, home := drainedPair(t, fmt.Sprintf("backup {\n to = %q\n min_free = \"1MiB\"\n}", folder))
	// No backup is due without objects. If front joined during one, it would take charge and make another.
	front.write("ledger.lua", ledgerScript)
	front.wantOutput(true, "", "save", "ledger", "ledger.lua")
	backups := func() int {
		found, err := filepath.Glob(filepath.Join(folder, "*.tar*"))
		must(t, err)
		return len(found)
	}
	testenv.Until(t, "there is a backup", func() bool { return backups() > 0 })
	front.await("POST", ledgerPath+"?id=1", 200, `"count":1`)
	home.wantOutput(true, "", "restore", "--backup", "latest", "--yes") // front reads it, and sends it back to home
	front.await("GET", ledgerPath, 200, `"count":0`)
	if n := backups(); n != 1 {
		t.Errorf("the stations made %d backups", n)
	}
}

func TestSlowClientDoesNotBlockAHandover(t *testing.T) {
	t.Parallel()
	front, home := drainedPair(t, "", "ledger.lua", ledgerScript)
	conn, err := net.Dial("tcp", strings.TrimPrefix(home.operator, "http://"))
	must(t, err)
	defer func() { _ = conn.Close() }()
	_, err = fmt.Fprintf(conn, "POST %s?id=1 HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n", ledgerPath)
	must(t, err)
	go func() { // fast enough for the limit on slow bodies, and slow enough for the size limit
		for err := error(nil); err == nil; time.Sleep(time.Second) {
			_, err = fmt.Fprintf(conn, "1000\r\n%4096s\r\n", "")
		}
	}()
	front.wantOutput(true, "", "cluster", "drain", "--undo")
	awaitOwners(front, home)
	send(oneShot, "POST", home.operator+"/api/cluster/drain")
	awaitOwners(front)
}

// TestSocketAcrossAHandover checks that an open WebSocket does not keep its object from moving, and is told to reconnect.
func TestSocketAcrossAHandover(t *testing.T) {
	t.Parallel()
	front, home := drainedPair(t, "", "room.lua", `
		function GET() return events.subscribe("chat", { started = true }, { message = "said" }) end
		route("GET /live", GET)
		function said() return { count = state.incr("count") } end`)
	socket := stationtest.Connect(t, front.operator+"/objects/room/live").Want("started").Send("{}").Want(`"count":1`)
	front.wantOutput(true, "", "cluster", "drain", "--undo")
	awaitOwners(front, home)
	home.wantOutput(true, "can be stopped safely", "cluster", "drain")
	socket.Want("closed 1012")
	stationtest.Connect(t, home.operator+"/objects/room").Want("started").Send("{}").Want(`"count":2`)
}
