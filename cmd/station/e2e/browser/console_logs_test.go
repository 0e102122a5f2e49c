//go:build browser

package browser_test

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// expandEntry expands the log entry, or group of entries, with the given level and message.
func (o operator) expandEntry(entry string) {
	o.t.Helper()
	o.enter(entry, fmt.Sprintf(`(name => {
		const found = [...document.querySelectorAll("main li button")].find(e => e.computedName.endsWith(" " + name))
		found?.focus()
		return found
	})(%s)`, strconv.Quote(entry)))
}

// logRows returns the text of each log row, newest first.
func (o operator) logRows() []string {
	o.t.Helper()
	const rows = `[...document.querySelectorAll("main li:not(.day)")].map(e => e.innerText.replace(/\s+/g, " "))`
	content, err := chromedp.Run(o.ctx, chromedp.Evaluate[[]string](rows))
	if err != nil {
		commandFailed(o.t, err)
	}
	return content
}

// TestConsoleLogs checks that repeated entries are grouped, that a field value links to all entries with that value, and that new entries
// are held back while an entry is expanded. Markup must be displayed as text.
func TestConsoleLogs(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `function GET(request)
  for i = 1, 3 do log.warning("the queue is long", { length = i }) end
  log.info("<b>bold</b>", { customer = "<img src=x onerror=alert(1)>" })
  log.error("no card", { customer = "ada" })
end`})
	call := func() {
		got := stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/objects/shop")
		if got.Status != http.StatusNoContent && got.Status != http.StatusOK {
			t.Fatalf("got %d %s, want 200 or 204", got.Status, got.Body)
		}
	}
	o := newOperator(t, s.URL)
	o.open("logs")
	o.waitForText("No log entries yet")
	call()
	o.waitForText("<b>bold</b>")
	o.waitForText("customer=<img src=x onerror=alert(1)>")
	o.waitForText("× 3")
	o.waitForText("length=1 … 3")
	o.waitForText("no card")
	o.expandEntry("warning the queue is long")
	o.waitForText("3 times from")
	o.expandEntry("error no card")
	call()
	o.press("5 new")
	testenv.Until(t, "all entries are shown and collapsed", func() bool { return len(o.logRows()) == 4 })
	o.waitForText("× 6") // the warnings from both calls

	o.expandEntry("error no card")
	o.waitForText("2 times from")
	o.enter("the newer one", `(e => (e?.focus(), e))(document.querySelector(".singles button"))`)
	o.press("ada")
	o.waitForURL("/console/logs?customer=ada")
	testenv.Until(t, "this customer's two entries form one row", func() bool {
		all := o.logRows()
		return len(all) == 1 && strings.Contains(all[0], "× 2")
	})
	o.press("customer=ada ×")
	o.waitForURL("/console/logs")
	o.waitForText("<b>bold</b>")

	o.press("Errors")
	o.waitForURL("/console/logs?level=error%2Ccritical")
	testenv.Until(t, "there are only errors", func() bool { return len(o.logRows()) == 1 })
	o.press("All")
	o.waitForURL("/console/logs")
	o.write("Search logs", "BOLD")
	o.waitForURL("/console/logs?q=BOLD")
	testenv.Until(t, "the search results have replaced the previous rows", func() bool {
		all := o.logRows()
		return len(all) == 1 && strings.Contains(all[0], "<b>bold</b>")
	})
	o.waitForText("× 2")
	o.expandEntry("info <b>bold</b>")
	o.checkAccessibility()

	o.open("logs?customer=ada&limit=1&since=0") // the query string of an API request
	o.waitForText("× 2")
	call()
	o.waitForText("× 3")
	s.Shutdown()
}

// TestConsoleLogsAcrossRestart checks that the log resumes automatically after a restart, and shows each entry exactly once.
func TestConsoleLogsAcrossRestart(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	s := stationtest.Start(t, data)
	greet := func(name string) {
		t.Helper()
		got := stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/objects/tutorial_02_hello_with_logging?user_id="+name)
		if got.Status != http.StatusOK {
			t.Fatalf("got %d %s, want 200", got.Status, got.Body)
		}
	}
	greet("ada")
	front, point := newProxy(t)
	point(s, "")
	o := newOperator(t, front)
	o.open("o/tutorial_02_hello_with_logging/log?q=greeted")
	o.waitForText("user_id=ada")
	greet("bob")
	o.waitForText("user_id=bob")
	s.Shutdown()
	o.waitForText("Connecting…")
	s = stationtest.Start(t, data)
	point(s, "")
	greet("cleo") // logged in the one-second gap before the browser reconnects
	o.waitForText("user_id=cleo")
	greet("dora")
	o.waitForText("user_id=dora")
	all := o.logRows()
	for i, name := range []string{"dora", "cleo", "bob", "ada"} {
		if len(all) != 4 || !strings.HasSuffix(all[i], "user_id="+name) {
			t.Fatalf("the log has %q", all)
		}
	}
	s.Shutdown()
}
