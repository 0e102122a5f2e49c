//go:build browser

package browser_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

const ownName = "https://station.example.test"

// loginScripts holds the scripts for a client's site, another client's private object, and a hostile site on a sibling subdomain.
var loginScripts = map[string]string{
	"shop": `object = { description = "Orders and prices", host = "shop.example.test", access = "public" }
function GET() return "<h1>Shop</h1>", 200, "text/html" end
function POST()
  state.set("price", 12)
  files.put("terms.txt", "No refunds", "text/plain")
  schedule.after(86400, "remind", {}, { name = "call=back" }) -- a form can send this name as JSON
end
function PUT() error("out of stock") end
function remind() end`,
	"bank": `function POST() state.set("balance", "top secret") end`,
	"evil": `object = { host = "evil.example.test", access = "public" }
function GET() return "<!doctype html><h1>Evil</h1>", 200, "text/html" end`,
}

// launchOwnName starts a station that serves its own host name over HTTPS, and a browser that resolves every host name to that station.
func launchOwnName(t *testing.T, options ...chromedp.ExecAllocatorOption) (*stationtest.HTTPSStation, operator) {
	t.Helper()
	work := t.TempDir()
	if err := os.Mkdir(filepath.Join(work, "scripts"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range loginScripts {
		if err := stationtest.WriteNew(filepath.Join(work, "scripts", name+".lua"), text); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.LaunchHTTPS(t, work, `domain = "station.example.test"`, "*.example.test")
	s.Fetch(http.MethodPost, "/objects/shop", nil, http.StatusNoContent)
	s.Fetch(http.MethodPost, "/objects/bank", nil, http.StatusNoContent)
	options = append(options, chromedp.IgnoreCertErrors, chromedp.Flag("host-resolver-rules", "MAP * "+s.Addr))
	return s, newOperator(t, ownName, options...)
}

// createToken creates a token as the local operator and returns its secret.
func createToken(t *testing.T, s *stationtest.HTTPSStation, name, right, only string) string {
	t.Helper()
	request := strings.NewReader(fmt.Sprintf(`{"name":%q,"can":[%q],"only":%q}`, name, right, only))
	var token struct{ Secret string }
	if err := json.Unmarshal(s.Fetch(http.MethodPost, "/api/tokens", request, http.StatusCreated), &token); err != nil {
		t.Fatal(err)
	}
	return token.Secret
}

// logIn pastes a token into the login page and waits for the console.
func (o operator) logIn(name, secret string) {
	o.t.Helper()
	o.write("Token", secret)
	o.press("Log in")
	o.focus("Logged in as " + name)
}

// evaluate returns the result of a JavaScript expression, which may be a promise.
func evaluate[T any](o operator, expression string) T {
	o.t.Helper()
	result, err := chromedp.Run(o.ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		commandFailed(o.t, err)
	}
	return result
}

// checkPage checks accessibility at both window widths and then switches back to the desktop width.
func (o operator) checkPage() {
	o.t.Helper()
	o.checkAccessibility()
	do(o.t, o.ctx, chromedp.EmulateViewport(1400, 900))
}

const storedText = "JSON.stringify([localStorage, sessionStorage])"

// TestConsoleLogin tests a scenario in which a freelancer and a client share a browser.
func TestConsoleLogin(t *testing.T) {
	t.Parallel()
	s, o := launchOwnName(t)

	// An invalid token is rejected. A valid one opens the page that was originally requested.
	secret := createToken(t, s, "ada", "admin", "")
	o.open("o/shop")
	o.waitForURL("/console/login")
	o.write("Token", "station_wrong")
	o.press("Log in")
	o.waitForText("The token is unknown")
	o.checkPage()
	o.logIn("ada", secret)
	o.waitForURL("/console/o/shop")

	// Revoking the token logs the user out. The draft and the current page are still there after the next login.
	o.write("Script", "-- ada's draft")
	o.waitForText("edited since version 1")
	s.Fetch(http.MethodDelete, "/api/tokens/ada", nil, http.StatusOK)
	revoked := time.Now()
	o.waitForText("Your login as ada has ended.")
	stationtest.Within(t, "ending the login", time.Since(revoked), 2*time.Second)
	o.logIn("ada", createToken(t, s, "ada", "admin", ""))
	o.waitForText("-- ada's draft")

	// Ada creates a token and a login link for the client and revokes another token.
	createToken(t, s, "old", "read", "")
	o.press("Tokens")
	o.press("New token")
	o.write("Name", "client")
	o.keysOn("write", " ")
	o.write("Limit to objects", "shop*")
	o.checkPage()
	o.press("Create token")
	const shownSecret = `document.querySelector("dialog textarea").value`
	o.focus("Secret")
	if got := evaluate[string](o, shownSecret); !strings.HasPrefix(got, "station_") {
		t.Errorf("got the secret %q", got)
	}
	o.press("Done")
	waitForCondition(t, o.ctx, "the dialog is gone", `!document.querySelector("dialog textarea")`) // its close event is asynchronous
	o.press("Login link for client")
	o.focus("Link")
	link := evaluate[string](o, shownSecret)
	o.press("Done")
	o.press("Revoke old")
	o.press("Revoke token")
	waitForCondition(t, o.ctx, "the revoked token is gone", `!document.querySelector("[aria-label='Revoke old']")`)
	o.checkPage()

	o.press("Audit trail")
	o.press("ada")
	o.waitForURL("/console/audit?actor=ada")
	o.waitForText("token.link")
	o.checkPage()

	// Opening the login link removes the login code from the URL but does not use the code up, so the link can be opened again.
	for range 2 {
		o.visitor.open("about:blank")
		o.visitor.open(link)
		o.waitForText("Your login link works once.")
		if got := evaluate[string](o, "navigation.entries().map(e => e.url).join() + location.href"); strings.Contains(got, "#") {
			t.Errorf("the history contains the code: %s", got)
		}
	}
	o.press("Log in")
	o.focus("Logged in as client")
	if got := evaluate[string](o, storedText); strings.Contains(got, "ada") {
		t.Errorf("the client's browser storage contains %s", got)
	}

	// The client lands on the site's data and can edit the data, download it, and open the site.
	o.waitForText("Orders and prices")
	o.checkPage()
	o.press("shop Orders and prices")
	o.press("price")
	o.write("Value as JSON", "13")
	o.press("Save Ctrl ↵")
	waitForElementText(t, o.ctx, ".values td button", "13")
	downloads := t.TempDir()
	saveDownloads(t, o.ctx, downloads)
	o.open("o/shop/files?file=terms.txt")
	o.press("Download")
	waitForFile(t, filepath.Join(downloads, "terms.txt"), "No refunds")
	waitForElementText(t, o.pressForNewTab("Open"), "h1", "Shop")
	closeTabs(t, o.ctx)

	// Logging out discards the client's edits. The link cannot be used a second time.
	o.press("State")
	o.press("price")
	o.write("Value as JSON", "14")
	o.press("Log out")
	o.press("Discard changes and log out")
	o.focus("Token")
	if got := evaluate[string](o, storedText); strings.Contains(got, "price") || strings.Contains(got, "client") {
		t.Errorf("after the logout, the browser storage contains %s", got)
	}
	o.visitor.open(link)
	o.waitForText("Your login link works once.")
	o.press("Log in")
	o.waitForText("This login link has expired or was already used.")
	s.Shutdown()
}

// TestConsoleLoginLinkInOpenTab opens a link in a tab that is already at the login page, which changes only the fragment.
func TestConsoleLoginLinkInOpenTab(t *testing.T) {
	t.Parallel()
	s, o := launchOwnName(t)
	useLink := func() {
		t.Helper()
		o.waitForText("Your login link works once.")
		waitForCondition(t, o.ctx, "the URL has no code", `!location.hash`)
		o.press("Log in")
		o.waitForText("This login link has expired or was already used.")
	}
	o.open("login#first")
	useLink()

	// The page has already removed the fragment when the last hashchange event arrives.
	evaluate[string](o, `location.hash = "second"; location.hash = "third"`)
	waitForCondition(t, o.ctx, "the previous link's error is gone", `!document.querySelector("[role=alert]")`)
	useLink()

	// The link is opened while the page is still asking who is logged in.
	const openDuringRequest = `{
		const original = fetch
		fetch = (...args) => { fetch = original; location.hash = "fourth"; return original(...args) }
	}`
	do(t, o.ctx, chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
		params := page.AddScriptToEvaluateOnNewDocumentParams{Source: openDuringRequest}
		_, err := cdp.Call(ctx, tab, page.AddScriptToEvaluateOnNewDocument, params)
		return err
	}))
	o.open("login")
	useLink()
	s.Shutdown()
}

// controls lists the console's pages. Each entry has a string that appears once the page has loaded, and maps each of the page's controls
// to the right that it requires.
var controls = []struct {
	page, shows string
	needs       map[string]string
}{
	{"overview", "out of stock", map[string]string{"New object": "deploy", "Backups": "admin", "Tokens": "admin", "Audit trail": "admin"}},
	{"logs", "out of stock", nil},
	{"o/shop/state?key=price", "1 row", map[string]string{"Add key": "write", "Save Ctrl ↵": "write", "Delete": "write"}},
	{"o/shop/history", "created", map[string]string{"Undo…": "write", "Undo to an earlier time…": "write"}},
	{"o/shop/history/undo?version=1&prefix=price", "This is a preview", map[string]string{"Change 1 key (1 deleted)": "write"}},
	{"o/shop/history/undo", "Your local time", map[string]string{"Roll back the script": "deploy"}},
	{"o/shop/files?file=terms.txt", "No refunds", map[string]string{"Download": "read", "Upload": "write", "Delete": "write"}},
	{"o/shop/jobs", "call=back", map[string]string{"More": "write", "Run now": "write", "Cancel": "write", "Try": "deploy"}},
	{"o/shop/calls", "out of stock", map[string]string{"Replay": "deploy", "Try it": "deploy", "Open": "read"}},
	{"o/shop/versions/1", "function remind", map[string]string{"Roll back to version 1": "deploy", "Undo its data changes…": "write"}},
	{"o/shop/code", "scripts/shop.lua", map[string]string{"Run tests": "deploy"}},
}

// TestConsoleRights checks that the console shows exactly the controls that each kind of token may use and that no request is denied.
func TestConsoleRights(t *testing.T) {
	t.Parallel()
	s, o := launchOwnName(t)
	source, err := json.Marshal(map[string]string{"code": loginScripts["shop"] + "\n-- version 2"})
	if err != nil {
		t.Fatal(err)
	}
	s.Fetch(http.MethodPut, "/api/objects/shop/source", strings.NewReader(string(source)), http.StatusOK)
	s.Fetch(http.MethodPut, "/objects/shop", nil, http.StatusInternalServerError)

	o.open("login")
	o.write("Token", createToken(t, s, "sensor", "call", ""))
	o.press("Log in")
	o.waitForText("This token can only call objects.")

	var mu sync.Mutex
	var refused []string
	if err := chromedp.Listen(o.ctx, func(event any) {
		if e, ok := event.(*network.EventResponseReceived); ok && e.Response.Status >= http.StatusBadRequest {
			mu.Lock()
			defer mu.Unlock()
			refused = append(refused, fmt.Sprint(e.Response.Status, " ", e.Response.URL))
		}
	}); err != nil {
		t.Fatal(err)
	}
	// show opens a page without reloading the console. It first removes the previous page so that the wait for text cannot be satisfied by
	// leftover content.
	show := func(page, text string) {
		t.Helper()
		const script = `history.pushState(null, "", "/console/%s"), dispatchEvent(new PopStateEvent("popstate"))`
		evaluate[bool](o, fmt.Sprintf(script, "nowhere"))
		o.waitForText("Page not found")
		evaluate[bool](o, fmt.Sprintf(script, page))
		o.waitForText(text)
	}
	const noAccess = "Your login does not have access to this page"
	rights := []string{"read", "write", "deploy", "admin"} // each includes the previous ones
	for i, token := range []struct{ right, only string }{
		{"read", ""}, {"write", "shop*"}, {"deploy", "shop*"}, {"admin", ""},
	} {
		name := fmt.Sprint("token", i)
		o.open("login")
		o.logIn(name, createToken(t, s, name, token.right, token.only))
		for _, c := range controls {
			show(c.page, c.shows)
			if strings.Contains(c.page, "key=") {
				o.focus("Value as JSON") // the panel loads separately
			}
			for control, need := range c.needs {
				if slices.Index(rights, token.right) >= slices.Index(rights, need) {
					o.focus(control)
				} else if evaluate[bool](o, "!!"+fmt.Sprintf(focusByName, fmt.Sprintf("%q", control))) {
					t.Errorf("%v: the page %s offers %q", token, c.page, control)
				}
			}
		}
		if token.only == "" {
			show("stations", "Restarts")
			show("deployments", "No deployments yet")
		} else {
			show("stations", noAccess)
			show("deployments", noAccess)
			show("o/bank", noAccess)
		}
		if token.right != "admin" {
			show("backups", noAccess)
			show("tokens", noAccess)
			show("audit", noAccess)
		}
		mu.Lock()
		if len(refused) > 0 {
			t.Errorf("%v: these requests failed: %q", token, refused)
		}
		refused = nil
		mu.Unlock()
	}
	s.Shutdown()
}

// siblingScript runs in a page on a sibling subdomain. It tries to read and change data, and returns what it was able to read.
const siblingScript = `(async (at, token) => {
  const reached = []
  const attempt = async (way, run) => {
    try {
      if (await run()) reached.push(way)
    } catch {} // blocked by the browser
  }
  const add = (name, attributes) => new Promise((done, refused) => {
    const e = Object.assign(document.createElement(name), attributes, { onload: () => done(e), onerror: refused })
    document.body.append(e)
  })
  const state = at + "/api/objects/bank/state"
  const credentials = "include"
  await attempt("fetch", async () => (await fetch(state, { credentials })).ok)
  await attempt("PUT", async () => (await fetch(state + "?key=balance", { method: "PUT", body: "0", credentials })).ok)
  await attempt("EventSource", () => new Promise(done => {
    const e = new EventSource(at + "/api/changes", { withCredentials: true })
    e.onmessage = e.onerror = event => { e.close(); done(event.data) }
  }))
  await attempt("script", () => add("script", { src: state }))
  await attempt("module", () => import(at + "/console/-/app/api.js"))
  await attempt("frame", async () => (await add("iframe", { src: state })).contentDocument.body.textContent)
  await attempt("frame of the console", async () => (await add("iframe", { src: at + "/console/" })).contentDocument.body)
  await attempt("cookie", () => document.cookie.includes("station"))

  // Browsers send these requests without a CORS preflight, so they reach the station with the session cookie attached.
  const posts = { "/api/tokens": { name: "stolen", can: ["admin"] }, "/api/login": { token }, "/api/logout": undefined }
  for (const [path, body] of Object.entries(posts))
    await attempt("POST " + path, async () =>
      (await fetch(at + path, { method: "POST", mode: "no-cors", body: JSON.stringify(body), credentials })).ok)
  for (const path of ["/api/objects/shop/jobs", "/api/logout"]) {
    const frame = await add("iframe", { name: path })
    const form = Object.assign(document.createElement("form"), { method: "POST", action: at + path, enctype: "text/plain", target: path })
    form.append(Object.assign(document.createElement("input"), { name: '{"action":"cancel","name":"call', value: 'back"}' }))
    document.body.append(form)
    await new Promise(done => { frame.onload = done; form.submit() })
  }

  // Try to shadow the session cookie: a cookie with a longer path is sent first.
  // The nameless cookie would be sent as "__Host-station=tossed".
  for (const name of ["__Host-station", "__host-station", "=__Host-station", "\u2000__Host-station"])
    document.cookie = name + "=tossed; Domain=example.test; Path=/api; Secure"
  return reached
})(%q, %q)`

// TestConsoleSiblingSubdomain checks that a page on a sibling subdomain can neither read nor change anything while the console is open.
// Browsers send the console's cookie with that page's requests, despite SameSite=Strict.
func TestConsoleSiblingSubdomain(t *testing.T) {
	t.Parallel()
	s, o := launchOwnName(t, completeChromium(t))
	o.open("login")
	o.logIn("ada", createToken(t, s, "ada", "admin", ""))

	evil := o
	evil.ctx = newTab(t, o.ctx, chromedp.Evaluate[chromedp.Void]("open('https://evil.example.test/', '_blank', 'noopener')", byUser))
	waitForElementText(t, evil.ctx, "h1", "Evil")
	attack := fmt.Sprintf(siblingScript, ownName, createToken(t, s, "mallory", "read", ""))
	if reached := evaluate[[]string](evil, attack); len(reached) > 0 {
		t.Errorf("the page succeeded with %q", reached)
	}
	// Neither following a link from the sibling subdomain nor typing the URL makes an authenticated request.
	const state = "/api/objects/bank/state"
	do(t, evil.ctx, navigateBy(fmt.Sprintf("location.href = %q", ownName+state)))
	evil.waitForText("You need to log in")
	evil.visitor.open(ownName + state + "?key=balance")
	evil.waitForText("You need to log in")

	if got := evaluate[string](o, `fetch("/api/me").then(r => r.text())`); !strings.Contains(got, `"name":"ada"`) {
		t.Errorf("the console's login is now %s", got)
	}
	if got := evaluate[string](o, fmt.Sprintf("fetch(%q).then(r => r.text())", state)); !strings.Contains(got, "top secret") {
		t.Errorf("the state is now %s", got)
	}
	if got := string(s.Fetch(http.MethodGet, "/api/tokens", nil, http.StatusOK)); strings.Contains(got, "stolen") {
		t.Errorf("the tokens are now %s", got)
	}
	if got := string(s.Fetch(http.MethodGet, "/api/objects/shop/jobs", nil, http.StatusOK)); !strings.Contains(got, "call=back") {
		t.Errorf("the jobs are now %s", got)
	}

	// Logging out from the console itself works and ends the session in every tab.
	evil.open("")
	evil.press("Log out")
	o.waitForURL("/console/login")
	s.Shutdown()
}
