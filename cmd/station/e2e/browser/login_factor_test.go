//go:build browser

package browser_test

import (
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const accountsSite = `
object.access = "public"
local login = require "station.login"
login.api_keys, login.require_factor = true, { "admin" }
login.provider("github", { client_id = "club", secret = "GITHUB_SECRET" })
route("GET /site.css", [==[STYLESHEET]==])

function GET(_, call)
  local name = login.user(call)
  if not name then return login.page(call) end
  return "Notes of " .. name
end

function PUT(_, call)
  assert(login.add("grace", "correct horse", "admin"))
  assert(login.add("ada@example.com", nil, "cook"))
  assert(login.add("wolfeschlegelsteinhausenbergerdorff@accounting.example.com"))
  return (login.link(call, "ada@example.com"))
end`

const codeField = "Code from your authenticator app"

// TestAccountPages uses every page of station.login with the default templates and stylesheet, first as a member and then as an admin.
func TestAccountPages(t *testing.T) {
	t.Parallel()
	v := newVisitor(t)
	script := strings.Replace(accountsSite, "STYLESHEET", repositoryFile(t, "scripts/lib/site.css"), 1)
	s := launchSites(t, map[string]string{"club": script})
	site := stationtest.SiteURL("club", s.PublicURL)
	_, link, _ := strings.Cut(string(s.Fetch("PUT", "/objects/club", nil, http.StatusOK)), "/login/")

	v.open(site + "/login/" + link)
	v.checkPage("Choose a password")
	v.fill("New password (at least 8 characters)", "correct horse\r")
	v.waitForText("Notes of ada")
	v.open(site + "/login/password")
	v.checkPage("Current password")
	useSecondFactor(v, site)
	useAPIKeys(v, site)

	v.switchUser(site, "grace")
	v.waitForText("Your account requires two-factor authentication.")
	v.open(site + "/login/accounts")
	v.checkPage("Set it up")
	v.press("Set it up")
	v.waitForText("Scan this QR code")
	v.enterCode(v.scanSeed("grace"), 0)
	v.waitForText("Save these recovery codes")
	v.press("I have saved my codes")
	useAccountList(v)
	s.Shutdown()
}

func useSecondFactor(v visitor, site string) {
	v.open(site + "/login")
	v.checkPage("Hello ada@example.com!")
	v.press("Two-factor authentication")
	v.waitForText("Scan this QR code")
	seed := v.scanSeed("ada@example.com")
	v.fill(codeField, "12345\r") // too short to be correct by chance
	v.checkPage("This code is incorrect")
	if shown := v.textOf("code"); strings.ReplaceAll(shown, " ", "") != seed {
		v.t.Fatalf("the setup key is %q, but the QR code had %q", shown, seed)
	}
	v.enterCode(seed, 0)
	v.checkPage("Save these recovery codes")
	recovery := strings.Fields(v.textOf("pre"))

	v.switchUser(site, "ada@example.com")
	v.waitForText("Enter your code")
	v.enterCode(seed, 1)
	v.waitForText("Notes of ada")

	v.switchUser(site, "ada@example.com")
	v.waitForText("Enter your code")
	v.press("Use a recovery code")
	v.checkPage("Recovery code")
	v.fill("Recovery code", recovery[0]+"\r")
	v.waitForText("Notes of ada")
	v.open(site + "/login/factor")
	v.checkPage("Unused recovery codes: 9.")

	v.open(site + "/login/code") // shows the login form, because no login is pending
	v.checkPage("This login has expired.")
}

func useAPIKeys(v visitor, site string) {
	v.open(site + "/login")
	v.press("API keys")
	v.waitForText("Key name")
	v.fill("Key name", "Nightly export\r")
	v.checkPage("Copy your new key now.")
	key := v.textOf("[role=status] code")
	header := map[string]string{"Authorization": "Bearer " + key}
	if r := stationtest.Send(v.t, stationtest.LoopbackClient(), "GET", site, "", header); r.Body != "Notes of ada@example.com" {
		v.t.Errorf("the new key got %s", r)
	}
	v.open(site + "/login/keys")
	if strings.Contains(v.textOf("main"), key) {
		v.t.Error("the page shows the key again")
	}
	v.pressAndConfirm("Revoke Nightly export")
	v.waitForArticles(0)
	if r := stationtest.Send(v.t, stationtest.LoopbackClient(), "GET", site, "", header); r.Status != http.StatusUnauthorized {
		v.t.Errorf("the revoked key got %s", r)
	}
}

func useAccountList(v visitor) {
	v.waitForArticles(3)
	v.checkPage("Search by name or role")
	v.fill("Search by name or role", "ADA\r")
	v.waitForArticles(1)
	v.pressAndConfirm("Reset")
	v.checkPage("The account ada@example.com has been reset.")
	v.pressAndConfirm("Remove")
	v.waitForText("No accounts found.")
	v.fill("Name", "ada@example.com\r")
	v.checkPage("gets any data that this website still stores")
	v.press("Release the name")
	v.waitForText("is available again")
	v.fill("Name", "ada@example.com\r")
	v.waitForText("Send this link to ada@example.com")
}

// scanSeed reads the QR code from a screenshot, as an authenticator app would.
func (v visitor) scanSeed(account string) string {
	v.t.Helper()
	picture, err := chromedp.Run(v.ctx, chromedp.CaptureScreenshot())
	if err != nil {
		commandFailed(v.t, err)
	}
	file := filepath.Join(v.t.TempDir(), "screen.png")
	if err := stationtest.WriteNew(file, string(picture)); err != nil {
		v.t.Fatal(err)
	}
	text := programOutput(v.t, "zbarimg", "--quiet", "--raw", "-Sdisable", "-Sqrcode.enable", file) // text could pass for a barcode
	uri, err := url.Parse(text)
	if err != nil || !strings.HasPrefix(text, "otpauth://totp/") || uri.Path != "/club.localhost:"+account {
		v.t.Fatalf("the QR code contains %q, %v", text, err)
	}
	return uri.Query().Get("secret")
}

// enterCode submits the code for the current time step plus an offset. A site accepts one step in either direction, so the offsets 0 and 1
// work in that order, even if a step ends in between.
func (v visitor) enterCode(seed string, offset int64) {
	v.t.Helper()
	v.find(codeField)
	code := programOutput(v.t, "oathtool", "--totp", "--base32", fmt.Sprint("--now=@", time.Now().Unix()+30*offset), seed)
	do(v.t, v.ctx, chromedp.KeyEvent(code+"\r"))
}

func programOutput(t *testing.T, program string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command(testenv.Program(t, program), args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v: %s", program, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// switchUser logs out and submits the login form.
func (v visitor) switchUser(site, name string) {
	v.t.Helper()
	v.open(site + "/login")
	v.press("Log out")
	waitForElementText(v.t, v.ctx, "h1", "Log in")
	v.fill("Name", name)
	v.fill("Password", "correct horse\r")
}

// checkPage waits for a page with the given text, and checks its accessibility and width.
func (v visitor) checkPage(text string) {
	v.t.Helper()
	v.waitForText(text)
	v.checkAccessibility()
}

func (v visitor) pressAndConfirm(name string) {
	v.t.Helper()
	do(v.t, v.ctx, chromedp.Evaluate[chromedp.Void]("window.confirm = () => true")) // the native dialog is not part of the page
	v.press(name)
}

func (v visitor) waitForArticles(n int) {
	v.t.Helper()
	condition := fmt.Sprint("document.readyState == 'complete' && document.querySelectorAll('article').length == ", n)
	waitForCondition(v.t, v.ctx, fmt.Sprintf("the page lists %d entries", n), condition)
}

func (v visitor) textOf(selector string) string {
	v.t.Helper()
	text, err := chromedp.Run(v.ctx, chromedp.Evaluate[string](fmt.Sprintf("document.querySelector(%q).textContent", selector)))
	if err != nil {
		commandFailed(v.t, err)
	}
	return text
}
