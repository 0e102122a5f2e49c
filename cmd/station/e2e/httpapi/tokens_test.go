//go:build slow || external || browser || soak

package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const (
	ownName  = "station.example.com"
	siteName = "shop.example.com"
)

const shopScript = `object = { host = "` + siteName + `", access = { ["GET /public"] = "public" } }
route("GET /public", function() return "public" end)
function GET() return "private" end`

// TestTokens requests every operation in the OpenAPI document with every kind of token, on every kind of listener.
func TestTokens(t *testing.T) {
	t.Parallel()
	m := newTokenMatrix(t)
	public := dialing(t, "tcp", strings.TrimPrefix(m.PublicURL, "http://"))
	m.check(m.socket, "localhost", m.atSocket)
	m.check(m.socket, ownName, m.atOwnName)
	m.check(public, ownName, m.atOwnName)
	m.check(public, siteName, m.atSite)
	m.check(public, "localhost", m.atPublicAddress)
	m.Shutdown()
}

// tokenMatrix is a test fixture: a station with the "shop" object and one token of each kind.
type tokenMatrix struct {
	*stationtest.Station
	socket     *http.Client
	operations []securedOperation
	tokens     []testToken
}

type securedOperation struct {
	method, path string
	needs        string // a right, "token" for any valid token, or "" if the operation is open to everyone
	granted      int    // the status that the local operator gets
}

func (op securedOperation) isCall() bool { return op.needs == "call" }

// target returns a URL path for the operation that can be requested without side effects. The path includes an unknown query parameter, so
// the station checks the caller's rights and then rejects the request instead of performing the operation.
func (op securedOperation) target() string {
	values := strings.NewReplacer("{id}", "shop", "{selector}", "shop", "{n}", "1", "{name}", "f", "{token}", "t")
	return values.Replace(op.path) + "?unknown=1"
}

type testToken struct {
	name   string
	secret string   // empty for a request without a token
	rights []string // nil for an invalid token
	only   string
}

func (k testToken) invalid() bool { return k.secret != "" && k.rights == nil }

// filtered lists the operations that have no object in their path but still accept a token that is restricted to certain objects.
var filtered = []string{
	"/api/objects", "/api/jobs", "/api/logs", "/api/stats", "/api/changes", "/api/openapi.json", "/api/try", "/health/summary",
	"/api/modules", "/console/open",
}

// permits reports whether a valid token may use an operation.
func (k testToken) permits(op securedOperation) bool {
	switch {
	case op.needs == "" || op.needs == "token":
		return true
	case !slices.Contains(k.rights, op.needs):
		return false
	case strings.Contains(op.path, "/objects/{id}/instances"):
		return k.only == "" || k.only == "shop*"
	case strings.Contains(op.path, "/objects/{id}"), strings.Contains(op.path, "{selector}"):
		return k.only != "other*"
	}
	return k.only == "" || slices.Contains(filtered, op.path)
}

func (m *tokenMatrix) atSocket(op securedOperation, k testToken) int {
	if k.secret == "" || k.permits(op) {
		return op.granted
	}
	return http.StatusForbidden
}

func (m *tokenMatrix) atOwnName(op securedOperation, k testToken) int {
	if k.secret == "" && op.needs != "" {
		return http.StatusUnauthorized
	}
	return m.atSocket(op, k)
}

// atSite returns the expected status on a site's host name, where every request is a call to the object. The page at "/" is private.
func (m *tokenMatrix) atSite(op securedOperation, k testToken) int {
	switch {
	case k.secret != "" && !k.permits(securedOperation{path: "/objects/{id}", needs: "call"}):
		return http.StatusForbidden
	case k.secret != "" && op.path == "/":
		return http.StatusOK
	}
	return http.StatusNotFound
}

func (m *tokenMatrix) atPublicAddress(op securedOperation, k testToken) int {
	switch {
	case op.path == "/health", op.path == "/health/ready", op.path == "/health/status":
		return http.StatusOK
	case op.isCall() && k.secret != "":
		return m.atSocket(op, k)
	}
	return http.StatusNotFound
}

// check sends all requests to a host. Requests with an invalid token must get a 401. For all others, expect returns the expected status.
func (m *tokenMatrix) check(c *http.Client, host string, expect func(securedOperation, testToken) int) {
	for _, op := range m.operations {
		for _, k := range m.tokens {
			want, header := http.StatusUnauthorized, map[string]string{}
			if !k.invalid() {
				want = expect(op, k)
			}
			if k.secret != "" {
				header["Authorization"] = "Bearer " + k.secret
			}
			got := stationtest.Send(m.T, c, op.method, "http://"+host+op.target(), "", header)
			if want == http.StatusOK && strings.Contains(got.Body, `"code":"unhealthy"`) { // the machine's disk may be nearly full
				continue
			}
			if got.Status != want {
				m.T.Errorf("%s %s at %s with the token %q: got %.200s, want %d", op.method, op.path, host, k.name, got, want)
			}
		}
	}
	m.T.Logf("%s: %d operations × %d tokens", host, len(m.operations), len(m.tokens))
}

