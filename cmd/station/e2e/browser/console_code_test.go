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
)

// saveSource saves a script as somebody else does who uses the API. Source has the fields of the request.
func saveSource(s *stationtest.Station, object string, source map[string]any) {
	s.T.Helper()
	body, err := json.Marshal(source)
	if err != nil {
		s.T.Fatal(err)
	}
	s.Exchange(http.MethodPut, "/api/objects/"+object+"/source", strings.NewReader(string(body)), http.StatusOK)
}

// answers checks what an object answers.
func answers(s *stationtest.Station, object, want string) {
	s.T.Helper()
	if got := string(s.Fetch(http.MethodGet, "/objects/"+object, http.NoBody, http.StatusOK)); !strings.Contains(got, want) {
		s.T.Errorf("the object %s answers %s, not %s", object, got, want)
	}
}

// TestConsoleFirstObject: a newcomer saves the script that a new object begins with, changes it, and mends a mistake.
func TestConsoleFirstObject(t *testing.T) {
	t.Parallel()
	s := launchSites(t, nil)
	o := newOperator(t, s.URL)
	o.open("o/shop_wishes?path=shop/wishes.lua")
	o.reads("Keeps a list of notes")
	o.keys("s", chromedp.ModifierCtrl)
	o.reads("2 tests passed")
	o.reads("scripts/shop/wishes.lua\nversion 1")
	answers(s, "shop_wishes", `{"notes":[]}`)

	o.write("Script", `function GET() return "Hello" ..`)
	o.reads("Mistake in line 1") // nobody has saved it
	o.keys("s", chromedp.ModifierCtrl)
	answers(s, "shop_wishes", `{"notes":[]}`)
	o.keys(` " Ada" end` + "\r") // the cursor is where it was
	o.keys("s", chromedp.ModifierCtrl)
	o.reads("scripts/shop/wishes.lua\nversion 2")
	answers(s, "shop_wishes", "Hello Ada")
	o.looksGood()
	s.Shutdown()
}

// TestConsoleScriptIsShared: two people change the same script. Whoever has changed nothing sees the new version, and nobody overwrites
// what he has not seen.
func TestConsoleScriptIsShared(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `function GET() return "one" end`})
	o := newOperator(t, s.URL)
	o.open("o/shop")
	o.reads(`return "one"`)
	saveSource(s, "shop", map[string]any{"code": `function GET() return "two" end`})
	o.reads(`return "two"`)

	o.write("Script", `function GET() return "mine" end`)
	saveSource(s, "shop", map[string]any{"code": `function GET() return "theirs" end`})
	o.reads("Version 3 was saved while you were editing.")
	o.keys("s", chromedp.ModifierCtrl)
	o.focus("What did you change?")
	answers(s, "shop", "theirs")
	o.press("Save mine over it")
	o.press("Undo")
	o.reads("changed since version 5")
	answers(s, "shop", "theirs")
	if saved := string(s.Fetch(http.MethodGet, "/api/objects/shop/versions/4", http.NoBody, http.StatusOK)); !strings.Contains(saved, "mine") {
		t.Errorf("version 4 is %s", saved)
	}

	o.keys("s", chromedp.ModifierCtrl)
	o.reads("Version 6 is live")
	o.focus("Undo") // which stays then
	saveSource(s, "shop", map[string]any{"code": `function GET() return "newer" end`})
	o.press("Undo") // would undo theirs, too
	o.reads("The change is of another version")
	answers(s, "shop", "newer")
	o.reads(`return "newer"`)
	o.write("Script", `function GET() return "mine" end`)

	o.open("o/shop") // the edit outlives the page
	o.reads("changed since version 7")
	o.reads(`return "mine"`)
	o.press("Discard")
	o.reads(`return "newer"`)
	s.Shutdown()
}

