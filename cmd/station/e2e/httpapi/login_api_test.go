//go:build slow || external || browser || soak

package httpapi_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// launchWithServer starts a station whose scripts can reach a test server. In the scripts, SERVER stands for that server's URL.
func launchWithServer(
	t *testing.T, scripts map[string]string, serve func(*stationtest.Station, http.ResponseWriter, *http.Request), env ...string,
) *stationtest.Station {
	t.Helper()
	var station atomic.Pointer[stationtest.Station]
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serve(station.Load(), w, r) }))
	t.Cleanup(server.Close)
	folder := t.TempDir()
	for name, text := range scripts {
		if err := stationtest.WriteNew(filepath.Join(folder, name), strings.ReplaceAll(text, "SERVER", server.URL)); err != nil {
			t.Fatal(err)
		}
	}
	cmd := stationtest.ServeCommand(t, folder, t.TempDir())
	config := filepath.Join(t.TempDir(), "station.hcl")
	const settings = `
		transport "http" {
			listen     = "127.0.0.1:0"
			serves     = "objects"
			rate       = 0
			access_log = true
		}`
	if err := stationtest.WriteNew(config, settings); err != nil {
		t.Fatal(err)
	}
	cmd.Args = append(cmd.Args, "--config", config, "--secrets", "CLIENT_SECRET", "--secrets", "LOGIN_RELAY_SECRET")
	cmd.Env = append(cmd.Environ(), "STATION_OUTGOING=127.0.0.0/8", "CLIENT_SECRET=a-client-secret-for-tests")
	cmd.Env = append(cmd.Env, "LOGIN_RELAY_SECRET=a-relay-secret-of-at-least-32-bytes")
	cmd.Env = append(cmd.Env, env...)
	station.Store(stationtest.Launch(t, cmd))
	return station.Load()
}

const guessScript = `
local login = require "station.login"
function PUT() state.incr("writes") end
function POST(request, call)
  local _, problem, status = login.check(call, "ada", request.password or ("x"):rep(2000)) -- a long password needs no slow hash
  if request.rerun then
    http.fetch{ url = "SERVER" } -- the server changes the state, so the call must run again
    state.incr("writes")
    return problem, status
  end
  fail(status, "login_failed", problem)
end`

// TestLoginCountsEachGuessOnce checks that exactly ten guesses get a result, however they are run.
func TestLoginCountsEachGuessOnce(t *testing.T) {
	t.Parallel()
	c := stationtest.LoopbackClient()
	scripts := map[string]string{"parallel.lua": guessScript, "rerun.lua": guessScript, "dry.lua": guessScript}
	s := launchWithServer(t, scripts, func(s *stationtest.Station, _ http.ResponseWriter, _ *http.Request) {
		stationtest.Send(t, c, "PUT", s.URL+"/objects/rerun", "", nil)
	})

	var results atomic.Int64
	var all sync.WaitGroup
	for range 14 {
		all.Go(func() {
			if stationtest.Send(t, c, "POST", s.URL+"/objects/parallel", "password=wrong", nil).Status == http.StatusUnauthorized {
				results.Add(1)
			}
		})
	}
	all.Wait()
	if results.Load() != 10 {
		t.Errorf("%d parallel guesses got a result", results.Load())
	}

	for i := 1; i <= 11; i++ {
		r := stationtest.Send(t, c, "POST", s.URL+"/objects/rerun", "rerun=yes", nil)
		if (r.Status == http.StatusUnauthorized) != (i <= 10) {
			t.Errorf("guess %d in a call that runs twice: %s", i, r)
		}
		if out := stationtest.Shell(t, t.TempDir(), s.URL, "station try dry POST || true"); !strings.Contains(out, "Incorrect name") {
			t.Errorf("guess %d in a dry run: %s", i, out)
		}
	}
	s.Shutdown()
}

var tenantScripts = map[string]string{
	"team.lua": `
		object.instances, object.host, object.access = { max = 10, create = "setup" }, "*.teams.example", "public"
		local login = require "station.login"
		login.provider("sso", { issuer = "SERVER", client_id = "teams", secret = "CLIENT_SECRET", relay = "https://teams.example" })
		function setup() state.set("writes", 0) end
		function PUT() state.incr("writes") end`,
	"teams.lua": `
		object.host, object.access = "teams.example", "public"
		require "station.login.relay"("team", "*.teams.example")
		function POST() objects.create("team:acme") objects.create("team:other") end`,
}

