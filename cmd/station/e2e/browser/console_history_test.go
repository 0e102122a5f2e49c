//go:build browser

package browser_test

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
)

const clubScript = `
function PUT(request)
  local member = state.get("user:" .. request.name, { logins = 0 })
  member.email = request.email or member.email
  member.logins = member.logins + 1
  state.set("user:" .. request.name, member)
end

function GET()
  local ada, bob = state.get("user:ada"), state.get("user:bob")
  return ada.email .. " " .. ada.logins .. ", " .. bob.email
end
`

const damagingScript = clubScript + `
function POST()
  for _, key in ipairs({ "user:ada", "user:bob" }) do
    local member = state.get(key)
    member.email = "lost"
    state.set(key, member)
  end
end
`

// deployFiles deploys a release through the API.
func deployFiles(t *testing.T, s *stationtest.Station, release apitypes.DeployRequest) {
	t.Helper()
	body, err := json.Marshal(release)
	if err != nil {
		t.Fatal(err)
	}
	s.Fetch(http.MethodPost, "/api/deployments", bytes.NewReader(body), http.StatusOK)
}

// TestConsoleUndo finds a bad version's changes in a key's history, undoes them, and reverses the undo. It then undoes a single call and
// all changes since an earlier time.
func TestConsoleUndo(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"club": clubScript})
	put := func(query string) { s.Fetch(http.MethodPut, "/objects/club?"+query, http.NoBody, http.StatusNoContent) }
	put("name=ada&email=ada@example.com")
	put("name=bob&email=bob@example.com")
	beforeDamage := time.Now()
	deployFiles(t, s, apitypes.DeployRequest{Files: map[string]string{"club.lua": damagingScript}, Force: true})
	s.Fetch(http.MethodPost, "/objects/club", http.NoBody, http.StatusNoContent)
	deployFiles(t, s, apitypes.DeployRequest{Rollback: true})
	put("name=ada")

	o := newOperator(t, s.URL)
	o.open("o/club/state?key=user:bob")
	o.waitForText("by version 2")
	o.checkAccessibility()
	put("name=bob&email=bob@new.example")
	o.waitForText("by version 3")

	o.open("o/club/versions/2")
	o.press("Undo its data changes…")
	o.waitForText("This undo is refused because of 1 conflict")
	o.waitForNoText("Change 1 key")
	o.checkAccessibility()
	o.press("Undo only the records without conflicts…")
	o.waitForText("1 conflict, left unchanged")
	o.write("Field", "name")
	o.waitForNoText("Change 1 key") // the preview no longer matches the form
	o.keysOn("Field", "\r")
	o.waitForText("There is nothing to change.")
	o.keysOn(o.write("Field", "email"), "\r")
	o.waitForText("1 key to change")
	o.checkAccessibility()
	checkResponse(s, "club", "lost 2, bob@new.example")
	o.press("Change 1 key")
	o.waitForText("station undo club --request")
	checkResponse(s, "club", "ada@example.com 2, bob@new.example")
	o.checkAccessibility()

	o.press("Reverse…")
	o.press("Change 1 key")
	o.waitForText("To reverse this undo")
	checkResponse(s, "club", "lost 2, bob@new.example")

	o.open("o/club/calls")
	o.press("POST /")
	o.waitForText("State changes")
	o.press("Undo this call…")
	o.waitForText("refused because of 2 conflicts") // the undo and its reversal are later changes
	o.press("Undo the later requests too…")
	o.waitForText("2 keys to change")
	put("name=ada&email=ada@new.example") // after the preview, so the undo must not overwrite it
	o.press("Change 2 keys")
	o.waitForText("refused because of 1 conflict")
	checkResponse(s, "club", "ada@new.example 3, bob@new.example")
	o.press("Undo to the time before these changes…")
	o.waitForText("discards any changes that are made after this preview")
	o.press("Change 2 keys")
	o.press("Reverse…")
	checkResponse(s, "club", "ada@example.com 1, bob@example.com")
	o.press("Change 2 keys")
	o.waitForText("To reverse this undo")
	checkResponse(s, "club", "ada@new.example 3, bob@new.example")

	o.press("Back to the history")
	o.waitForText("by operator")
	o.checkAccessibility()
	o.open("o/club/history/undo?to=" + url.QueryEscape(beforeDamage.Format(time.RFC3339Nano)))
	o.keysOn(o.write("Key prefix", "user:a"), "\r") // submitting the form keeps the time's milliseconds
	o.press("Change 1 key")
	o.waitForText("To reverse this undo")
	checkResponse(s, "club", "ada@example.com 1, bob@new.example")
	s.Shutdown()
}

