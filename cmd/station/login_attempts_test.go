package main_test

import (
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/sdk/testenv"
)

const clubScript = `
object.access, object.host = "public", "club.example"
local login = require "login"

function GET(_, call)
  local name = login.user(call)
  if not name then return login.page(call) end
  return "<h1>Notes of " .. name .. '</h1><form method="post" action="/logout"><button>Log out</button></form>', 200, "text/html"
end
route("GET /bills", GET)

route("POST /fill", function(request)
  for i = 1, request.count do state.set(request.key .. i, ("x"):rep(request.size)) end
end)`

// launchClub starts a station with a site that uses login.lua, and adds the member ada. It returns the site's URL and ada's cookie.
func launchClub(t *testing.T) (s *station, site, cookie string) {
	t.Helper()
	work, scripts := workFolder(t)
	for file, text := range map[string]string{
		filepath.Join(work, "station.hcl"): "transport \"http\" {\n  listen = \"127.0.0.1:0\"\n  serves = \"objects\"\n  rate = 0\n}\n",
		filepath.Join(scripts, "club.lua"): clubScript,
	} {
		if err := writeNew(file, text); err != nil {
			t.Fatal(err)
		}
	}
	s = launchIn(t, work)
	return s, exampleSite("club", s.door), addMember(t, newClient(), s, "club", "ada")
}

// TestLoginCountsOversizedAttempts sends fields that would make the refusal exceed the response limit, and so roll back the count.
func TestLoginCountsOversizedAttempts(t *testing.T) {
	t.Parallel()
	s, site, _ := launchClub(t)
	for i, field := range []string{"back", "name"} {
		form := url.Values{"name": {"ada"}, "password": {"wrong horse"}}
		form.Set(field, strings.Repeat(`"`, 220_000)) // five bytes each in HTML
		header := map[string]string{"X-Forwarded-For": fmt.Sprint("192.0.2.", i)}
		attempts, status := 0, http.StatusUnauthorized
		for status == http.StatusUnauthorized && attempts <= 20 { // a new period may begin meanwhile
			status = ask(t, newClient(), "POST", site+"/login", form.Encode(), header).status
			attempts++
		}
		if status != http.StatusTooManyRequests || attempts <= 10 {
			t.Errorf("with a long %s, attempt %d got %d", field, attempts, status)
		}
	}
	s.end()
}

// TestLoginWithFullState checks that a password is not checked when there is no room to count the attempt.
func TestLoginWithFullState(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s, site, cookie := launchClub(t)
	keys := 0
	for _, batch := range []string{"count=25&size=250000", "count=1&size=250000", "count=1&size=10000", "count=1&size=400", "count=1&size=0"} {
		for status := http.StatusNoContent; status == http.StatusNoContent; keys++ {
			status = ask(t, newClient(), "POST", site+"/fill", fmt.Sprintf("key=%d-&%s", keys, batch), nil).status
		}
	}
	wrong := logIn(t, site, "ada", "wrong horse", "192.0.2.1", cookie)
	correct := logIn(t, site, "ada", "correct horse", "192.0.2.1", cookie)
	if wrong.status != http.StatusInternalServerError || correct.status != wrong.status {
		t.Errorf("a wrong password got %s, the correct one %s", wrong, correct)
	}
	s.end()
}

// TestBackAfterLogout checks that the browser's history does not show a member's page after logout.
func TestBackAfterLogout(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s, site, _ := launchClub(t)
	ctx := browser(t, chromedp.Flag("host-resolver-rules", "MAP *.example 127.0.0.1"))
	for _, at := range []string{site, siteOf("club", s.door)} { // browsers treat only the second as a secure context
		do(t, ctx, chromedp.Navigate(at+"/bills"),
			chromedp.SendKeys(chromedp.CSS("[name=name]"), "ada"),
			chromedp.SendKeys(chromedp.CSS("[name=password]"), "correct horse\r"))
		shows(t, ctx, "h1", "Notes of ada")
		do(t, ctx, chromedp.Click(chromedp.CSS("button")))
		shows(t, ctx, "h1", "Log in")
		do(t, ctx, chromedp.Evaluate[chromedp.Void]("history.back()"))
		var heading string
		until(t, "the browser has gone back", func() bool {
			var err error
			heading, err = chromedp.Run(ctx, chromedp.Evaluate[string](`location.pathname == "/bills" && document.querySelector("h1").textContent`))
			return err == nil
		})
		if heading != "Log in" {
			t.Errorf("at %s, the Back button shows %q", at, heading)
		}
	}
	s.end()
}
