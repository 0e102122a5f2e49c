//go:build browser

package browser_test

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestBackAfterLogout checks that the browser's history does not show a member's page after logout.
func TestBackAfterLogout(t *testing.T) {
	t.Parallel()
	s, site, _ := stationtest.LaunchClub(t)
	ctx := browser(t, chromedp.Flag("host-resolver-rules", "MAP *.example 127.0.0.1"))
	for _, at := range []string{site, stationtest.SiteURL("club", s.PublicURL)} { // browsers treat only the second URL as a secure context
		do(t, ctx, navigate(at+"/bills"),
			chromedp.SendKeys(chromedp.CSS("[name=name]"), "ada"),
			chromedp.SendKeys(chromedp.CSS("[name=password]"), "correct horse\r"))
		waitForElementText(t, ctx, "h1", "Notes of ada")
		do(t, ctx, chromedp.Click(chromedp.CSS("button")))
		waitForElementText(t, ctx, "h1", "Log in")
		do(t, ctx, navigateBy("history.back()"))
		var heading string
		testenv.Until(t, "the browser has gone back", func() bool {
			var err error
			const script = `location.pathname == "/bills" && document.querySelector("h1").textContent`
			heading, err = chromedp.Run(ctx, chromedp.Evaluate[string](script))
			return err == nil && heading != "" // the page may still be loading
		})
		if heading != "Log in" {
			t.Errorf("at %s, the Back button shows %q", at, heading)
		}
	}
	s.Shutdown()
}

// useMembers walks through a member's life cycle. The operator adds Ada as an admin. She chooses a password, adds Bob, writes a note,
// logs out, mistypes her password, and logs in again.
func useMembers(v visitor, own, public string) {
	v.open(own)
	v.waitForText("Log in")
	v.checkAccessibility()
	v.press("Accounts")
	v.waitForText("Add")
	v.checkAccessibility()
	v.fill("Name", " Ada ")
	v.fill("Role (optional)", "Admin")
	v.press("Add")
	v.waitForText("Send this link to Ada")
	v.waitForText("Check that the link starts with this website's public address.")
	v.checkAccessibility()
	link, err := chromedp.Run(v.ctx, chromedp.Text(chromedp.CSS("[role=status] a")))
	if err != nil || !strings.HasPrefix(link, own+"/login/Ada/") {
		v.t.Fatalf("the link is %q, %v", link, err)
	}

	v.open(strings.Replace(link, own, public, 1))
	v.waitForText("Choose a password")
	v.checkAccessibility()
	v.fill("New password (at least 8 characters)", "correct horse")
	const doubleClick = `[1, 2].forEach(detail => setTimeout(() => document.querySelector("button")
		.dispatchEvent(new MouseEvent("click", { detail, cancelable: true })), 10 * detail))`
	if _, err := chromedp.Run(v.ctx, chromedp.Evaluate[any](doubleClick)); err != nil {
		commandFailed(v.t, err)
	}
	v.waitForText("Hello, Ada!")
	v.open(public + "/login/accounts")
	v.fill("Name", "Bob")
	v.press("Add")
	v.waitForText("Send this link to Bob")
	v.fill("Role for Bob", "Cook")
	v.press("Save")
	do(v.t, v.ctx, chromedp.WaitVisible(chromedp.CSS("[value=cook]")))
	v.checkAccessibility()
	v.open(public)
	v.fill("Your note", "Tea at five\nBring "+strings.Repeat("cake", 40))
	v.press("Send")
	v.waitForText("Tea at five")
	v.checkAccessibility()
	v.press("Log out")

	v.waitForText("Log in")
	v.fill("Name", "ada")
	v.fill("Password", "wrong horse")
	v.press("Log in")
	v.waitForText("Incorrect name or password.")
	v.checkAccessibility()
	v.fill("Password", "correct horse") // the name is still filled in
	v.press("Log in")
	v.waitForText("Hello, Ada!")
}

func useClub(v visitor, own, public string) {
	created := stationtest.Send(v.t, stationtest.LoopbackClient(), "PUT", own+"/?email=tess@example.org", "", nil)
	_, link, found := strings.Cut(strings.Trim(created.Body, "\"\n"), "/login/")
	if !found {
		v.t.Fatalf("got no link for the treasurer: %s", created)
	}
	v.open(public + "/login/" + link)
	v.fill("New password (at least 8 characters)", "correct horse")
	v.press("Save and log in")
	v.waitForText("Members found: 0.")
	v.checkAccessibility()

	// The page is not reloaded, so the new member appears only if the page's script refreshes the list. The first response that
	// contains the member is lost, so the script must also retry.
	const importInBackground = `{
		const send = window.fetch
		window.fetch = async (url, options) => {
			const response = await send(url, options)
			if (url != location.href || !(await response.clone().text()).includes("Tess Byron")) return response
			window.fetch = send
			throw new TypeError("Failed to fetch")
		}
		const body = new FormData()
		body.append("file", new Blob(["name,email,fee\nTess Byron,tess@example.org,24.50\n"]), "members.csv")
		void fetch("/import", { method: "POST", body, redirect: "manual" })
	}`
	do(v.t, v.ctx, chromedp.Evaluate[chromedp.Void](importInBackground))
	v.waitForText("Tess Byron")

	v.open(public)
	v.fill("City", "Dublin")
	v.press("Save")
	v.waitForText("Dublin")
	v.checkAccessibility()
}

// TestMembersStayLoggedIn checks that a session survives a browser restart, and that a login returns to the requested page.
func TestMembersStayLoggedIn(t *testing.T) {
	t.Parallel()
	s, profile := stationtest.LaunchRecipes(t), chromedp.UserDataDir(t.TempDir())
	public := stationtest.SiteURL("members", s.PublicURL)
	stationtest.AddMember(t, stationtest.LoopbackClient(), s, "members", "ada")

	ctx := browser(t, profile)
	do(t, ctx, navigate(public),
		chromedp.SendKeys(chromedp.CSS("[name=name]"), "ada"),
		chromedp.SendKeys(chromedp.CSS("[name=password]"), "correct horse\r"))
	waitForElementText(t, ctx, "h1", "Hello, ada!")
	if err := chromedp.Cancel(ctx); err != nil {
		t.Fatal(err)
	}
	ctx = browser(t, profile)
	do(t, ctx, navigate(public))
	waitForElementText(t, ctx, "h1", "Hello, ada!")
	do(t, ctx, chromedp.Click(chromedp.CSS("[action='/logout'] button")))
	waitForElementText(t, ctx, "h1", "Log in")

	do(t, ctx, navigate(public+"/?a=b&c"),
		chromedp.SendKeys(chromedp.CSS("[name=name]"), "ADA"),
		chromedp.SendKeys(chromedp.CSS("[name=password]"), "correct horse\r"))
	waitForElementText(t, ctx, "h1", "Hello, ada!")
	if at, err := chromedp.Run(ctx, chromedp.Location()); err != nil || at != public+"/?a=b&c" {
		t.Errorf("the login redirected to %s, %v", at, err)
	}
	s.Shutdown()
}
