//go:build slow

package https_test

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// run runs shell commands against a station, and checks that their output contains each of the texts.
func run(s *stationtest.Station, commands string, texts ...string) {
	s.T.Helper()
	out := stationtest.Shell(s.T, s.Cmd.Dir, s.URL, commands)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			s.T.Errorf("%s: the output lacks %q:\n%s", commands, text, out)
		}
	}
}

func claim(s *stationtest.Station, team, domain string, headers ...string) {
	s.T.Helper()
	s.Exchange(http.MethodPost, "/objects/team:"+team+"?domain="+domain, http.NoBody, http.StatusNoContent, headers...)
}

// TestDomainCertificate checks that only a claim together with a record gets a page and a certificate, beside a wildcard file.
func TestDomainCertificate(t *testing.T) {
	t.Parallel()
	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	fileRoots := testenv.WriteCertificate(t, cert, key, "*.teams.example.com")
	s := startAuto(t, "", fmt.Sprintf("certificate_file = %q\nkey_file = %q", cert, key))
	s.names.records.Store("boards.acme.com", "ada.teams.example.com")
	s.names.records.Store("unclaimed.com", "bob.teams.example.com")
	source := strings.NewReader(fmt.Sprintf(`{"code": %q}`, teamScript))
	s.Exchange(http.MethodPut, "/api/objects/team/source", source, 0, "Content-Type", "application/json")
	run(s.Station, "station create team:ada && station create team:bob")
	claim(s.Station, "ada", "Boards.Acme.com")
	claim(s.Station, "bob", "unproven.com")

	s.mustVisit("boards.acme.com", "/")
	s.Fetch(http.MethodGet, "/api/host?domain=boards.acme.com", nil, http.StatusOK)
	s.Fetch(http.MethodGet, "/api/host?domain=nobody.teams.example.com", nil, http.StatusNotFound)
	wildcard := stationtest.TLSClient(t, s.tlsAddr(), fileRoots)
	wildcard.Transport.(*http.Transport).TLSClientConfig.ServerName = "bob.teams.example.com"
	for _, host := range []string{"unclaimed.com", "unproven.com"} {
		if _, err := s.visit(host, "/"); err == nil || !strings.Contains(err.Error(), "tls:") {
			t.Errorf("%s: got %v, want a failed handshake", host, err)
		}
		if res := stationtest.Send(t, wildcard, http.MethodGet, "https://"+host+"/", "", nil); res.Status != http.StatusForbidden {
			t.Errorf("%s: got %v, want 403", host, res)
		}
		s.Fetch(http.MethodGet, "/api/host?domain="+host, nil, http.StatusNotFound)
	}
	if orders := s.pebble.ordered(); len(orders) != 1 {
		t.Errorf("got the orders %v, want only boards.acme.com", orders)
	}
	run(s.Station, "station status team:ada", "https://boards.acme.com", "verified")
	run(s.Station, "station status team:bob", "https://bob.teams.example.com", "_station.unproven.com TXT", "record is missing")

	s.Shutdown()
	s.names.records.Delete("boards.acme.com")
	s.launch(t)
	testenv.Until(t, "the domain stops", func() bool {
		_, err := s.visit("boards.acme.com", "/")
		return err != nil
	})
	s.awaitHealth("boards.acme.com is no longer served", true)
}

// TestDomainFollowsState changes a claim in every way other than a call.
func TestDomainFollowsState(t *testing.T) {
	t.Parallel()
	names, work := startNameServer(t), stationtest.WorkDirWith(t, "team", teamScript)
	names.records.Store("acme.com", "ada.teams.example.com")
	names.records.Store("lb.example.com", "ada.teams.example.com")
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), names.setting+publicListener); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	run(s, "station create team:ada")
	claim(s, "ada", "lb.example.com")
	awaitPage(t, s.PublicURL, "lb.example.com", "no_such_path")
	claim(s, "ada", "acme.com", "X-Request-Id", "claim")
	awaitPage(t, s.PublicURL, "acme.com", "team:ada at https://acme.com")
	run(s, "station try team:ada GET", "team:ada at https://acme.com")

	run(s, "station backup create team:ada --to ada.tar && station undo team:ada --request claim --yes")
	awaitPage(t, s.PublicURL, "acme.com", "unknown_host")
	run(s, "station restore team:ada --from ada.tar --yes && station restore team:ada --from ada.tar --as team:ida --yes")
	awaitPage(t, s.PublicURL, "acme.com", "team:ada at https://acme.com")
	awaitPage(t, s.PublicURL, "ida.teams.example.com", "team:ida at https://ida.teams.example.com")
	run(s, "station rm team:ada --yes")
	awaitPage(t, s.PublicURL, "acme.com", "unknown_host")
	names.records.Store("acme.com", "ida.teams.example.com")
	awaitPage(t, s.PublicURL, "acme.com", "team:ida at https://acme.com")

	claim(s, "ida", "acme.com&ttl=0.001")
	run(s, "station status team:ida", "https://ida.teams.example.com") // before any sweep
	awaitPage(t, s.PublicURL, "acme.com", "unknown_host")
}

