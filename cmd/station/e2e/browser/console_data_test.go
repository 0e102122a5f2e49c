//go:build browser

package browser_test

import (
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// setKey sets a key through the API, as another user would.
func setKey(s *stationtest.Station, object, key, value string) {
	s.T.Helper()
	s.Exchange(http.MethodPut, "/api/objects/"+object+"/state?key="+url.QueryEscape(key), strings.NewReader(value), http.StatusOK)
}

// readKey returns the API's response for a key, and reports whether the key has the given JSON value.
func readKey(s *stationtest.Station, object, key, value string) (response string, ok bool) {
	got := stationtest.Get(s.T.Context(), http.DefaultClient, s.URL+"/api/objects/"+object+"/state?key="+url.QueryEscape(key))
	return got.Body, got.Status == http.StatusOK && strings.HasSuffix(strings.TrimSpace(got.Body), ":"+value+"}}")
}

// checkKey checks that a key has the given JSON value.
func checkKey(s *stationtest.Station, object, key, value string) {
	s.T.Helper()
	if got, ok := readKey(s, object, key, value); !ok {
		s.T.Errorf("key %q: got %s, want %s", key, got, value)
	}
}

// waitForKey waits until a key has the given JSON value. Use it while the console's request may still be in flight.
func waitForKey(s *stationtest.Station, object, key, value string) {
	s.T.Helper()
	testenv.Until(s.T, "the key "+key+" is "+value, func() bool {
		_, ok := readKey(s, object, key, value)
		return ok
	})
}

// TestConsoleConcurrentStateEdits has two users edit the same value. Neither user can overwrite a value without seeing it first,
// and a save can be undone.
func TestConsoleConcurrentStateEdits(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function GET() return 1 end"})
	setKey(s, "shop", "price", "5")
	o := newOperator(t, s.URL)
	o.open("o/shop/state")
	o.press("price")
	editor := o.write("Value as JSON", "{\n  \"ü\": }")
	o.keysOn(editor, "\r", chromedp.ModifierCtrl)
	o.waitForText("Line 2, column 8")

	o.write("Value as JSON", "6")
	setKey(s, "shop", "price", "7")
	o.keysOn(editor, "\r", chromedp.ModifierCtrl)
	o.waitForText("Changed while you were editing:")
	checkKey(s, "shop", "price", "7")
	o.press("Overwrite")
	o.waitForText("Saved price.")
	o.focus("Undo") // a notification stays open while it has focus
	checkKey(s, "shop", "price", "6")
	if tries, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool](`!!document.querySelector("[aria-pressed=true]")`)); err != nil || tries {
		t.Errorf("Ctrl-Enter also started a dry run, %v", err)
	}
	o.waitForRow("price 6") // the table briefly shows 7, the value from before the save
	o.press("Undo")
	o.waitForRow("price 7")
	checkKey(s, "shop", "price", "7")

	o.press("price")
	o.write("Value as JSON", "9007199254740993") // too large for a JavaScript number
	o.keysOn(editor, "\r", chromedp.ModifierCtrl)
	o.waitForRow(`price "9007199254740993"`)
	o.focus("Undo")
	setKey(s, "shop", "price", "8")
	o.press("Undo")
	o.waitForText("has changed since you read it")
	checkKey(s, "shop", "price", "8")
	s.Shutdown()
}

// TestConsoleSlowStateSave edits a second value while the first is still being saved. The late response must not close the editor, Escape
// must not discard the edit, and no button press may be ignored.
func TestConsoleSlowStateSave(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function GET() return 1 end"})
	setKey(s, "shop", "name", `"Ada"`)
	setKey(s, "shop", "price", "5")
	o := newOperator(t, s.URL)
	o.open("o/shop/state")
	hold := chromedp.Evaluate[chromedp.Void](`{
		const send = fetch
		const later = new Promise(go => (window.goOn = go))
		window.fetch = async (path, options) => (options?.method == "PUT" && (await later), send(path, options))
	}`)
	do(t, o.ctx, hold)
	o.press("price")
	editor := o.write("Value as JSON", "6")
	o.keysOn(editor, "\r", chromedp.ModifierCtrl)
	o.press("name")
	o.write("Value as JSON", `"Bob"`)
	do(t, o.ctx, chromedp.Evaluate[chromedp.Void]("goOn()"))
	o.waitForText("Saved price.")
	o.waitForText("name unsaved")
	o.keysOn(editor, kb.Escape)
	o.open("o/shop/state") // the edit survives a reload
	o.press("name")
	o.waitForText("name unsaved")
	o.focus("Value as JSON")
	o.keysOn(editor, "\r", chromedp.ModifierCtrl)
	o.waitForText("Saved name.")
	checkKey(s, "shop", "price", "6")
	checkKey(s, "shop", "name", `"Bob"`)

	o.press("price")
	o.write("Value as JSON", "8")
	setKey(s, "shop", "price", "7")
	o.waitForText("Changed while you were editing:")
	do(t, o.ctx, hold)
	o.keysOn(editor, "\r", chromedp.ModifierCtrl)
	do(t, o.ctx, chromedp.Evaluate[chromedp.Void]("setTimeout(goOn, 1000)"))
	o.press("Overwrite") // the button is enabled once the station has rejected the first save
	o.waitForRow("price 8")
	s.Shutdown()
}

