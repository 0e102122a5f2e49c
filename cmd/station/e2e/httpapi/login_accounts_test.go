//go:build slow || external || browser || soak

package httpapi_test

import (
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// PocketBase 0.39.11 wrote this hash to its data.db for "pocketbase superuser create ada@example.com 'correct hörse battery'".
const (
	pocketBaseHash     = "$2a$10$G2c8oMmqnHB7oOHhBcOYTenhyFNhvL7OfV7TWJRSPX.zl2OSZIRSu"
	pocketBasePassword = "correct hörse battery"
)

func TestLoginImportsFromPocketBase(t *testing.T) {
	t.Parallel()
	checkImportedHash(t, pocketBaseHash, pocketBasePassword)
}

// checkImportedHash checks that a hash accepts only its password, and that the first login replaces it.
func checkImportedHash(t *testing.T, hash, password string) {
	t.Helper()
	s, site := launchAccounts(t)
	d := newDevice(t, site).post("/import", "name", "ada", "hash", hash, "role", "cook").want(http.StatusOK)
	d.logIn("ada", "wrong horse").want(http.StatusUnauthorized)
	if record := d.record("ada"); !strings.Contains(record, hash) {
		t.Errorf("the imported hash is gone before the first login: %s", record)
	}
	d.logIn("ada", password).wantUser("ada cook")
	if record := d.record("ada"); strings.Contains(record, hash) || !strings.Contains(record, "$argon2id$") {
		t.Errorf("the first login did not replace the hash: %s", record)
	}
	newDevice(t, site).logIn("ada", password).wantUser("ada cook")
	s.Shutdown()
}

// TestLoginSecretsAreNotRecorded uses a second factor and an API key in calls that succeed and in calls that fail.
func TestLoginSecretsAreNotRecorded(t *testing.T) {
	t.Parallel()
	s, site := launchAccounts(t)
	d := newDevice(t, site).post("/add", "name", "ada", "password", memberPassword).post("/enter", "name", "ada")
	d.crashes = true
	nonce := d.send("GET", "/login/factor").cookies["factor_setup"]
	f := d.enroll()
	pending, code := d.post("/logout").logIn("ada", memberPassword).cookies["pending_login"], f.code(t, 1)
	d.post("/login/code", "otp", f.used).want(http.StatusUnauthorized)
	d.post("/login/code", "otp", code).wantUser("ada")
	d.post("/logout").logIn("ada", memberPassword).post("/login/code", "otp", f.recovery[0]).wantUser("ada")
	d.bearer = d.createKey()
	clear(d.cookies)
	d.wantUser("ada")
	d.send("GET", "/login/accounts").want(http.StatusForbidden) // the only request for this path, so it marks the end of each log
	testenv.Until(t, "the access log is complete", func() bool { return strings.Count(s.Logs.String(), "path=/login/accounts") >= 2 })

	key, _, _ := strings.Cut(strings.TrimPrefix(d.bearer, "key_"), ".")
	patterns := []string{key, nonce, pending, `[^\w.]` + f.used + `\b`, `[^\w.]` + code + `\b`} // not the digits of an ID or a time
	for _, recovery := range f.recovery {
		patterns = append(patterns, strings.ReplaceAll(recovery, "-", "-?"))
	}
	unstored := "(?i)" + strings.Join(patterns, "|")
	all := unstored + "|" + strings.Join(strings.Split(f.seed, ""), " ?")
	read := func(part string) string { return string(s.Fetch("GET", "/api/objects/club/"+part, nil, http.StatusOK)) }
	for _, place := range []struct{ name, text, expected, secrets string }{
		{"the station's log", s.Logs.String(), "path=/login/code", all},
		{"the object's log", read("logs?limit=1000"), "otp", all},
		{"the list of calls", read("calls"), "otp", all},
		{"the state", read("state"), "recovery", unstored},
	} {
		if !strings.Contains(place.text, place.expected) {
			t.Errorf("%s lacks %q: %s", place.name, place.expected, place.text)
		}
		if found := regexp.MustCompile(place.secrets).FindAllString(place.text, 5); found != nil {
			t.Errorf("%s reveals %q: %s", place.name, found, place.text)
		}
	}
	s.Shutdown()
}

// TestLoginCodeWorksOnce submits one code on several devices at once.
func TestLoginCodeWorksOnce(t *testing.T) {
	t.Parallel()
	s, site := launchAccounts(t)
	for _, c := range []struct {
		name       string
		isRecovery bool
		isForm     bool // otherwise login.check, which runs on a snapshot while it hashes the password
	}{{"totp-form", false, true}, {"totp-check", false, false}, {"recovery-form", true, true}, {"recovery-check", true, false}} {
		f := newDevice(t, site).post("/add", "name", c.name, "password", memberPassword).post("/enter", "name", c.name).enroll()
		devices := make([]*device, 4) // below the limit on wrong codes
		for i := range devices {
			devices[i] = newDevice(t, site)
			if c.isForm { // as a known browser, which saves the slow hash
				devices[i].post("/enter", "name", c.name, "password", memberPassword).post("/logout")
				devices[i].logIn(c.name, memberPassword).want(http.StatusSeeOther)
			}
		}
		code := f.code(t, 1)
		if c.isRecovery {
			code = f.recovery[0]
		}
		var all sync.WaitGroup
		for _, d := range devices {
			all.Go(func() {
				if c.isForm {
					d.post("/login/code", "otp", code)
				} else {
					d.check(c.name, code)
				}
			})
		}
		all.Wait()
		accepted, sessions := 0, 0
		for _, d := range devices {
			accepted += stationtest.BoolToInt(d.last.Status != http.StatusUnauthorized)
			sessions += stationtest.BoolToInt(d.user() == c.name)
		}
		if accepted != 1 || sessions != 1 {
			t.Errorf("%s: the code was accepted %d times, and started %d sessions", c.name, accepted, sessions)
		}
	}
	s.Shutdown()
}

const gitHubTenant = `
object.instances, object.host, object.access = { max = 10, create = "setup" }, "*.teams.example", "public"
local login = require "station.login"
login.provider("github", {
  client_id = "teams", secret = "CLIENT_SECRET", relay = "https://teams.example", account = function(claims) return claims.email end,
  authorize_url = "SERVER/authorize", token_url = "SERVER/token", user_url = "SERVER/user", emails_url = "SERVER/emails",
})
function setup() state.set("plan", "free") end
function GET(_, call) return login.user(call) or "" end`

func TestLoginWithGitHubAtATenant(t *testing.T) {
	t.Parallel()
	s := launchWithServer(t, map[string]string{"team.lua": gitHubTenant, "teams.lua": tenantScripts["teams.lua"]}, fakeGitHub)
	s.Fetch("POST", "/objects/teams", nil, http.StatusNoContent)
	at := func(tenant string) *device {
		return newDevice(t, stationtest.ExampleSite(tenant+".teams", s.PublicURL))
	}

	ada := at("acme").viaGitHub("GET", "4000000001:ada@example.com")
	ada.wantUser("ada@example.com")
	at("acme").viaGitHub("GET", "4000000001:renamed@example.com").wantUser("ada@example.com")
	at("acme").viaGitHub("GET", "4000000002:ada@example.com").want(http.StatusForbidden).wantUser("")
	at("acme").viaGitHub("GET", "4000000003:").want(http.StatusForbidden).wantUser("")

	f := ada.enroll()
	pending := at("acme").viaGitHub("GET", "4000000001:")
	pending.wantUser("")
	pending.post("/login/code", "otp", f.code(t, 1)).wantUser("ada@example.com")

	// The same identity has a separate account at another tenant.
	other := at("other").viaGitHub("GET", "4000000001:ada@example.com")
	other.wantUser("ada@example.com")
	other.cookies = ada.cookies
	other.wantUser("")
	s.Shutdown()
}

// TestLoginKeepsOldCredentials checks an account in the format of release 0.2.0.
func TestLoginKeepsOldCredentials(t *testing.T) {
	t.Parallel()
	s, site := launchAccounts(t)
	newDevice(t, site).post("/old", "password", memberPassword).want(http.StatusNoContent)
	newDevice(t, site).logIn("ada", memberPassword).wantUser("Ada admin")
	newDevice(t, site).viaGitHub("GET", "7:").wantUser("Ada admin")

	known, provider, api := newDevice(t, site), newDevice(t, site), newDevice(t, site)
	known.cookies["login"], provider.cookies["login"], api.bearer = "old-cookie%20Ada", "old-provider%20Ada", "login_old-token.QWRh"
	for _, d := range []*device{known, provider, api} {
		d.wantUser("Ada admin")
		d.send("GET", "/login/accounts").want(http.StatusOK)
		d.send("GET", "/login/factor").want(http.StatusUnauthorized) // the time of the login is unknown, so it is not recent
	}
	f := known.logIn("ada", memberPassword).enroll()
	api.wantUser("")
	invited := newDevice(t, site).post("/login/Ada/old-link", "password", "another horse")
	invited.post("/login/code", "otp", f.code(t, 1)).wantUser("Ada admin")
	s.Shutdown()
}
