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

// operationRequest is an operation, written as in HTTP.md, and the body to send with it.
type operationRequest struct{ name, body string }

// operationBodies holds the bodies that a visitor sends. The other operations are requested without a body.
var operationBodies = map[string]string{
	"PUT /api/objects/{id}/source":       `{"code":"function GET() return 'taken over' end"}`,
	"PUT /api/objects/{id}/state":        `"taken over"`,
	"PUT /api/objects/{id}/files":        "taken over",
	"PUT /api/objects/{id}/files/{name}": "taken over",
	"POST /api/objects/{id}/jobs":        `{"action":"resume"}`,
	"POST /api/objects/{id}/calls":       `{"replay":"x"}`,
	"POST /api/objects/{id}/test":        `{"code": "x"}`,
	"POST /api/objects/{id}/rollback":    `{"version_id":1}`,
	"POST /api/try":                      `{"object_id":"{id}"}`,
	"POST /api/cluster/move":             `{"object_id":"{id}","to_station":"station2"}`,
	"POST /api/cluster/init":             "{}",
	"POST /api/cluster/remove":           `{"station_id":"station1"}`,
	"POST /api/cluster/drain":            "{}",
}

// aliasRequests lists the aliases for the prototype's clients.
var aliasRequests = []operationRequest{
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
	for _, op := range slices.Concat(documentedOperations(t), aliasRequests) {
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

// documentedOperations returns the operations in the table "Paths" of HTTP.md that visitors must not reach.
// A test in framework/api checks that this table matches the router.
func documentedOperations(t *testing.T) []operationRequest {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(stationtest.Root, "HTTP.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), "## Paths\n| path | methods | does |\n|---|---|---|\n")
	rows, _, _ := strings.Cut(rest, "\n\n")
	var found []operationRequest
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
			name := method + " " + path
			found = append(found, operationRequest{name, operationBodies[name]})
		}
	}
	if len(found) < 25 {
		t.Errorf("HTTP.md has only %d operations", len(found))
	}
	for name := range operationBodies {
		if !slices.ContainsFunc(found, func(op operationRequest) bool { return op.name == name }) {
			t.Errorf("operationBodies has %q, but HTTP.md does not list it", name)
		}
	}
	return found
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
