//go:build browser

package browser_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// saveSource saves a script through the API, as another user would. source is the request body.
func saveSource(s *stationtest.Station, object string, source map[string]any) {
	s.T.Helper()
	body, err := json.Marshal(source)
	if err != nil {
		s.T.Fatal(err)
	}
	s.Exchange(http.MethodPut, "/api/objects/"+object+"/source", strings.NewReader(string(body)), http.StatusOK)
}

// checkResponse checks that an object's response to GET contains want.
func checkResponse(s *stationtest.Station, object, want string) {
	s.T.Helper()
	if got := string(s.Fetch(http.MethodGet, "/objects/"+object, http.NoBody, http.StatusOK)); !strings.Contains(got, want) {
		s.T.Errorf("GET %s: got %s, want %s", object, got, want)
	}
}

// TestConsoleFirstObject saves the starter script of a new object, edits it, and fixes a syntax error.
func TestConsoleFirstObject(t *testing.T) {
	t.Parallel()
	s := launchSites(t, nil)
	o := newOperator(t, s.URL)
	o.open("o/shop_wishes?path=shop/wishes.lua")
	o.waitForText("Keeps a list of notes")
	o.keys("s", chromedp.ModifierCtrl)
	o.waitForText("2 tests passed")
	o.waitForText("scripts/shop/wishes.lua\nversion 1")
	checkResponse(s, "shop_wishes", `{"notes":[]}`)

	o.write("Script", `function GET() return "Hello" ..`)
	o.waitForText("Error on line 1") // reported before the script is saved
	o.keys("s", chromedp.ModifierCtrl)
	checkResponse(s, "shop_wishes", `{"notes":[]}`)
	o.keys(` " Ada" end` + "\r") // the cursor has not moved
	o.keys("s", chromedp.ModifierCtrl)
	o.waitForText("scripts/shop/wishes.lua\nversion 2")
	checkResponse(s, "shop_wishes", "Hello Ada")
	o.checkAccessibility()
	s.Shutdown()
}

// TestConsoleConcurrentScriptEdits has two users edit the same script. An editor with no unsaved changes must show the new version, and
// neither user can overwrite a version without seeing it first.
func TestConsoleConcurrentScriptEdits(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `function GET() return "one" end`})
	o := newOperator(t, s.URL)
	o.open("o/shop")
	o.waitForText(`return "one"`)
	saveSource(s, "shop", map[string]any{"code": `function GET() return "two" end`})
	o.waitForText(`return "two"`)

	o.write("Script", `function GET() return "mine" end`)
	saveSource(s, "shop", map[string]any{"code": `function GET() return "theirs" end`})
	o.waitForText("Version 3 was saved while you were editing.")
	o.keys("s", chromedp.ModifierCtrl)
	o.focus("Describe your changes")
	checkResponse(s, "shop", "theirs")
	o.press("Overwrite")
	o.press("Roll back")
	o.waitForText("edited since version 5")
	checkResponse(s, "shop", "theirs")
	saved := string(s.Fetch(http.MethodGet, "/api/objects/shop/versions/4", http.NoBody, http.StatusOK))
	if !strings.Contains(saved, "mine") {
		t.Errorf("version 4 is %s", saved)
	}

	o.keys("s", chromedp.ModifierCtrl)
	o.waitForText("Version 6 is live")
	o.focus("Roll back") // a notification stays open while it has focus
	saveSource(s, "shop", map[string]any{"code": `function GET() return "newer" end`})
	o.press("Roll back") // must fail, because it would also roll back the other user's save
	o.waitForText("is not based on its newest version")
	checkResponse(s, "shop", "newer")
	o.waitForText(`return "newer"`)
	o.write("Script", `function GET() return "mine" end`)

	o.open("o/shop") // the edit survives a reload
	o.waitForText("edited since version 7")
	o.waitForText(`return "mine"`)
	o.press("Discard")
	o.waitForText(`return "newer"`)
	s.Shutdown()
}

// TestConsoleStorageFull checks that the console works when localStorage is full, and warns that edits will not survive a reload.
func TestConsoleStorageFull(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `function GET() return "one" end`})
	o := newOperator(t, s.URL)
	o.open("o/shop")
	o.waitForText(`return "one"`)
	do(t, o.ctx, chromedp.Evaluate[chromedp.Void](`localStorage.clear()
		for (let text = "x".repeat(1 << 20), n = 0; text; n++) {
			try { localStorage[n] = text } catch { text = text.slice(text.length / 2 + 1) }
		}`))
	o.open("o/shop")
	o.write("Script", `function GET() return "two" end`)
	o.waitForText("Browser storage is full.")
	o.keys("s", chromedp.ModifierCtrl)
	o.waitForText("Version 2 is live")
	checkResponse(s, "shop", "two")
	s.Shutdown()
}