// TestLoginRelay checks that a provider's callback works only at the tenant that started the login.
func TestLoginRelay(t *testing.T) {
	t.Parallel()
	c := stationtest.LoopbackClient()
	code := "the-code"
	var exchanges atomic.Int64
	s := launchWithServer(t, tenantScripts, func(s *stationtest.Station, w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path != "/token" {
			const endpoints = `{"issuer":"%s","authorization_endpoint":"%[1]s/auth","token_endpoint":"%[1]s/token","jwks_uri":"%[1]s/keys"}`
			fmt.Fprintf(w, endpoints, "http://"+r.Host)
			return
		}
		wrote := stationtest.Send(t, c, "PUT", s.URL+"/objects/team:acme", "", nil).Status == http.StatusNoContent
		if got := r.PostFormValue("code"); got != code {
			t.Errorf("the provider received the forged code %q", got)
		}
		if wrote {
			exchanges.Add(1) // counts only if the exchange does not hold the write lock
		}
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"error":"invalid_grant"}`)
	})
	stationtest.Send(t, c, "POST", s.URL+"/objects/teams", "", nil)
	start := stationtest.Send(t, c, "GET", stationtest.SiteURL("acme.team", s.URL)+"/login/with/sso", "", nil)
	login, err := url.Parse(start.Header.Get("Location"))
	if err != nil || login.Query().Get("redirect_uri") != "https://teams.example/login/with/sso/done" {
		t.Fatalf("the login started with %s, %v", start, err)
	}
	cookie, _, _ := strings.Cut(start.Header.Get("Set-Cookie"), ";")
	digest, _, _ := strings.Cut(login.Query().Get("state"), ".")
	callback := func(code, tenant string) string {
		return "/login/with/sso/done?code=" + url.QueryEscape(code) + "&state=" + digest + "." + url.QueryEscape(tenant)
	}

	relay := stationtest.SiteURL("teams", s.PublicURL)
	for _, tenant := range []string{"missing", "evil.example/", "acme@evil.example", ""} {
		r := stationtest.Send(t, c, "GET", relay+callback(code, tenant), "", nil)
		if r.Header.Get("Location") != "" || r.Status != http.StatusNotFound {
			t.Errorf("the relay to %q: got %s to %q", tenant, r, r.Header.Get("Location"))
		}
	}
	port := s.PublicURL[strings.LastIndex(s.PublicURL, ":"):]
	relayed := func(relay, tenant, site string) (sealed string) {
		location := stationtest.Send(t, c, "GET", relay+callback(code, tenant), "", nil).Header.Get("Location")
		to, err := url.Parse(location)
		if err != nil {
			t.Fatal(err)
		}
		sealed = to.Query().Get("code")
		if location != site+port+callback(sealed, tenant) || strings.Contains(location, "the-code") {
			t.Errorf("the relay to %q: got %q, want %s with an encrypted code", tenant, location, site)
		}
		return sealed
	}
	own := relayed("http://teams.example"+port, "acme", "https://acme.teams.example")
	stolen := relayed(relay, "other", "http://other.team.localhost")

	for _, attempt := range []struct {
		site, state, code string
		exchanges         int64
	}{
		{"other", "acme", stolen, 0}, {"other", "other", stolen, 0}, {"acme", "other", own, 0},
		{"acme", "acme", stolen, 0}, {"acme", "acme", own[:len(own)-4], 0}, {"acme", "acme", code, 0}, {"acme", "acme", own, 1},
	} {
		address := stationtest.SiteURL(attempt.site+".team", s.URL) + callback(attempt.code, attempt.state)
		r := stationtest.Send(t, c, "GET", address, "", map[string]string{"Cookie": cookie})
		if r.Status != http.StatusUnauthorized || exchanges.Load() != attempt.exchanges {
			t.Errorf("%+v: got %s after %d exchanges", attempt, r, exchanges.Load())
		}
	}

	denied := "/login/with/sso/done?error=access_denied&state=" + digest + ".acme"
	r := stationtest.Send(t, c, "GET", relay+denied, "", nil)
	stationtest.Send(t, c, "GET", r.Header.Get("Location"), "", map[string]string{"Cookie": cookie})
	logs := stationtest.Shell(t, t.TempDir(), s.URL, "station logs team:acme")
	if !strings.Contains(logs, "the provider sent no code: access_denied") {
		t.Errorf("the tenant's log should show the provider's error: %s", logs)
	}

	for _, object := range []string{"teams", "team"} {
		calls := stationtest.Send(t, c, "GET", s.URL+"/api/objects/"+object+"/calls", "", nil).Body
		if !strings.Contains(calls, digest) || strings.Contains(calls, "the-code") {
			t.Errorf("the recorded calls of %s should show the state but not the code: %s", object, calls)
		}
	}
	s.Shutdown()
}