func TestDomainOnRaft(t *testing.T) {
	t.Parallel()
	checkDomainInCluster(t, "", nil)
}

// startProvider starts an OpenID Connect provider that accepts any code, and uses it as the nonce.
func startProvider(t *testing.T) *httptest.Server {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	encode := base64.RawURLEncoding.EncodeToString
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		issuer := "http://" + r.Host
		claims := fmt.Appendf(nil, `{"iss":%q,"aud":"app","sub":"ann","exp":4000000000,"nonce":%q}`, issuer, r.FormValue("code"))
		token := encode([]byte(`{"alg":"RS256","kid":"k"}`)) + "." + encode(claims)
		digest := sha256.Sum256([]byte(token))
		signature, _ := rsa.SignPKCS1v15(nil, key, crypto.SHA256, digest[:]) // the login would fail
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"issuer":%q,"authorization_endpoint":%[1]q,"token_endpoint":%[1]q,"jwks_uri":%[1]q,"id_token":"%s.%s",
			"keys":[{"kty":"RSA","kid":"k","e":"AQAB","n":%q}]}`, issuer, token, encode(signature), encode(key.N.Bytes()))
	}))
	t.Cleanup(provider.Close)
	return provider
}

// TestDomainLogin checks password links and single sign-on, and that a code that reaches one tenant's domain is useless at another.
func TestDomainLogin(t *testing.T) {
	t.Parallel()
	names, provider := startNameServer(t), startProvider(t)
	work := stationtest.WorkDirWith(t, "teams", `object.host, object.access = "teams.example.com", "public"
require "station.login.relay" ("team", "*.teams.example.com")`, "team", teamScript+`local login = require "station.login"
login.provider("sso", { issuer = "`+provider.URL+`", client_id = "app", secret = "SSO_SECRET", relay = "https://teams.example.com",
  account = function(claims) return claims.sub end })
route("GET /link", function(_, call) login.add("new") return (login.link(call, "new")) end)`)
	const secrets = "LOGIN_RELAY_SECRET=a-relay-secret-of-at-least-32-bytes\nSSO_SECRET=a-client-secret-for-tests\n"
	if err := stationtest.WriteNew(filepath.Join(work, ".env"), secrets); err != nil {
		t.Fatal(err)
	}
	settings := names.setting + fmt.Sprintf(`
		secrets  = ["SSO_SECRET", "LOGIN_RELAY_SECRET"]
		outgoing = [%q]`, provider.Listener.Addr())
	s := stationtest.LaunchHTTPS(t, work, settings, "teams.example.com", "*.teams.example.com", "ada.com", "eve.com")
	for _, team := range []string{"ada", "eve", "bob"} {
		run(s.Station, "station create team:"+team)
		claim(s.Station, team, team+".com")
	}
	names.records.Store("ada.com", "ada.teams.example.com")
	names.records.Store("eve.com", "eve.teams.example.com")
	get := func(address, cookie string) stationtest.Response {
		return stationtest.Send(t, s.Client, http.MethodGet, address, "", map[string]string{"Cookie": cookie})
	}
	// Any of a tenant's admins, even a removed one, may control its own domain, so links never lead there.
	for host, team := range map[string]string{"ada.com": "ada", "bob.teams.example.com": "bob"} {
		want := "https://" + team + ".teams.example.com/login/"
		if res := get("https://"+host+"/link", ""); !strings.Contains(res.Body, want) {
			t.Errorf("got %v, want a link to %s", res, want)
		}
	}

	for _, c := range []struct {
		begins, relayedTo, arrives string
		status                     int
	}{
		{"ada.com", "ada", "ada.com", http.StatusSeeOther},
		{"ada.teams.example.com", "ada", "ada.teams.example.com", http.StatusSeeOther},
		{"ada.com", "eve", "eve.com", http.StatusUnauthorized},
	} {
		location := func(res stationtest.Response) *url.URL {
			u, err := url.Parse(res.Header.Get("Location"))
			if err != nil || u.Host == "" {
				t.Fatalf("%v: got %v, want a redirect", c, res)
			}
			return u
		}
		const done = "/login/with/sso/done?"
		began := get("https://"+c.begins+"/login/with/sso", "")
		cookie, _, _ := strings.Cut(began.Header.Get("Set-Cookie"), ";")
		sent := location(began).Query()
		query := url.Values{"code": sent["nonce"], "state": {strings.Replace(sent.Get("state"), ".ada", "."+c.relayedTo, 1)}}
		at := location(get("https://teams.example.com"+done+query.Encode(), ""))
		image := stationtest.Send(t, s.Client, http.MethodGet, at.String(), "", map[string]string{"Sec-Fetch-Dest": "image"})
		if image.Status != http.StatusForbidden {
			t.Errorf("%v: an image got %v, want 403", c, image)
		}
		if at.Host != c.arrives {
			at = location(get(at.String(), ""))
		}
		query = url.Values{"code": at.Query()["code"], "state": sent["state"]}
		if res := get("https://"+c.begins+done+query.Encode(), cookie); res.Status != c.status || at.Host != c.arrives {
			t.Errorf("%v: got %v by way of %s", c, res, at)
		}
	}
}
