package httpapi_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// stationOperations are all that can be asked of a station beside calls of objects, as HTTP.md
// writes them, with a body for those that take one. A new operation belongs here too: TestDoor
// shows that visitors do not have it.
var stationOperations = []struct{ name, body string }{
	{"GET /", ""},
	{"GET /console/", ""},
	{"GET /console/open", ""},
	{"GET /objects", ""},
	{"GET /figures", ""},
	{"GET /health/summary", ""},
	{"GET /objects/{id}?source=true", ""},
	{"PUT /objects/{id}?source=true", `{"code":"function GET() return 'taken over' end"}`},
	{"GET /objects/{id}?versions=true", ""},
	{"GET /objects/{id}?version=N", ""},
	{"GET /objects/{id}?diff=A..B", ""},
	{"GET /objects/{id}?metadata=true", ""},
	{"GET /objects/{id}?state=true", ""},
	{"PUT /objects/{id}?state=true", `"taken over"`},
	{"DELETE /objects/{id}?state=true", ""},
	{"GET /objects/{id}?files=true", ""},
	{"PUT /objects/{id}?files=true", "taken over"},
	{"GET /objects/{id}?file=NAME", ""},
	{"PUT /objects/{id}?file=NAME", "taken over"},
	{"DELETE /objects/{id}?file=NAME", ""},
	{"GET /objects/{id}?status=true", ""},
	{"GET /objects/{id}?jobs=true", ""},
	{"POST /objects/{id}?jobs=true", `{"action":"resume"}`},
	{"GET /objects/{id}?calls=true", ""},
	{"POST /objects/{id}?calls=true", `{"repeat":"x"}`},
	{"GET /objects/{id}?logs=true", ""},
	{"GET /objects/{id}?test=true", ""},
	{"POST /objects/{id}?test=true", `{"code": "x"}`},
	{"GET /objects/{id}?export=true", ""},
	{"PUT /objects/{id}?import=true", ""},
	{"DELETE /objects/{id}?object=true", ""},
	{"POST /objects/{id} action=rollback", `{"action":"rollback","version_id":1}`},
	{"GET /plugins", ""},
	{"GET /openapi.json", ""},
	{"GET /metrics", ""},
	{"POST /try", `{"object_id":"{id}"}`},
	{"GET /jobs", ""},
	{"GET /logs", ""},
	{"GET /changes", ""},
	{"GET /cluster/info", ""},
	{"GET /cluster/stations", ""},
	{"POST /cluster/migrate", `{"object_id":"{id}","to_station":"station2"}`},
	{"POST /cluster/init", "{}"},
	{"GET /cluster/token", ""},
	{"POST /cluster/remove", `{"station_id":"station1"}`},
	{"POST /cluster/recover", ""},
	{"POST /cluster/drain", "{}"},
	{"GET /cluster/aside", ""},
	{"GET /cluster/aside?change=ID", ""},
	{"POST /cluster/aside", `{"change_id":"x"}`},
	{"DELETE /cluster/aside?change=ID", ""},
	{"GET /health/ready", ""},
}

const openScript = `
object.access = "public"
local function answer(request) return { open = "answers", got = request } end
GET, POST, PUT, PATCH, DELETE = answer, answer, answer, answer, answer
`

const closedScript = `
function GET() state.set("key", "private") files.put("note", "private") log.info("private") return "private" end
`

// TestDoor requests every operation as a visitor: public objects respond, and nothing else does.
func TestDoor(t *testing.T) {
	checkOperations(t)
	checkVisitors(t, func(s *stationtest.Station) { visit(t, stationtest.NewClient(t), s.PublicURL) })
}

