//go:build external

// Package takeover_test tests that everything a station needs is stored in PostgreSQL and that a backup can be used to move a station from
// one storage plugin to another.
package takeover_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestMain(m *testing.M) { stationtest.Main(m) }

// scripts is the scripts folder of the first station in each test.
var scripts = map[string]string{
	"lib/text/greeting.lua": `return "Hello"`,
	"lib/site.css":          "body {}",
	"club/notes/page.html":  "<h1>Notes</h1>",
	"club/notes.lua": `
object = { access = "public", host = "notes.example.com" }
local greeting, page, style = require "text.greeting", embed "page.html", embed "lib/site.css"
function GET() return greeting .. page .. style end
function POST(request) state.set(request.key, request.value) log.info("noted", { key = request.key }) end
function PUT() schedule.after(86400, "remind", {}, { name = "reminder" }) end
function remind() state.set("reminded", true) end`,
	"retired.lua": `function GET() return "retired" end`,
	"deleted.lua": `function GET() return "deleted" end`,
}

// commonSettings configures a host name, a public listener, and a lease that is long enough for a slow machine.
const commonSettings = `
domain        = "station.example.com"
lease_seconds = 3600
transport "http" {
  listen = "127.0.0.1:0"
  serves = "objects"
  rate   = 0
}
`

// stations counts the stations started so far and is used to give each one a unique ID.
var stations atomic.Int64

// station is a running station with a working directory of its own.
type station struct {
	*stationtest.Station
	dir string
}