func newTokenMatrix(t *testing.T) *tokenMatrix {
	work := t.TempDir()
	short, err := os.MkdirTemp("", "socket-") // a socket's path must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(short) }) // a leftover temporary folder is harmless
	if err := os.Mkdir(filepath.Join(work, "scripts"), 0o700); err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(short, "s")
	for name, text := range map[string]string{
		"scripts/shop.lua": shopScript,
		"station.hcl": fmt.Sprintf(`domain = %q
transport "http" { listen = "127.0.0.1:0" }
transport "http" { listen = "unix:%s" }
transport "http" {
  listen = "127.0.0.1:0"
  serves = "objects"
  rate   = 0
}
`, ownName, socket),
	} {
		if err := stationtest.WriteNew(filepath.Join(work, name), text); err != nil {
			t.Fatal(err)
		}
	}
	cmd := stationtest.ServeCommand(t, filepath.Join(work, "scripts"), filepath.Join(work, "data"))
	cmd.Dir, cmd.Args = work, []string{cmd.Path, "serve"}
	m := &tokenMatrix{Station: stationtest.Launch(t, cmd), socket: dialing(t, "unix", socket)}
	m.createTokens()
	m.readOperations()
	return m
}

func (m *tokenMatrix) createTokens() {
	create := func(name, can, only string, seconds int) string {
		body := fmt.Sprintf(`{"name": %q, "can": [%q], "only": %q, "expires_in_seconds": %d}`, name, can, only, seconds)
		var created struct{ Secret string }
		if err := json.Unmarshal(m.Fetch("POST", "/api/tokens", strings.NewReader(body), http.StatusCreated), &created); err != nil {
			m.T.Fatal(err)
		}
		return created.Secret
	}
	deploy := []string{"call", "read", "write", "deploy"}
	m.tokens = []testToken{
		{name: "none"},
		{name: "wrong", secret: "station_aaaaaaaaaaaaaaaaaaaaaaaaaa"},
		{name: "expired", secret: create("expired", "admin", "", 1)},
		{name: "revoked", secret: create("revoked", "admin", "", 0)},
		{name: "call", secret: create("call", "call", "", 0), rights: []string{"call"}},
		{name: "read", secret: create("read", "read", "", 0), rights: []string{"read"}},
		{name: "write", secret: create("write", "write", "", 0), rights: []string{"read", "write"}},
		{name: "deploy", secret: create("deploy", "deploy", "", 0), rights: deploy},
		{name: "admin", secret: create("admin", "admin", "", 0), rights: append(deploy, "admin")},
		{name: "shop", secret: create("shop", "deploy", "shop*", 0), rights: deploy, only: "shop*"},
		{name: "other", secret: create("other", "deploy", "other*", 0), rights: deploy, only: "other*"},
	}
	m.Fetch("DELETE", "/api/tokens/revoked", nil, http.StatusOK)
	testenv.Until(m.T, "the token expires", func() bool {
		return strings.Contains(string(m.Fetch("GET", "/api/tokens", nil, http.StatusOK)), `"expired":true`)
	})
}

func (m *tokenMatrix) readOperations() {
	var document struct {
		Paths map[string]map[string]json.RawMessage
	}
	m.GetJSON("/api/openapi.json", &document)
	for path, item := range document.Paths {
		for method, description := range item {
			var described struct{ Security *[]struct{ Token []string } }
			if err := json.Unmarshal(description, &described); err != nil {
				m.T.Fatal(err)
			}
			op := securedOperation{method: strings.ToUpper(method), path: path}
			switch {
			case path == "/objects/{id}":
				op.needs = "call"
			case described.Security == nil:
				op.needs = "token"
			case len(*described.Security) > 0:
				op.needs = (*described.Security)[0].Token[0]
			}
			got := stationtest.Send(m.T, m.socket, op.method, "http://localhost"+op.target(), "", nil)
			if got.Status == http.StatusUnauthorized || got.Status == http.StatusForbidden || got.Status == http.StatusNotFound {
				m.T.Fatalf("%s %s: the operator's response %s cannot be told from a refusal", op.method, path, got)
			}
			op.granted = got.Status
			m.operations = append(m.operations, op)
		}
	}
	if len(m.operations) < 60 {
		m.T.Fatalf("found only %d operations", len(m.operations))
	}
}

// dialing returns a client that sends every request to one address.
func dialing(t *testing.T, network, address string) *http.Client {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}
