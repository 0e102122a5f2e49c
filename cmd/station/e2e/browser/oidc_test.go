//go:build browser

package browser_test

import (
	"bufio"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// providerScript runs an OpenID Connect provider that accepts any name and password, and prints its issuer. It exits with the test.
const providerScript = `
import { createServer } from "node:http"
import Provider from "oidc-provider"

const server = createServer().listen(0, "127.0.0.1", () => {
	const issuer = "http://127.0.0.1:" + server.address().port
	const callback = "http://teams.localhost/login/with/sso/done"
	const client = { client_id: "teams", client_secret: process.env.SSO_SECRET, redirect_uris: [callback] }
	server.on("request", new Provider(issuer, { clients: [client], pkce: { required: () => true } }).callback())
	console.log("issuer " + issuer)
})
process.stdin.resume().on("end", () => process.exit())`

// ssoSecret is an environment variable of both the provider and the station.
const ssoSecret = "SSO_SECRET=a-client-secret-for-tests"

// startProvider starts the npm package oidc-provider and returns its issuer.
func startProvider(t *testing.T) string {
	t.Helper()
	node := exec.CommandContext(t.Context(), testenv.Program(t, "node"), "--input-type=module", "-e", providerScript)
	node.Dir, node.Stderr = npmInstall(t, "oidc-provider@8.8.1"), os.Stderr
	node.Env = append(os.Environ(), ssoSecret)
	if _, err := node.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	stdout, err := node.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Wait() }) // the context has killed it
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if issuer, ok := strings.CutPrefix(lines.Text(), "issuer "); ok {
			return issuer
		}
	}
	t.Fatal("the provider did not start")
	return ""
}

// TestTenantsLogInThroughProvider logs in to two tenants of the SaaS recipe, which share one callback URL.
func TestTenantsLogInThroughProvider(t *testing.T) {
	t.Parallel()
	s := stationtest.LaunchRecipes(t,
		ssoSecret,
		"SSO_ISSUER="+startProvider(t),
		"SSO_CLIENT_ID=teams",
		"SSO_RELAY=http://teams.localhost",
		"LOGIN_RELAY_SECRET=a-relay-secret-of-at-least-32-bytes")
	c := stationtest.LoopbackClient()
	for _, team := range []string{"acme", "globex"} {
		stationtest.Send(t, c, "POST", stationtest.SiteURL("teams", s.URL), "name=ada@x.org&password=correct+horse&team="+team, nil)
	}
	// The browser reaches the station at port 80, because the callback URL must be known before the station starts. The provider's pages
	// try to load a font.
	rules := "MAP *.localhost:80 " + strings.TrimPrefix(s.PublicURL, "http://") + ", MAP fonts.googleapis.com ~NOTFOUND"
	v := newVisitor(t, chromedp.Flag("host-resolver-rules", rules))

	// At acme, Ada connects the provider to her account.
	v.open("http://acme.team.localhost/login")
	v.checkAccessibility()
	v.fill("Email address", "ada@x.org")
	v.fill("Password", "correct horse")
	v.press("Log in")
	v.waitForText("Team acme")
	v.press("Your account")
	v.waitForText("Hello ada@x.org!")
	v.checkAccessibility()
	v.press("Connect your SSO account")
	v.waitForText("Sign-in")
	do(t, v.ctx, chromedp.SendKeys(chromedp.CSS("[name=login]"), "lovelace"), chromedp.SendKeys(chromedp.CSS("[name=password]"), "any\r"))
	v.waitForText("Authorize")
	do(t, v.ctx, chromedp.Click(chromedp.CSS("button")))
	v.waitForText("You can log in with SSO.")

	// That identity means nothing at globex, until it accepts an invitation there.
	v.open("http://globex.team.localhost/")
	v.press("Log in with SSO")
	v.waitForText("Your SSO account is not connected to an account here.")
	page := stationtest.Send(t, c, "POST", stationtest.SiteURL("globex.team", s.URL)+"/login/accounts", "action=add&name=countess", nil)
	link := stationtest.MemberLink.FindStringSubmatch(page.Body)
	if link == nil {
		t.Fatalf("no invitation link: %s", page)
	}
	v.open("http://globex.team.localhost" + link[1])
	v.checkAccessibility()
	v.press("Log in with SSO")
	v.waitForText("Team globex")

	for team, name := range map[string]string{"acme": "ada@x.org", "globex": "countess"} {
		v.open("http://" + team + ".team.localhost/")
		v.press("Log out " + name)
		v.waitForText("Log in with SSO")
		v.press("Log in with SSO")
		v.waitForText("Team " + team)
		v.find("Log out " + name)
	}
	s.Shutdown()
}
