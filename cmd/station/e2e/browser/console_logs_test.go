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
)

// unfold presses Enter on the log entry, or on the line for several, whose level and message are these.
func (o operator) unfold(entry string) {
	o.t.Helper()
	o.enter(entry, fmt.Sprintf(`(name => {
		const found = [...document.querySelectorAll("main li button")].find(e => e.computedName.endsWith(" " + name))
		found?.focus()
		return found
	})(%s)`, strconv.Quote(entry)))
}

// lines gives what the page says of each log entry, the newest first.
func (o operator) lines() []string {
	o.t.Helper()
	said, err := chromedp.Run(o.ctx, chromedp.Evaluate[[]string](`[...document.querySelectorAll("main li:not(.day)")].map(e => e.innerText.replace(/\s+/g, " "))`))
	if err != nil {
		o.t.Fatal(err)
	}
	return said
}

// TestConsoleLogs: what repeats is one line, a value leads to all entries that have it, and whoever reads an entry is not disturbed by
// new ones. Markup stays text.
func TestConsoleLogs(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `function GET(request)
  for i = 1, 3 do log.warning("the queue is long", { length = i }) end
  log.info("<b>bold</b>", { customer = "<img src=x onerror=alert(1)>" })
  log.error("no card", { customer = "ada" })
end`})
	call := func() {
		if got := stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/objects/shop"); got.Status != http.StatusNoContent && got.Status != http.StatusOK {
			t.Fatalf("the object answers %d %s", got.Status, got.Body)
		}
	}
	o := newOperator(t, s.URL)
	o.open("logs")
	o.reads("Nothing was logged")
	call()
	o.reads("<b>bold</b>")
	o.reads("customer=<img src=x onerror=alert(1)>")
	o.reads("× 3")
	o.reads("length=1 … 3")
	o.reads("no card")
	o.unfold("warning the queue is long")
	o.reads("3 times from")
	o.unfold("error no card")
	call()
	o.press("5 new")
	stationtest.Until(t, "all entries are there, and none is open", func() bool { return len(o.lines()) == 4 })
	o.reads("× 6") // the warnings of both calls

	o.unfold("error no card")
	o.reads("2 times from")
	o.enter("the newer one", `(e => (e?.focus(), e))(document.querySelector(".singles button"))`)
	o.press("ada")
	o.at("/console/logs?customer=ada")
	stationtest.Until(t, "the two with this customer are one line", func() bool {
		all := o.lines()
		return len(all) == 1 && strings.Contains(all[0], "× 2")
	})
	o.press("customer=ada ×")
	o.at("/console/logs")
	o.reads("<b>bold</b>")

	o.press("Errors")
	o.at("/console/logs?level=error%2Ccritical")
	stationtest.Until(t, "there are only errors", func() bool { return len(o.lines()) == 1 })
	o.press("All")
	o.write("Search the log", "BOLD")
	o.at("/console/logs?q=BOLD")
	o.reads("× 2")
	o.unfold("info <b>bold</b>")
	o.looksGood()

	o.open("logs?customer=ada&limit=1&since=0") // as in a request of the API
	o.reads("× 2")
	call()
	o.reads("× 3")
	s.Shutdown()
}

// TestConsoleLogsOverRestart: the log goes on by itself when the station starts again, and has each entry once.
func TestConsoleLogsOverRestart(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	s := stationtest.Start(t, data)
	greet := func(name string) {
		t.Helper()
		if got := stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/objects/tutorial_02_hello_with_logging?user_id="+name); got.Status != http.StatusOK {
			t.Fatalf("the object answers %d %s", got.Status, got.Body)
		}
	}
	greet("ada")
	front, point := newFront(t)
	point(s, "")
	o := newOperator(t, front)
	o.open("o/tutorial_02_hello_with_logging/log?q=greeted")
	o.reads("user_id=ada")
	greet("bob")
	o.reads("user_id=bob")
	s.Shutdown()
	o.reads("Connecting …")
	s = stationtest.Start(t, data)
	point(s, "")
	greet("cleo") // the browser waits for a second before it tries again
	o.reads("user_id=cleo")
	greet("dora")
	o.reads("user_id=dora")
	all := o.lines()
	for i, name := range []string{"dora", "cleo", "bob", "ada"} {
		if len(all) != 4 || !strings.HasSuffix(all[i], "user_id="+name) {
			t.Fatalf("the log has %q", all)
		}
	}
	s.Shutdown()
}
