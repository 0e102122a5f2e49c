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
// writes them, with a body for those that take one. A new operation belongs here too: TestPublicListener
// shows that visitors do not have it.
var stationOperations = []struct{ name, body string }{
	{"GET /", ""},
	{"GET /console/", ""},
	{"GET /console/open", ""},
	{"GET /api/objects", ""},
	{"GET /api/stats", ""},
	{"GET /health/summary", ""},
	{"GET /api/objects/{id}/source", ""},
	{"PUT /api/objects/{id}/source", `{"code":"function GET() return 'taken over' end"}`},
	{"GET /api/objects/{id}/versions", ""},
	{"GET /api/objects/{id}/versions/{n}", ""},
	{"GET /api/objects/{id}/diff", ""},
	{"GET /api/objects/{id}", ""},
	{"GET /api/objects/{id}/state", ""},
	{"PUT /api/objects/{id}/state", `"taken over"`},
	{"DELETE /api/objects/{id}/state", ""},
	{"GET /api/objects/{id}/files", ""},
	{"PUT /api/objects/{id}/files", "taken over"},
	{"GET /api/objects/{id}/files/{name}", ""},
	{"PUT /api/objects/{id}/files/{name}", "taken over"},
	{"DELETE /api/objects/{id}/files/{name}", ""},
	{"GET /api/objects/{id}/status", ""},
	{"GET /api/objects/{id}/jobs", ""},
	{"POST /api/objects/{id}/jobs", `{"action":"resume"}`},
	{"GET /api/objects/{id}/calls", ""},
	{"POST /api/objects/{id}/calls", `{"replay":"x"}`},
	{"GET /api/objects/{id}/logs", ""},
	{"POST /api/objects/{id}/test", `{"code": "x"}`},
	{"GET /api/objects/{id}/export", ""},
	{"PUT /api/objects/{id}/import", ""},
	{"DELETE /api/objects/{id}", ""},
	{"POST /api/objects/{id}/rollback", `{"version_id":1}`},
	{"GET /api/plugins", ""},
	{"GET /api/openapi.json", ""},
	{"GET /metrics", ""},
	{"POST /api/try", `{"object_id":"{id}"}`},
	{"GET /api/jobs", ""},
	{"GET /api/logs", ""},
	{"GET /api/changes", ""},
	{"GET /api/cluster/info", ""},
	{"GET /api/cluster/stations", ""},
	{"POST /api/cluster/move", `{"object_id":"{id}","to_station":"station2"}`},
	{"POST /api/cluster/init", "{}"},
	{"GET /api/cluster/token", ""},
	{"POST /api/cluster/remove", `{"station_id":"station1"}`},
	{"POST /api/cluster/recover", ""},
	{"POST /api/cluster/drain", "{}"},
	{"GET /api/cluster/conflicts", ""},
	{"GET /api/cluster/conflicts/{id}", ""},
	{"POST /api/cluster/conflicts/{id}/apply", ""},
	{"DELETE /api/cluster/conflicts/{id}", ""},
	{"GET /health/ready", ""},

	// The aliases for the prototype's clients.
	{"GET /objects", ""},
	{"GET /objects/{id}?source=true", ""},
	{"PUT /objects/{id}?source=true", `{"code":"function GET() return 'taken over' end"}`},
	{"GET /objects/{id}?versions=true", ""},
	{"GET /objects/{id}?version={n}", ""},
	{"GET /objects/{id}?metadata=true", ""},
	{"GET /objects/{id}?state=true", ""},
	{"GET /objects/{id}?files=true", ""},
	{"GET /objects/{id}?file={name}", ""},
	{"GET /objects/{id}?status=true", ""},
	{"GET /objects/{id}?logs=true", ""},
	{"GET /objects/{id}?test=true", ""},
	{"POST /objects/{id} action=rollback", `{"action":"rollback","version_id":1}`},
	{"GET /cluster/info", ""},
	{"GET /cluster/stations", ""},
	{"POST /cluster/migrate", `{"object_id":"{id}","to_station":"station2"}`},
}

const openScript = `
object.access = "public"
local function answer(request) return { open = "answers", got = request } end
GET, POST, PUT, PATCH, DELETE = answer, answer, answer, answer, answer
`

const closedScript = `
function GET() state.set("key", "private") files.put("note", "private") log.info("private") return "private" end
`

// TestPublicListener requests every operation as a visitor: public objects respond, and nothing else does.
func TestPublicListener(t *testing.T) {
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
		target = strings.NewReplacer("{n}", "1", "{name}", "note").Replace(target)
		for _, id := range []string{"open", "closed", "nobody"} {
			address := address + strings.Replace(target, "{id}", id, 1)
			r := stationtest.Send(t, c, method, address, strings.Replace(op.body, "{id}", id, 1), nil)
			switch public := strings.HasPrefix(target, "/objects/{id}") && id == "open"; {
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
	page, err := os.ReadFile(filepath.Join(stationtest.Root, "HTTP.md"))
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
	for _, path := range []string{"/api/objects", "/api/objects/open/versions", "/api/objects/closed/source", "/api/objects/closed/versions",
		"/api/objects/closed/state", "/api/objects/closed/files", "/api/objects/closed/files/note", "/api/objects/closed/logs"} {
		a := stationtest.Get(s.T.Context(), stationtest.NewClient(s.T), s.URL+path)
		all += fmt.Sprintf("%s: %d %s\n", path, a.Status, a.Body)
	}
	return all
}