// TestConsoleWithoutRoom: in a browser that has no room left, the console works, and says that an edit lasts only as long as the page.
func TestConsoleWithoutRoom(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `function GET() return "one" end`})
	o := newOperator(t, s.URL)
	o.open("o/shop")
	o.reads(`return "one"`)
	do(t, o.ctx, chromedp.Evaluate[chromedp.Void](`localStorage.clear()
		for (let text = "x".repeat(1 << 20), n = 0; text; n++) {
			try { localStorage[n] = text } catch { text = text.slice(text.length / 2 + 1) }
		}`))
	o.open("o/shop")
	o.write("Script", `function GET() return "two" end`)
	o.reads("This browser has no room for more edits.")
	o.keys("s", chromedp.ModifierCtrl)
	o.reads("Version 2 is live")
	answers(s, "shop", "two")
	s.Shutdown()
}

// TestConsoleVersions: a page that a script embeds is changed, and goes back. What others have written is text, whatever it contains.
func TestConsoleVersions(t *testing.T) {
	t.Parallel()
	s := launchSites(t, nil)
	const markup = `<img src=x onerror="document.title='attacked'">`
	saveSource(s, "shop", map[string]any{
		"code": `function GET() return embed "page.html" end -- ` + markup, "files": map[string]string{"page.html": "<h1>Open</h1>"},
		"author": markup, "message": markup,
	})
	o := newOperator(t, s.URL)
	o.open("o/shop")
	o.press("page.html")
	o.write("Text of page.html", "<h1>Closed</h1>")
	o.press("Changes")
	o.write("What did you change?", "We are on holiday")
	o.keys("\r")
	o.lacks("changed since")
	answers(s, "shop", "Closed")

	o.press("Versions")
	o.reads("We are on holiday")
	o.reads("by " + markup)
	o.reads("shop/page.html")
	o.open("o/shop/versions/1")
	o.reads("-- " + markup)
	o.looksGood()
	o.press("Go back to version 1")
	o.press("Undo")
	o.reads("3\nRolled back to version 1")
	o.reads("4\nRolled back to version 2")
	answers(s, "shop", "Closed")

	o.press("Code")
	o.press("page.html")
	o.write("Text of page.html", "<h1>Soon</h1>")
	o.press("shop.lua")
	o.write("Script", `function GET() return "No page" end`) // the edit of the page does not hinder that
	o.keys("s", chromedp.ModifierCtrl)
	o.reads("Version 5 is live")
	answers(s, "shop", "No page")
	if title, err := chromedp.Run(o.ctx, chromedp.Title()); err != nil || strings.Contains(title, "attacked") {
		t.Errorf("the page has run a script of the object: %s, %v", title, err)
	}
	s.Shutdown()
}

// TestConsoleErrorsInCode: what the log says of a line stands below it, moves with it, and goes when another version is live.
func TestConsoleErrorsInCode(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function GET(request)\n  return 3 * request.cups\nend"})
	fail := func() { s.Fetch(http.MethodGet, "/objects/shop", http.NoBody, http.StatusInternalServerError) }
	fail()
	o := newOperator(t, s.URL)
	o.open("o/shop")
	const fault = "attempt to perform arithmetic on field 'cups'"
	o.reads(fault)
	fail()
	o.reads("2 × " + fault)
	o.write("Script", "-- Sells cups\nfunction GET(request)\n  return 3 * request.cups\nend")
	o.reads("2 × " + fault)
	do(t, o.ctx, chromedp.KeyEvent(kb.ArrowUp+kb.End+" -- each")) // at the end of a line that has something below it
	o.keys("s", chromedp.ModifierCtrl)
	o.reads("Version 2 is live")
	o.write("Script", "function GET(request)\n  return 3 * (request.cups or 1)\nend")
	o.lacks(fault)
	o.keys("s", chromedp.ModifierCtrl)
	o.lacks("changed since")
	answers(s, "shop", "3")
	s.Shutdown()
}

// lacks waits until the page and its editor do not say something.
func (o operator) lacks(text string) {
	o.t.Helper()
	stationtest.Until(o.t, "the page does not say "+text, func() bool {
		said, err := chromedp.Run(o.ctx, chromedp.Evaluate[string](`document.querySelector("main").innerText + document.querySelector(".editor").shadowRoot.textContent`))
		return err == nil && !strings.Contains(said, text)
	})
}