// TestConsoleDeployments checks that new deployments appear in the console and that their diffs can be viewed.
func TestConsoleDeployments(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"other": "function GET() end"})
	o := newOperator(t, s.URL)
	o.open("")
	o.press("Deployments")
	o.waitForText("No deployments yet")

	padding := strings.Repeat("-- padding\n", 20)
	files := map[string]string{
		"lib/money.lua": "-- old comment\n" + padding + "return { fee = 1 }", // the removed line looks like a diff header
		"till.lua":      "local money = require 'money'\nfunction GET() return 'fee ' .. money.fee end\n",
	}
	deployFiles(t, s, apitypes.DeployRequest{Files: files, Message: "First release", Commit: "3f2a1bc"})
	o.waitForText("3f2a1bc")
	o.waitForText("return { fee = 1 }")

	files["lib/money.lua"] = padding + "return { fee = 2 }"
	deployFiles(t, s, apitypes.DeployRequest{Files: files, Message: markup})
	o.waitForText("relink")
	o.waitForText("return { fee = 2 }")
	const changedLines = `[...document.querySelectorAll(".diff :is(.minus, .plus)")]
		.map(row => [...row.cells].map(c => c.textContent).join("|"))`
	got := strings.Join(evaluate[[]string](o, changedLines), "\n")
	if want := "1||−|-- old comment\n22||−|return { fee = 1 }\n|21|+|return { fee = 2 }"; got != want {
		t.Errorf("the diff shows\n%s\nwant\n%s", got, want)
	}
	if made, err := chromedp.Run(o.ctx, chromedp.Evaluate[[]string](foreignElements)); err != nil || len(made) > 0 {
		t.Errorf("the page rendered markup as %q, %v", made, err)
	}
	o.checkAccessibility()

	deployFiles(t, s, apitypes.DeployRequest{Rollback: true})
	o.press("deployment 2")
	o.waitForText("Rolled back by")
	o.press("Version 2 of till.lua")
	o.waitForText("Runs with lib_money version 2")
	s.Shutdown()
}

// TestConsoleRollbackPastMigration checks that a deployment shows its project, and that going back past its migration needs confirmation.
func TestConsoleRollbackPastMigration(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"other": "function GET() end"})
	for _, script := range []string{
		"function GET() return 'euros' end",
		"object.migrations = { 'to_cents' }\nfunction to_cents() end\nfunction GET() return 'cents' end",
	} {
		deployFiles(t, s, apitypes.DeployRequest{Project: "bakery", Files: map[string]string{"till.lua": script}})
	}
	o := newOperator(t, s.URL)
	o.open("")
	o.press("Deployments")
	o.waitForText("bakery")
	o.open("o/till/versions/1")
	o.press("Roll back to version 1")
	o.waitForText("Go back past a migration?")
	checkResponse(s, "till", "cents")
	o.press("Force the rollback")
	o.waitForText("is not reversed")
	checkResponse(s, "till", "euros")
	s.Shutdown()
}

func TestConsoleSavePastMigration(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"till": `object.migrations = { "m" } function m() end function GET() return "cents" end`})
	o := newOperator(t, s.URL)
	o.open("o/till")
	o.waitForText("cents")
	o.write("Script", `function GET() return "euros" end`)
	o.keys("s", chromedp.ModifierCtrl)
	o.waitForText("Go back past a migration?")
	checkResponse(s, "till", "cents")
	o.press("Force the save")
	o.waitForText("is not reversed")
	checkResponse(s, "till", "euros")
	s.Shutdown()
}