// TestConsoleVersions edits an embedded page and rolls it back. Markup from other users must be displayed as text.
func TestConsoleVersions(t *testing.T) {
	t.Parallel()
	s := launchSites(t, nil)
	const markup = `<img src=x onerror="document.title='attacked'">`
	saveSource(s, "shop", map[string]any{
		"code": `function GET() return embed "page.html" end -- ` + markup, "files": map[string]string{"page.html": "<h1>Open</h1>"},
		"message": markup,
	})
	o := newOperator(t, s.URL)
	o.open("o/shop")
	o.press("page.html")
	o.write("Contents of page.html", "<h1>Closed</h1>")
	o.press("Changes")
	message := o.write("Describe your changes", "We are on holiday")
	o.keysOn(message, "\r")
	o.waitForNoText("edited since")
	checkResponse(s, "shop", "Closed")

	o.press("Versions")
	o.waitForText("We are on holiday")
	o.waitForText(markup)
	o.waitForText("by operator")
	o.waitForText("shop/page.html")
	o.open("o/shop/versions/1")
	o.waitForText("-- " + markup)
	o.checkAccessibility()
	o.press("Roll back to version 1")
	o.press("Reverse")
	o.waitForText("3\nRolled back to version 1")
	o.waitForText("4\nRolled back to version 2")
	checkResponse(s, "shop", "Closed")

	o.press("Code")
	o.press("page.html")
	o.write("Contents of page.html", "<h1>Soon</h1>")
	o.press("shop.lua")
	o.write("Script", `function GET() return "No page" end`) // the pending edit of the page must not block this save
	o.keys("s", chromedp.ModifierCtrl)
	o.waitForText("Version 5 is live")
	checkResponse(s, "shop", "No page")
	if title, err := chromedp.Run(o.ctx, chromedp.Title()); err != nil || strings.Contains(title, "attacked") {
		t.Errorf("the console ran the object's markup: title %s, %v", title, err)
	}
	s.Shutdown()
}

// TestConsoleErrorsInCode checks that a logged error appears below the source line that caused it, moves with that line, and
// disappears once a new version is live.
func TestConsoleErrorsInCode(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function GET(request)\n  return 3 * request.cups\nend"})
	fail := func() { s.Fetch(http.MethodGet, "/objects/shop", http.NoBody, http.StatusInternalServerError) }
	fail()
	o := newOperator(t, s.URL)
	o.open("o/shop")
	const fault = "attempt to perform arithmetic on field 'cups'"
	o.waitForText(fault)
	fail()
	o.waitForText("2 × " + fault)
	o.write("Script", "-- Sells cups\nfunction GET(request)\n  return 3 * request.cups\nend")
	o.waitForText("2 × " + fault)
	do(t, o.ctx, chromedp.KeyEvent(kb.ArrowUp+kb.End+" -- each")) // type at the end of the line above the error
	o.keys("s", chromedp.ModifierCtrl)
	o.waitForText("Version 2 is live")
	o.write("Script", "function GET(request)\n  return 3 * (request.cups or 1)\nend")
	o.waitForNoText(fault)
	o.keys("s", chromedp.ModifierCtrl)
	o.waitForNoText("edited since")
	checkResponse(s, "shop", "3")
	s.Shutdown()
}

// waitForNoText waits until neither the page nor its editor contains the given text.
func (o operator) waitForNoText(text string) {
	o.t.Helper()
	const pageText = `document.querySelector("main").innerText + (document.querySelector(".editor")?.shadowRoot.textContent ?? "")`
	testenv.Until(o.t, "the page does not contain "+text, func() bool {
		content, err := chromedp.Run(o.ctx, chromedp.Evaluate[string](pageText))
		return err == nil && !strings.Contains(content, text)
	})
}

// TestConsoleWarnings checks that the editor shows the checker's warnings below their lines, for the live script and for a draft.
func TestConsoleWarnings(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"clock": "function GET()\n  return os.exit()\nend"})
	o := newOperator(t, s.URL)
	o.open("o/clock")
	o.waitForText("return os.exit()" + "os.exit does not exist. Scripts cannot reach the operating system." + "end") // without line breaks

	o.write("Script", `function get() return html.render(embed "page.html") end`)
	o.waitForText("there is no file clock/page.html")
	o.press("page.html")
	o.write("Contents of page.html", "{{#open}}")
	o.waitForText("{{#open}}" + "template: {{#open}} is never closed")
	o.waitForText("clock.lua:1: the function 'get' does not handle requests. Did you mean 'GET'?")
	o.checkAccessibility()

	o.keys("s", chromedp.ModifierCtrl) // warnings do not prevent a save
	o.waitForText("Version 2 is live")
	s.Shutdown()
}