// launch starts a station with the given settings and scripts and waits until it is active. If there are no scripts, it does not create a
// scripts folder.
func launch(t *testing.T, settings string, scripts map[string]string, flags ...string) station {
	t.Helper()
	dir := t.TempDir()
	write(t, filepath.Join(dir, "station.hcl"), commonSettings+settings)
	for path, text := range scripts {
		write(t, filepath.Join(dir, "scripts", path), text)
	}
	cmd := stationtest.ServeCommand(t, "", "")
	cmd.Args = append([]string{cmd.Path, "serve", "--listen", "127.0.0.1:0", "--watch=false"}, flags...)
	cmd.Args = append(cmd.Args, "--station-id", fmt.Sprint("station", stations.Add(1)))
	cmd.Dir = dir
	return station{stationtest.Launch(t, cmd), dir}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// run runs shell commands, which must all succeed, and returns their output.
func (s station) run(lines string) string {
	s.T.Helper()
	out, err := stationtest.RunCommands(s.T, s.Station, s.dir, "set -e\n"+lines)
	if err != nil {
		s.T.Fatalf("%s\n%v\n%s", lines, err, out)
	}
	return strings.TrimSpace(out)
}

func (s station) want(lines, text string) {
	s.T.Helper()
	if out := s.run(lines); !strings.Contains(out, text) {
		s.T.Errorf("%s printed:\n%s\nwant %q", lines, out, text)
	}
}

// await reruns shell commands until their output contains text.
func (s station) await(lines, text string) {
	s.T.Helper()
	testenv.Until(s.T, lines+" prints "+text, func() bool { return strings.Contains(s.run(lines+" || true"), text) })
}

// visit sends a request to the public listener.
func (s station) visit(method, host, path, body string, header map[string]string) stationtest.Response {
	s.T.Helper()
	site := strings.Replace(s.PublicURL, "127.0.0.1", host, 1)
	return stationtest.Send(s.T, stationtest.LoopbackClient(), method, site+path, body, header)
}

// statusWith returns the status of an API request that has the given credential.
func (s station) statusWith(header, value string) int {
	s.T.Helper()
	headers := map[string]string{header: value, "Sec-Fetch-Site": "same-origin"}
	return s.visit(http.MethodGet, "station.example.com", "/api/objects", "", headers).Status
}

// newToken creates a token and returns the Authorization header value for it.
func (s station) newToken() string {
	return "Bearer " + s.run("station token create ci --can read 2>/dev/null")
}

// fill stores data of every kind on the station.
func (s station) fill() {
	s.T.Helper()
	s.run(`
		station run club_notes POST key=title value=first
		station run club_notes POST key=title value=second
		station run club_notes PUT
		seq 200000 > numbers.txt
		station files put club_notes numbers.txt numbers.txt
		station state set retired kept 1
		station rm deleted --yes
		rm scripts/deleted.lua
		station deploy --yes
		rm scripts/retired.lua
		echo '<h1>Edited</h1>' > scripts/club/notes/page.html
		station deploy --prune --yes`)
	s.await("station run club_notes", "Edited")
	s.await("station run retired", "no object")
}

// data returns everything that fill has stored, as the commands print it.
func (s station) data() string {
	s.T.Helper()
	return s.run(`
		station ls -o json
		station run club_notes
		station state ls club_notes -o json
		station history club_notes -o json
		station versions club_notes -o json
		station versions lib_text_greeting -o json
		station logs club_notes -o json
		station files ls club_notes -o json
		station files get club_notes numbers.txt - | cksum`)
}

func (s station) wantData(want string) {
	s.T.Helper()
	if diff := cmp.Diff(want, s.data()); diff != "" {
		s.T.Errorf("the data differs (-want +got):\n%s", diff)
	}
	if r := s.visit(http.MethodGet, "notes.example.com", "/", "", nil); !strings.Contains(r.Body, "Edited") {
		s.T.Errorf("the site responded with %s", r)
	}
}

func TestTakeover(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	settings := stationtest.PostgresConfig(url)
	s := launch(t, settings, scripts)
	s.fill()
	token := s.newToken()
	login := s.visit(http.MethodPost, "station.example.com", "/api/login",
		fmt.Sprintf(`{"token":%q}`, strings.TrimPrefix(token, "Bearer ")),
		map[string]string{"Content-Type": "application/json", "Sec-Fetch-Site": "same-origin"})
	session, _, _ := strings.Cut(login.Header.Get("Set-Cookie"), ";")
	if session == "" {
		t.Fatalf("logging in returned %s", login)
	}
	want := s.data()
	s.await("station audit", "token.create")
	s.Kill()
	pgtest.ExpireLease(t, url)

	// The first station's original script files are now out of date.
	for _, folder := range []map[string]string{scripts, nil} {
		s = launch(t, settings, folder)
		s.wantData(want)
		for header, value := range map[string]string{"Authorization": token, "Cookie": session} {
			if got := s.statusWith(header, value); got != http.StatusOK {
				t.Errorf("a request with the first station's %s header has status %d", header, got)
			}
		}
		s.want("station audit", "token.create")
		s.Shutdown()
	}

	s = launch(t, settings, nil, "--scripts", "not/yet/there")
	s.run(`
		station pull --yes
		echo '<h1>Again</h1>' > scripts/club/notes/page.html
		station deploy --force --yes`)
	s.await("station run club_notes", "Again")
	s.run("station jobs run club_notes reminder")
	s.await("station state get club_notes reminded", "true")
	if out := s.run("station ls -l"); strings.Contains(out, "free on disk") {
		t.Errorf("the listing reports the local disk:\n%s", out)
	}
}

// TestJobAfterTakeover checks that a job runs exactly once if it became due while no station was active.
func TestJobAfterTakeover(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	settings := stationtest.PostgresConfig(url)
	s := launch(t, settings, map[string]string{"work.lua": `
function POST() schedule.after(0, "work") end
function work() state.set("runs", (state.get("runs") or 0) + 1) end
function GET() return "runs: " .. (state.get("runs") or 0) .. "." end`}, "--no-jobs")
	s.run("station run work POST")
	s.want("station run work", "runs: 0.")
	s.Kill()
	pgtest.ExpireLease(t, url)
	s = launch(t, settings, nil)
	s.await("station run work", "runs: 1.")
}

// TestBackupScheduleAfterTakeover checks that the station that takes over treats the existing backups as its own, not as foreign backups,
// and continues the schedule.
func TestBackupScheduleAfterTakeover(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	settings := stationtest.PostgresConfig(pgtest.Database(t)) + fmt.Sprintf("backup {\n  to = %q\n  min_free = \"1MiB\"\n}\n", folder)
	s := launch(t, settings, scripts)
	testenv.Until(t, "the first backup is verified", func() bool {
		return strings.Contains(string(s.Fetch(http.MethodGet, "/api/backups/status", nil, http.StatusOK)), "verified_at")
	})
	s.Shutdown()
	s = launch(t, settings, nil)
	s.await("station backup create", "Saved the backup")
	if out := s.run("station backup ls -o tsv"); strings.Count(out, "\tgood\t") != 2 {
		t.Errorf("want two good backups, got:\n%s", out)
	}
}

// TestErasure checks that erased values, deleted objects and expired log entries are removed from the database tables.
func TestErasure(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	rowsWith := func(text string) int {
		return pgtest.Query[int](t, url, `SELECT count(*) FROM station.kv WHERE position($1::bytea IN value) > 0`, []byte(text))
	}
	awaitGone := func(text string) {
		t.Helper()
		testenv.Until(t, "no row contains "+text, func() bool { return rowsWith(text) == 0 })
	}
	s := launch(t, stationtest.PostgresConfig(url), scripts)
	s.run(`
		station run club_notes POST key=ada value=old-address
		station run club_notes POST key=ada value=new-address
		station run club_notes POST key=logged-name value=kept-value
		station state set deleted key '"deleted-value"'
		echo deleted-file | station files put deleted - a.txt`)
	for _, text := range []string{"old-address", "new-address", "deleted-value", "deleted-file", "noted\t"} {
		if rowsWith(text) == 0 {
			t.Fatalf("no row contains %s to begin with", text)
		}
	}
	s.run("station history club_notes ada --erase --yes")
	if n := rowsWith("-address"); n > 0 {
		t.Errorf("%d rows still contain an erased value", n)
	}
	s.run("station rm deleted --yes")
	awaitGone("deleted-value")
	awaitGone("deleted-file")
	s.Shutdown()

	s = launch(t, stationtest.PostgresConfig(url), nil, "--log-retention", "1ms")
	awaitGone("noted\t")
	s.want("station state get club_notes logged-name", "kept-value")
}

// TestMigrateStorage follows docs/how-to/migrate-storage.md from tsv to PostgreSQL and back.
func TestMigrateStorage(t *testing.T) {
	t.Parallel()
	s := launch(t, "", scripts)
	s.fill()
	want := s.data()
	token := s.newToken()
	postgres := stationtest.PostgresConfig(pgtest.Database(t))
	for _, settings := range []string{postgres, ""} {
		backup := filepath.Join(t.TempDir(), "migration.tar")
		s.run("station backup create --to " + backup)
		s.Shutdown()
		s = launch(t, settings, nil)
		s.run("station restore --from " + backup)
		if settings == postgres { // the restored objects must survive a takeover too
			s.Shutdown()
			s = launch(t, settings, nil)
		}
		s.wantData(want)
		if got := s.statusWith("Authorization", token); got != http.StatusUnauthorized {
			t.Errorf("the previous station's token has status %d", got)
		}
		token = s.newToken()
		if got := s.statusWith("Authorization", token); got != http.StatusOK {
			t.Errorf("a new token has status %d", got)
		}
	}
	s.run("station jobs resume club_notes\nstation jobs run club_notes reminder")
	s.await("station state get club_notes reminded", "true")
	s.run(`echo 'function GET() return state.get("kept") end' | station save retired -`)
	s.want("station run retired", "1")
}

const salon = `object.instances = { max = 500, create = "setup", index = "sold" }
function setup() state.set("sold", 0) schedule.after(86400, "setup") end
function POST() state.incr("sold", %d) end`

// eachSalon runs a script's function for all tenants. Each call is to one hundred of them.
const eachSalon = `function POST(request)
  for i = request.from, request.from + 99 do
    assert(select(2, objects[request.action]("salon:" .. i, request.action == "call" and "POST" or {})) < 300)
  end
end`

// TestManyTenants deploys a bad release to 500 tenants, undoes it and repairs their data. It then moves them to PostgreSQL.
func TestManyTenants(t *testing.T) {
	t.Parallel()
	s := launch(t, "", nil)
	project := filepath.Join(s.dir, "project", "scripts")
	write(t, filepath.Join(project, "each.lua"), eachSalon)
	short := func(line string) {
		if out := s.run("cd project\n" + line); strings.Count(out, "\n") > 24 {
			t.Errorf("%s printed more than a screen:\n%s", line, out)
		}
	}
	deploy := func(step int) {
		write(t, filepath.Join(project, "salon.lua"), fmt.Sprintf(salon, step))
		short("station deploy --yes")
	}
	each := func(action string) {
		s.run("for from in 0 100 200 300 400; do station run each POST from:=$from action=" + action + "; done")
	}
	const totals = "curl -s $STATION_URL/api/objects/salon/state/count?sum=."
	deploy(1)
	each("create")
	each("call")
	deploy(-7)
	each("call")
	s.await(totals, `"count":500,"sum":-3000`)
	short("station rollback --yes")
	short("station undo 'salon:*' --version 2 --yes")
	s.await(totals, `"count":500,"sum":500`)

	backup := filepath.Join(t.TempDir(), "salons.tar")
	s.run("station backup create --to " + backup)
	s.Shutdown()
	s = launch(t, stationtest.PostgresConfig(pgtest.Database(t)), nil)
	s.run("station restore --from " + backup + "\nstation jobs resume --all")
	s.want("station jobs resume --all", "No jobs are paused.")
	s.run("station run salon:499 POST")
	s.await(totals, `"count":500,"sum":501`)
	s.Shutdown()
}
