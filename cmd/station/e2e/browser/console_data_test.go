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
)

// setKey changes a key as somebody else does who uses the API.
func setKey(s *stationtest.Station, object, key, value string) {
	s.T.Helper()
	s.Exchange(http.MethodPut, "/api/objects/"+object+"/state?key="+url.QueryEscape(key), strings.NewReader(value), http.StatusOK)
}

// hasKey checks what the station has of a key.
func hasKey(s *stationtest.Station, object, key, value string) {
	s.T.Helper()
	path := "/api/objects/" + object + "/state?key=" + url.QueryEscape(key)
	if got := string(s.Fetch(http.MethodGet, path, http.NoBody, http.StatusOK)); !strings.HasSuffix(strings.TrimSpace(got), ":"+value+"}}") {
		s.T.Errorf("the key %q is %s, not %s", key, got, value)
	}
}

// TestConsoleStateIsShared: two people change the same value. Neither overwrites what he has not seen, and each can take his change back.
func TestConsoleStateIsShared(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function GET() return 1 end"})
	setKey(s, "shop", "price", "5")
	o := newOperator(t, s.URL)
	o.open("o/shop/state")
	o.press("price")
	o.write("Value as JSON", "{\n  \"ü\": }")
	o.keys("\r", chromedp.ModifierCtrl)
	o.reads("Line 2, column 8")

	o.write("Value as JSON", "6")
	setKey(s, "shop", "price", "7")
	o.keys("\r", chromedp.ModifierCtrl)
	o.reads("Somebody has changed it meanwhile:")
	hasKey(s, "shop", "price", "7")
	o.press("Replace it by mine")
	o.reads("price is saved")
	o.focus("Undo") // which stays then
	hasKey(s, "shop", "price", "6")
	if tries, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool](`!!document.querySelector("[aria-pressed=true]")`)); err != nil || tries {
		t.Errorf("Ctrl-Enter has also tried a call, %v", err)
	}
	o.press("Undo")
	o.reads("price\t7")
	hasKey(s, "shop", "price", "7")

	o.press("price")
	o.write("Value as JSON", "9007199254740993") // which JavaScript cannot count to
	o.keys("\r", chromedp.ModifierCtrl)
	o.reads(`price	"9007199254740993"`)
	o.focus("Undo")
	setKey(s, "shop", "price", "8")
	o.press("Undo")
	o.reads("somebody has changed it")
	hasKey(s, "shop", "price", "8")
	s.Shutdown()
}

// TestConsoleStateIsSlow: while a value is being saved, somebody writes another one. Nothing closes it, and Escape does not lose it. No
// button is pressed in vain.
func TestConsoleStateIsSlow(t *testing.T) {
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
	o.write("Value as JSON", "6")
	o.keys("\r", chromedp.ModifierCtrl)
	o.press("name")
	o.write("Value as JSON", `"Bob"`)
	do(t, o.ctx, chromedp.Evaluate[chromedp.Void]("goOn()"))
	o.reads("price is saved")
	o.reads("name not saved")
	do(t, o.ctx, chromedp.KeyEvent(kb.Escape))
	o.open("o/shop/state") // what was typed outlives the page
	o.press("name")
	o.reads("name not saved")
	o.focus("Value as JSON")
	o.keys("\r", chromedp.ModifierCtrl)
	o.reads("name is saved")
	hasKey(s, "shop", "price", "6")
	hasKey(s, "shop", "name", `"Bob"`)

	o.press("price")
	o.write("Value as JSON", "8")
	setKey(s, "shop", "price", "7")
	o.reads("Somebody has changed it meanwhile:")
	do(t, o.ctx, hold)
	o.keys("\r", chromedp.ModifierCtrl)
	do(t, o.ctx, chromedp.Evaluate[chromedp.Void]("setTimeout(goOn, 1000)"))
	o.press("Replace it by mine") // which can be pressed once the station has refused the other one
	o.reads("price\t8")
	s.Shutdown()
}

// TestConsoleStateIsLarge: of many keys the newest stand on top, and others come as they are asked for. What a key says stays text.
func TestConsoleStateIsLarge(t *testing.T) {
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
	o.reads("000250\t250\ttea")
	setKey(s, "shop", "order:000251", `{ "item": "soap", "count": 1 }`)
	o.reads("000251\t1\tsoap")
	o.press("Show all")
	o.at("/state?prefix=order%3A")
	o.reads("000152\t")
	o.press("Next page")
	o.reads("000052\t")
	if rows, err := chromedp.Run(o.ctx, chromedp.Evaluate[int](`document.querySelectorAll("tbody tr").length`)); err != nil || rows != 100 {
		t.Errorf("the page has %d rows, %v", rows, err)
	}

	o.open("o/shop/state?key=" + url.QueryEscape(odd))
	o.write("Value as JSON", `"<b>2</b>"`)
	o.keys("\r", chromedp.ModifierCtrl)
	o.reads(odd + " is saved")
	hasKey(s, "shop", odd, `"<b>2</b>"`)
	o.press("Close") // the note, which has an Undo, too
	o.press(odd[len("a:"):])
	later := func(script string) { // the test says when a note has been there for long enough
		t.Helper()
		if _, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool](script+"; true")); err != nil {
			t.Fatal(err)
		}
	}
	later(`{ const soon = setTimeout; late = []; setTimeout = (act, ms) => (ms == 10e3 ? late.push(act) : soon(act, ms)) }`)
	o.press("Delete")
	o.reads(odd + " is deleted")
	s.Exchange(http.MethodGet, "/api/objects/shop/state?key="+url.QueryEscape(odd), http.NoBody, http.StatusNotFound)
	o.focus("Undo")
	later("late.splice(0).forEach(act => act())")
	o.press("Undo") // a note stays while somebody is there
	o.press(odd[len("a:"):])
	o.focus("Value as JSON")
	hasKey(s, "shop", odd, `"<b>2</b>"`)
	o.looksGood()
	s.Shutdown()
}

// TestConsoleFiles: a file is uploaded, looked at, replaced and deleted. A page among them is shown as text. An upload that has failed stays
// in the list.
func TestConsoleFiles(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function GET() return 1 end"})
	page := filepath.Join(t.TempDir(), "page.html")
	o := newOperator(t, s.URL)
	upload := func(text string) {
		if err := os.WriteFile(page, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		do(t, o.ctx, chromedp.SetUploadFiles(chromedp.CSS("[type=file]"), []string{page})) // the browser's window for it has no keys here
	}
	o.open("o/shop/files")
	o.reads("This object has no files yet")
	upload("<b>one</b>")
	o.press("page.html")
	o.reads("<b>one</b>")
	upload("<b>two</b>")
	o.press("Replace the file")
	o.reads("<b>two</b>")
	o.looksGood()
	o.press("Delete")
	o.press("Delete the file")
	o.reads("This object has no files yet")

	page = filepath.Join(t.TempDir(), strings.Repeat("long", 55)+".txt") // longer than the station takes
	upload("not lost")
	o.press("Try " + filepath.Base(page) + " again")
	o.press("Forget " + filepath.Base(page))
	s.Exchange(http.MethodDelete, "/api/objects/shop", nil, http.StatusOK)
	o.reads("Somebody has deleted shop, or its file") // no key that is pressed now saves a new one
	s.Shutdown()
}
