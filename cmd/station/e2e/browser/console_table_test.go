//go:build browser

package browser_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// waitForRow waits for a table row that matches cells, a space-separated list of cell values.
func (o operator) waitForRow(cells string) {
	o.t.Helper()
	waitForCondition(o.t, o.ctx, "the table has the row "+cells, `[...document.querySelectorAll("tr")].some(
		row => [...row.cells].map(cell => cell.textContent).join(" ").trim() == `+"`"+cells+"`)")
}

// TestConsoleQueries searches, sorts, filters, pages through and exports a table that spans several pages.
func TestConsoleQueries(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `function POST()
		for i = 2, 250 do state.set(("order:%03d"):format(i), { item = "tea", total = i }) end
		state.set("order:001", { item = "Café", total = 999, ["p.s."] = "=rare" }, { ttl = 7200 })
		return "filled"
	end`})
	s.Exchange(http.MethodPost, "/objects/shop", http.NoBody, http.StatusOK)
	o := newOperator(t, s.URL)
	o.open("o/shop/state?prefix=order:")
	o.waitForText("1–100 of 250 rows")
	o.waitForRow("key ↓ item p.s. total") // only a row on the last page has p.s.
	o.press("total")
	o.waitForRow("002 tea – 2")
	o.press("Next page")
	o.waitForText("101–200 of 250 rows")
	o.write("Search values", "CAFE")
	o.waitForRow("001 Café =rare 999 in 2 h")
	do(t, o.ctx, navigateBy("history.back()"))
	o.waitForText("101–200 of 250 rows")

	o.press("Add filter")
	o.choose("Field", "total")
	o.choose("Operator", ">")
	o.keysOn(o.write("Compare with", "100"), "\r")
	o.waitForText("1–100 of 151 rows")
	address, err := chromedp.Run(o.ctx, chromedp.Location())
	if err != nil {
		commandFailed(t, err)
	}
	o.visitor.open(address)
	o.waitForRow("101 tea – 101")
	setKey(s, "shop", "order:251", `{"total": 100.5}`)
	o.waitForText("1–100 of 152 rows")

	do(t, o.ctx, chromedp.Evaluate[chromedp.Void](`HTMLAnchorElement.prototype.click = () => {}
		URL.createObjectURL = blob => ((window.exported = blob), "")`))
	o.press("Export CSV")
	waitForCondition(t, o.ctx, "the file is complete", "!!window.exported")
	file, err := chromedp.Run(o.ctx, chromedp.Evaluate[string]("exported.text()", chromedp.EvalAwaitPromise))
	if err != nil || strings.Count(file, "\r\n") != 153 || !strings.Contains(file, "order:250,tea,,250,\r\norder:001,Café,'=rare,999,2") {
		t.Errorf("got the file %q, %v", file, err)
	}
	o.press("Add filter")
	o.checkAccessibility()
	o.press("Remove filter total > 100")
	o.waitForText("of 251 rows")
	o.press("Add filter")
	o.choose("Field", "item")
	o.choose("Operator", "is")
	o.press("Apply")
	o.waitForRow("251 100.5")
	o.press("Remove filter item is null")
	s.Shutdown()
}

// TestConsoleEditField edits a field while another user changes the same row.
func TestConsoleEditField(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function GET() return 1 end"})
	row := func(code, visits string) string {
		return `{"code":"` + code + `","list":[],"map":{},"visits":` + visits + `}`
	}
	setKey(s, "shop", "user:1", row("a", "1"))
	o := newOperator(t, s.URL)
	o.open("o/shop/state?prefix=user:")
	o.keysOn("1", kb.ArrowRight)
	o.waitForFocus("a")
	o.keys("\r")
	o.keysOn("code of user:1", kb.Escape)
	o.waitForFocus("a")
	o.keys("\r")
	o.write("code of user:1", "12")
	setKey(s, "shop", "user:1", row("a", "2"))
	o.press("Save") // with Enter, a delayed keypress event could reach the cell after the save, and reopen the editor
	o.focus("Undo") // a notification stays open while it has focus
	checkKey(s, "shop", "user:1", row("12", "2"))
	o.press("Undo")
	waitForKey(s, "shop", "user:1", row("a", "2"))

	o.waitForRow("1 a [] {} 2")
	o.keysOn("1", kb.ArrowRight)
	o.keys(strings.Repeat(kb.ArrowRight, 3))
	o.waitForFocus("2")
	o.keys("\r")
	o.keysOn(o.write("visits of user:1", "many"), "\r")
	o.waitForText("malformed JSON")
	editor := o.write("visits of user:1", "10")
	setKey(s, "shop", "user:1", row("a", "3"))
	o.keysOn(editor, "\r")
	o.waitForText("This field changed to 3 in the meantime.")
	checkKey(s, "shop", "user:1", row("a", "3"))
	o.checkAccessibility()
	o.press("Overwrite")
	waitForKey(s, "shop", "user:1", row("a", "10"))
	s.Shutdown()
}