// checkVisitors starts a station with a public and a private object, and checks that the requests of send change nothing.
func checkVisitors(t *testing.T, send func(*stationtest.Station)) {
	work := t.TempDir()
	scripts := filepath.Join(work, "scripts")
	if err := os.Mkdir(scripts, 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"scripts/open.lua": openScript, "scripts/closed.lua": closedScript,
		"station.hcl": "transport \"http\" {\n  listen = \"127.0.0.1:0\"\n  serves = \"objects\"\n  rate = 0\n}\n",
	} {
		if err := stationtest.WriteNew(filepath.Join(work, name), text); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.LaunchIn(t, work)
	if a := stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/objects/closed"); a.Body != "private" {
		t.Fatalf("the operator gets %d %s", a.Status, a.Body)
	}
	before := visited(s)
	send(s)
	if after := visited(s); after != before {
		t.Errorf("visitors have changed something:\n%s\nbefore that\n%s", after, before)
	}
	s.Shutdown()
}

// visit asks for every operation, of an object that is public, of one that is not, and of none.
func visit(t *testing.T, c *http.Client, address string) {
	for _, op := range stationOperations {
		method, target, _ := strings.Cut(op.name, " ")
		target, _, _ = strings.Cut(target, " ")
		target = strings.NewReplacer("=N", "=1", "=A..B", "=1..1", "=NAME", "=note").Replace(target)
		for _, id := range []string{"open", "closed", "nobody"} {
			address := address + strings.Replace(target, "{id}", id, 1)
			r := stationtest.Send(t, c, method, address, strings.Replace(op.body, "{id}", id, 1), nil)
			switch public := strings.Contains(target, "{id}") && id == "open"; {
			case public && (r.Status != http.StatusOK || !strings.Contains(r.Body, `"open":"answers"`)):
				t.Errorf("%s of a public object does not call it: %s", op.name, r)
			case !public && (r.Status != http.StatusNotFound || !strings.Contains(r.Body, `"status":"error"`)):
				t.Errorf("%s of the object %s gives a visitor %s", op.name, id, r)
			}
			if method != http.MethodGet || id == "open" {
				continue
			}
			for _, method := range []string{"HEAD", "OPTIONS"} {
				if r := stationtest.Send(t, c, method, address, "", nil); r.Status != http.StatusNotFound {
					t.Errorf("%s instead of %s of the object %s gives a visitor %s", method, op.name, id, r)
				}
			}
		}
	}
	if r := stationtest.Send(t, c, "GET", address+"/health", "", nil); r.Status != http.StatusOK {
		t.Errorf("/health gives a visitor %s", r)
	}
}

// checkOperations compares stationOperations with the table "Paths" of HTTP.md, which a test of
// framework/api holds to what is served.
func checkOperations(t *testing.T) {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("..", "..", "HTTP.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), "## Paths\n| path | methods | does |\n|---|---|---|\n")
	rows, _, _ := strings.Cut(rest, "\n\n")
	found := 0
	for row := range strings.SplitSeq(rows, "\n") {
		cells := strings.Split(strings.Trim(row, "| "), " | ")
		path := strings.Trim(cells[0], "`")
		if path == "/objects/{id}" || path == "/health" {
			continue // calls of objects, and what visitors have
		}
		for method := range strings.SplitSeq(cells[1], ", ") {
			if method == "HEAD" || method == "OPTIONS" {
				continue
			}
			found++
			if name := method + " " + path; !slices.ContainsFunc(stationOperations, func(o struct{ name, body string }) bool { return o.name == name }) {
				t.Errorf("stationOperations lacks %q: add it, so that it is tried as a visitor", name)
			}
		}
	}
	if found < 25 {
		t.Errorf("HTTP.md has only %d operations", found)
	}
}

// visited gives what an operator sees of the objects.
func visited(s *stationtest.Station) string {
	s.T.Helper()
	all := ""
	for _, path := range []string{"/objects", "/objects/open?versions=true", "/objects/closed?source=true", "/objects/closed?versions=true",
		"/objects/closed?state=true", "/objects/closed?files=true", "/objects/closed?file=note", "/objects/closed?logs=true"} {
		a := stationtest.Get(s.T.Context(), stationtest.NewClient(s.T), s.URL+path)
		all += fmt.Sprintf("%s: %d %s\n", path, a.Status, a.Body)
	}
	return all
}
