//go:build browser

package browser_test

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestBackAfterLogout checks that the browser's history does not show a member's page after logout.
func TestBackAfterLogout(t *testing.T) {
	t.Parallel()
	s, site, _ := stationtest.LaunchClub(t)
	ctx := browser(t, chromedp.Flag("host-resolver-rules", "MAP *.example 127.0.0.1"))
	for _, at := range []string{site, stationtest.SiteURL("club", s.PublicURL)} { // browsers treat only the second as a secure context
		do(t, ctx, navigate(at+"/bills"),
			chromedp.SendKeys(chromedp.CSS("[name=name]"), "ada"),
			chromedp.SendKeys(chromedp.CSS("[name=password]"), "correct horse\r"))
		shows(t, ctx, "h1", "Notes of ada")
		do(t, ctx, chromedp.Click(chromedp.CSS("button")))
		shows(t, ctx, "h1", "Log in")
		do(t, ctx, chromedp.Evaluate[chromedp.Void]("history.back()"))
		var heading string
		stationtest.Until(t, "the browser has gone back", func() bool {
			var err error
			heading, err = chromedp.Run(ctx, chromedp.Evaluate[string](`location.pathname == "/bills" && document.querySelector("h1").textContent`))
			return err == nil
		})
		if heading != "Log in" {
			t.Errorf("at %s, the Back button shows %q", at, heading)
		}
	}
	s.Shutdown()
}

// useMembers is a member's story: the operator adds ada, who chooses a password, adds bob as an admin, writes a note, logs
// out, mistypes the password, and comes back.
func useMembers(v visitor, own, public string) {
	v.open(own)
	v.reads("Log in")
	v.looksGood()
	v.press("Accounts")
	v.reads("Add")
	v.looksGood()
	v.fill("Name", " Ada ")
	v.fill("Role, if any", "Admin")
	v.press("Add")
	v.reads("Send this link to Ada")
	v.reads("It must begin with the address at which others find this website.")
	v.looksGood()
	link, err := chromedp.Run(v.ctx, chromedp.Text(chromedp.CSS("[role=status] a")))
	if err != nil || !strings.HasPrefix(link, own+"/login/Ada/") {
		v.t.Fatalf("the link is %q, %v", link, err)
	}

	v.open(strings.Replace(link, own, public, 1))
	v.reads("Choose a password")
	v.looksGood()
	v.fill("New password, of at least 8 characters", "correct horse")
	const doubleClick = `[1, 2].forEach(detail => setTimeout(() => document.querySelector("button")
		.dispatchEvent(new MouseEvent("click", { detail, cancelable: true })), 10 * detail))`
	if _, err := chromedp.Run(v.ctx, chromedp.Evaluate[any](doubleClick)); err != nil {
		v.t.Fatal(err)
	}
	v.reads("Hello Ada!")
	v.open(public + "/login/accounts")
	v.fill("Name", "Bob")
	v.press("Add")
	v.reads("Send this link to Bob")
	v.fill("Role of Bob", "Cook")
	v.press("Save")
	do(v.t, v.ctx, chromedp.WaitVisible(chromedp.CSS("[value=cook]")))
	v.looksGood()
	v.open(public)
	v.fill("Your note", "Tea at five\nBring "+strings.Repeat("cake", 40))
	v.press("Send")
	v.reads("Tea at five")
	v.looksGood()
	v.press("Log out")

	v.reads("Log in")
	v.fill("Name", "ada")
	v.fill("Password", "wrong horse")
	v.press("Log in")
	v.reads("The name or the password is wrong.")
	v.looksGood()
	v.fill("Password", "correct horse") // the name is still there
	v.press("Log in")
	v.reads("Hello Ada!")
}

// TestMembersStayLoggedIn: a browser that was closed is still logged in, and who logs in comes back to the page that they asked for.
func TestMembersStayLoggedIn(t *testing.T) {
	s, profile := stationtest.LaunchRecipes(t), chromedp.UserDataDir(t.TempDir())
	public := stationtest.SiteURL("members", s.PublicURL)
	stationtest.AddMember(t, stationtest.LoopbackClient(), s, "members", "ada")

	ctx := browser(t, profile)
	do(t, ctx, navigate(public), chromedp.SendKeys(chromedp.CSS("[name=name]"), "ada"), chromedp.SendKeys(chromedp.CSS("[name=password]"), "correct horse\r"))
	shows(t, ctx, "h1", "Hello ada!")
	if err := chromedp.Cancel(ctx); err != nil {
		t.Fatal(err)
	}
	ctx = browser(t, profile)
	do(t, ctx, navigate(public))
	shows(t, ctx, "h1", "Hello ada!")
	do(t, ctx, chromedp.Click(chromedp.CSS("[action='/logout'] button")))
	shows(t, ctx, "h1", "Log in")

	do(t, ctx, navigate(public+"/?a=b&c"), chromedp.SendKeys(chromedp.CSS("[name=name]"), "ADA"), chromedp.SendKeys(chromedp.CSS("[name=password]"), "correct horse\r"))
	shows(t, ctx, "h1", "Hello ada!")
	if at, err := chromedp.Run(ctx, chromedp.Location()); err != nil || at != public+"/?a=b&c" {
		t.Errorf("the login leads to %s, %v", at, err)
	}
	s.Shutdown()
}