// TestConsoleLargeState checks that the newest keys are listed first, that the rest load on demand, and that keys are displayed as text.
func TestConsoleLargeState(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `function POST()
		for i = 1, 250 do state.set(string.format("order:%06d", i), { item = "tea", count = i }) end
		return "filled"
	end`})
	s.Exchange(http.MethodPost, "/objects/shop", http.NoBody, http.StatusOK)
	const odd = `a::<img src=x onerror="alert(1)"> 50%/ü&key=b#c`
	setKey(s, "shop", odd, "1")
	o := newOperator(t, s.URL)
	o.open("o/shop/state")
	o.waitForRow("000250 250 tea")
	setKey(s, "shop", "order:000251", `{ "item": "soap", "count": 1 }`)
	o.waitForRow("000251 1 soap")
	o.press("Show all")
	o.waitForURL("/state?prefix=order%3A")
	o.waitForRow("000152 152 tea")
	o.press("Next page")
	o.waitForRow("000052 52 tea")
	if rows, err := chromedp.Run(o.ctx, chromedp.Evaluate[int](`document.querySelectorAll("tbody tr").length`)); err != nil || rows != 100 {
		t.Errorf("got %d rows, %v; want 100", rows, err)
	}

	o.open("o/shop/state?key=" + url.QueryEscape(odd))
	editor := o.write("Value as JSON", `"<b>2</b>"`)
	o.keysOn(editor, "\r", chromedp.ModifierCtrl)
	o.waitForText("Saved " + odd)
	checkKey(s, "shop", odd, `"<b>2</b>"`)
	o.press("Close") // close the notification, which also has an Undo button
	o.press(odd[len("a:"):])
	later := func(script string) { // lets the test control when notifications expire
		t.Helper()
		if _, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool](script+"; true")); err != nil {
			commandFailed(t, err)
		}
	}
	later(`{ const soon = setTimeout; late = []; setTimeout = (act, ms) => (ms == 10e3 ? late.push(act) : soon(act, ms)) }`)
	o.press("Delete")
	o.waitForText("Deleted " + odd)
	s.Exchange(http.MethodGet, "/api/objects/shop/state?key="+url.QueryEscape(odd), http.NoBody, http.StatusNotFound)
	o.focus("Undo")
	later("late.splice(0).forEach(act => act())")
	o.press("Undo") // a notification stays open while it has focus
	waitForKey(s, "shop", odd, `"<b>2</b>"`)
	o.press(odd[len("a:"):])
	o.focus("Value as JSON")
	o.checkAccessibility()
	s.Shutdown()
}

// TestConsoleFiles uploads, previews, replaces and deletes a file. An HTML file is displayed as text, and a failed upload stays in
// the list.
func TestConsoleFiles(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function GET() return 1 end"})
	page := filepath.Join(t.TempDir(), "page.html")
	o := newOperator(t, s.URL)
	upload := func(text string) {
		if err := os.WriteFile(page, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		do(t, o.ctx, chromedp.SetUploadFiles(chromedp.CSS("[type=file]"), []string{page})) // headless Chromium has no file picker
	}
	o.open("o/shop/files")
	o.waitForText("This object has no files yet")
	o.waitForText("0 of 100,000 files")
	upload("<b>one</b>")
	o.waitForText("1 of 100,000 files")
	o.waitForText("10 B of 1.0 GiB")
	o.press("page.html")
	o.waitForText("<b>one</b>")
	upload("<b>two</b>")
	o.press("Replace file")
	o.waitForText("<b>two</b>")
	o.checkAccessibility()
	o.press("Delete")
	o.press("Delete file")
	o.waitForText("This object has no files yet")

	page = filepath.Join(t.TempDir(), strings.Repeat("long", 55)+".txt") // exceeds the file name limit
	upload("not lost")
	o.press("Retry " + filepath.Base(page))
	o.press("Dismiss " + filepath.Base(page))
	s.Exchange(http.MethodDelete, "/api/objects/shop", nil, http.StatusOK)
	o.waitForText("shop or its script file was deleted") // this prevents a stray keystroke from recreating the object
	s.Shutdown()
}

func TestConsoleCollapsesLoginKeys(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"club": `function POST()
  state.set("login:user:ada", { name = "ada", password = "secret-hash" })
  state.set("news:1", { name = "ada", title = "Summer party" })
end`})
	s.Fetch(http.MethodPost, "/objects/club", http.NoBody, http.StatusNoContent)
	o := newOperator(t, s.URL)
	const shown = `(document.body.innerText + document.querySelector(".edit textarea")?.value).includes("secret-hash")`
	for _, c := range []struct{ page, expand string }{
		{"state", "login"},
		{"state?search=ada", "Show login data"},
		{"history", "Show login data"},
	} {
		o.open("o/club/" + c.page)
		o.waitForText("Summer party")
		waitForCondition(t, o.ctx, c.page+" hides the hash", "!"+shown)
		o.checkAccessibility()
		o.press(c.expand)
		waitForCondition(t, o.ctx, c.page+" shows the hash", shown)
	}
}
