//go:build slow || external || browser || soak

package httpapi_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// operationRequest is an operation, written as "METHOD PATH", and the body to send with it.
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

// aliasRequests lists the HTTP aliases.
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
local function respond(request) return { open = "responds", got = request } end
GET, POST, PUT, PATCH, DELETE = respond, respond, respond, respond, respond
`

const closedScript = `
function GET() state.set("key", "private") files.put("note", "private") log.info("private") return "private" end
`

// TestPublicListener requests every operation as a visitor: only calls to public objects may succeed.
func TestPublicListener(t *testing.T) {
	t.Parallel()
	checkVisitors(t, func(s *stationtest.Station) { visit(t, s, stationtest.NewClient(t), s.PublicURL) })
}

// checkVisitors starts a station with a public and a private object, and checks that the requests made by send change nothing.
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
		t.Fatalf("calling as the operator: %d %s", a.Status, a.Body)
	}
	before := visited(s)
	send(s)
	if after := visited(s); after != before {
		t.Errorf("visitors changed data; got\n%s\nwant\n%s", after, before)
	}
	s.Shutdown()
}

// visit requests every operation on a public object, a private one and a missing one.
func visit(t *testing.T, s *stationtest.Station, c *http.Client, address string) {
	for _, op := range slices.Concat(documentedOperations(t, s), aliasRequests) {
		method, target, _ := strings.Cut(op.name, " ")
		target, _, _ = strings.Cut(target, " ")
		target = strings.NewReplacer("{n}", "1", "{name}", "note", "{token}", "t", "{selector}", "closed").Replace(target)
		for _, id := range []string{"open", "closed", "missing"} {
			address := address + strings.Replace(target, "{id}", id, 1)
			r := stationtest.Send(t, c, method, address, strings.Replace(op.body, "{id}", id, 1), nil)
			switch public := strings.HasPrefix(target, "/objects/{id}") && id == "open"; {
			case public && (r.Status != http.StatusOK || !strings.Contains(r.Body, `"open":"responds"`)):
				t.Errorf("%s did not call the public object: %s", op.name, r)
			case !public && (r.Status != http.StatusNotFound || !strings.Contains(r.Body, `"status":"error"`)):
				t.Errorf("%s on object %s as a visitor: got %s, want 404", op.name, id, r)
			}
			if method != http.MethodGet || id == "open" {
				continue
			}
			for _, method := range []string{"HEAD", "OPTIONS"} {
				if r := stationtest.Send(t, c, method, address, "", nil); r.Status != http.StatusNotFound {
					t.Errorf("%s instead of %s on object %s as a visitor: got %s, want 404", method, op.name, id, r)
				}
			}
		}
	}
	for _, path := range []string{"/health", "/health/ready"} {
		if r := stationtest.Send(t, c, "GET", address+path, "", nil); r.Status != http.StatusOK {
			t.Errorf("%s as a visitor: got %s, want 200", path, r)
		}
	}
}

// documentedOperations returns the operations in the station's OpenAPI document that visitors must not reach.
func documentedOperations(t *testing.T, s *stationtest.Station) []operationRequest {
	t.Helper()
	var document struct{ Paths map[string]map[string]any }
	r := stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/api/openapi.json")
	if err := json.Unmarshal([]byte(r.Body), &document); err != nil {
		t.Fatalf("decoding the OpenAPI document: %v", err)
	}
	var found []operationRequest
	for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
		if strings.HasPrefix(path, "/objects/") || path == "/health" || path == "/health/ready" || path == "/health/status" {
			continue // visitors may use these
		}
		for _, method := range slices.Sorted(maps.Keys(document.Paths[path])) {
			name := strings.ToUpper(method) + " " + path
			found = append(found, operationRequest{name, operationBodies[name]})
		}
	}
	if len(found) < 25 {
		t.Errorf("the OpenAPI document has %d operations, want at least 25", len(found))
	}
	for name := range operationBodies {
		if !slices.ContainsFunc(found, func(op operationRequest) bool { return op.name == name }) {
			t.Errorf("operationBodies has %q, but the OpenAPI document does not list it", name)
		}
	}
	return found
}

// visited returns the operator's view of the objects.
func visited(s *stationtest.Station) string {
	s.T.Helper()
	all := ""
	for _, path := range []string{
		"/api/objects", "/api/objects/open/versions", "/api/objects/closed/source", "/api/objects/closed/versions",
		"/api/objects/closed/state", "/api/objects/closed/files", "/api/objects/closed/files/note", "/api/objects/closed/logs",
	} {
		a := stationtest.Get(s.T.Context(), stationtest.NewClient(s.T), s.URL+path)
		all += fmt.Sprintf("%s: %d %s\n", path, a.Status, a.Body)
	}
	return all
}
