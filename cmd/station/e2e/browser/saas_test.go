//go:build browser

package browser_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// saasSite is the SaaS recipe at teams.example.com, with a mail server.
type saasSite struct {
	*stationtest.HTTPSStation
	t     *testing.T
	inbox string
}

// launchSaaS starts the recipe after making the replacements in its files.
func launchSaaS(t *testing.T, replacements ...string) saasSite {
	work, scripts := stationtest.WorkDir(t)
	for _, b := range stationtest.CodeBlocks(t, "docs/recipes/saas") {
		b.Text = strings.NewReplacer(replacements...).Replace(b.Text)
		stationtest.WriteBlock(t, scripts, b)
	}
	mail, err := stationtest.StartMailServer(t.TempDir(), 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { mail.Close() }) //nolint:errcheck // the test is over
	const noDNS = "127.0.0.1:1"        // a closed port, which keeps the test offline
	settings := fmt.Sprintf("dns = %q\nsmtp = %q\nmail_from = \"teams@example.com\"", noDNS, mail.URL)
	return saasSite{stationtest.LaunchHTTPS(t, work, settings, "teams.example.com", "*.teams.example.com"), t, mail.Folder}
}

func (s saasSite) newVisitor() visitor {
	rules := chromedp.Flag("host-resolver-rules", "MAP * "+s.Addr)
	return newVisitor(s.t, chromedp.IgnoreCertErrors, chromedp.Flag("no-proxy-server", true), rules)
}

// emailedLink waits for the email with the given number, and returns its link to a host.
func (s saasSite) emailedLink(number int, host string) (link string) {
	pattern := regexp.MustCompile(regexp.QuoteMeta("https://"+host) + `/login/\S+`)
	testenv.Eventually(s.t, "the email arrives", func() error {
		email, err := os.ReadFile(filepath.Join(s.inbox, fmt.Sprint(number, ".eml")))
		link = pattern.FindString(strings.ReplaceAll(string(email), "=\r\n", ""))
		return err
	})
	return link
}

// TestSaaSVerifiesEmails signs up through an email. Two visitors want the same team, and the first to confirm gets it.
func TestSaaSVerifiesEmails(t *testing.T) {
	t.Parallel()
	s := launchSaaS(t, "local verify_emails = false", "local verify_emails = true")
	ada, eve := s.newVisitor(), s.newVisitor()
	signUp := func(v visitor, address string, email int) string {
		v.open("https://teams.example.com")
		v.fill("Team name", "acme")
		v.fill("Your email address", address+"\r")
		v.waitForText("We've sent a link to " + address)
		return s.emailedLink(email, "teams.example.com")
	}
	evesLink, adasLink := signUp(eve, "eve@example.org", 1), signUp(ada, "ada@acme.com", 2)
	ada.checkAccessibility()

	const password = "New password (at least 8 characters)"
	ada.open(adasLink)
	ada.fill(password, "qwertyuiop\r")
	ada.waitForText("This password is too common")
	ada.checkAccessibility()
	ada.fill(password, "correct horse\r")
	ada.waitForText("Team acme")
	eve.open(evesLink)
	eve.fill(password, "another horse\r")
	eve.waitForText("That team name is taken.")
	eve.fill("Team name", "eves") // Tab selects the earlier name
	eve.fill(password, "another horse\r")
	eve.waitForText("Team eves")

	ada.press("Members")
	ada.waitForText("Search by name or role")
	ada.fill("Role (optional)", "admin")
	ada.fill("Email address", "bob@acme.com\r")
	ada.waitForText("This link is being emailed to bob@acme.com")
	waitForCondition(t, ada.ctx, "the menu shows the new member's role",
		`document.querySelector('select[aria-label="Role for bob@acme.com"]').value == "admin"`)
	ada.checkAccessibility()

	eve.open("https://teams.example.com")
	eve.press("Log in")
	eve.waitForText("Your team's name is the first part")
	eve.fill("Team name", "acne\r")
	eve.waitForText("There is no team with that name.")
	eve.checkAccessibility()
	eve.fill("Team name", "Acme\r")
	eve.waitForText("I forgot my password")
	s.Shutdown()
}

// TestSaaSRecipe follows a customer from the sign-up to a guarded socket. TestDomainInBrowser, in ../https, covers a working domain.
func TestSaaSRecipe(t *testing.T) {
	t.Parallel()
	s := launchSaaS(t)
	laptop, tablet := s.newVisitor(), s.newVisitor()

	laptop.open("https://teams.example.com")
	laptop.fill("Team name", "acme")
	laptop.fill("Your email address", "ada@acme.com")
	laptop.fill("Password", "correct horse\r")
	laptop.waitForText("Team acme")
	laptop.press("Settings")
	laptop.waitForText("Billing is not set up")
	laptop.checkAccessibility()
	laptop.fill("Domain", "team.acme.com\r")
	laptop.waitForText("Waiting for team.acme.com")
	laptop.waitForText("_station.team.acme.com")
	laptop.checkAccessibility()

	laptop.open("https://acme.teams.example.com/lists?name=Product+launch")
	laptop.waitForText("Connected")
	for _, task := range []string{"Order the <b>cake</b>", "Write the announcement"} {
		laptop.fill("New task", task+"\r")
		waitForCondition(t, laptop.ctx, "the task is saved", `!document.forms.add.task.value`)
	}

	// The password link ignores the unverified domain. Using it closes the laptop's socket.
	tablet.open("https://acme.teams.example.com/lists/product-launch")
	tablet.fill("Email address", "ada@acme.com")
	tablet.press("I forgot my password")
	tablet.open(s.emailedLink(1, "acme.teams.example.com"))
	tablet.fill("New password (at least 8 characters)", "another horse\r")
	tablet.waitForText("Team acme")
	tablet.checkAccessibility()
	laptop.waitForText("I forgot my password")
	laptop.fill("Email address", "ada@acme.com")
	laptop.fill("Password", "another horse\r")
	laptop.waitForText("Connected")

	tablet.press("Product launch")
	tablet.waitForText("Order the <b>cake</b>")
	tablet.fill("Order the <b>cake</b>", " ")
	laptop.waitForText("1 of 2 done")
	laptop.checkAccessibility()

	do(t, tablet.ctx, chromedp.Evaluate[chromedp.Void](`void fetch("/logout", { method: "POST" })`)) // as from another tab
	tablet.waitForText("I forgot my password")
	laptop.press("Clear finished")
	waitForElementText(t, laptop.ctx, "#tasks", "Write the announcement")
	s.Shutdown()
}
