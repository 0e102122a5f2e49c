//go:build browser

package browser_test

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// post calls an object as an API client would.
func post(s *stationtest.Station, object, body string, want int) {
	s.T.Helper()
	s.Exchange(http.MethodPost, "/objects/"+object, strings.NewReader(body), want)
}

// waitForFocus waits until the named element has focus.
func (o operator) waitForFocus(name string) {
	o.t.Helper()
	testenv.Until(o.t, "the focus is on "+name, func() bool {
		on, err := chromedp.Run(o.ctx, chromedp.Evaluate[string]("document.activeElement.computedName"))
		return err == nil && on == name
	})
}

// TestConsoleReplaysFailedCall replays a failed call against a draft until the call succeeds. It then saves the draft and runs a single
// live replay.
func TestConsoleReplaysFailedCall(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function POST(request)\n  return { total = 3 * request.cups }\nend"})
	o := newOperator(t, s.URL) // do this before the call, because getting a browser slot can take a long time
	post(s, "shop", `{"cups": "two"}`, http.StatusInternalServerError)
	o.open("o/shop")
	o.press("Calls 1")
	o.press("Replay")
	o.waitForText("500 Server Error")
	o.checkAccessibility()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900))

	o.press("Line 2")
	o.waitForURL("/console/o/shop?line=2")
	o.write("Script", "function POST(request)\n  local cups = tonumber(request.cups) or 2\n"+
		"  events.publish(\"kitchen\", cups)\n"+
		"  return { total = 3 * cups, order = state.incr(\"orders\") }\nend")
	o.waitForText("200 OK")
	o.waitForText("\"total\": 6")
	o.waitForText("orders\nnew")
	o.waitForText("kitchen\n2")
	if a := stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/api/objects/shop/state"); !strings.Contains(a.Body, `"state":{}`) {
		t.Errorf("a dry run changed the state: %s", a.Body)
	}

	o.keys("s", chromedp.ModifierCtrl)
	o.waitForText("Version 2 is live")
	o.focus("Calls") // the tab's label no longer includes an error count
	o.press("Replay for real")
	o.press("Replay")
	o.focus("Replay for real") // the button is disabled until the call has finished
	checkKey(s, "shop", "orders", "1")
	o.press("Replay for real")
	o.press("Replay")
	o.waitForText("was already replayed at")
	o.press("Cancel")
	checkKey(s, "shop", "orders", "1")
	s.Shutdown()
}

// TestConsoleSendsOnce checks that neither holding a key nor double-clicking sends a second call, and that the button keeps focus.
func TestConsoleSendsOnce(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `function POST()
		state.incr("orders")
		state.set("words", { constructor = 1 }) -- a name that every JavaScript object inherits
		return "thanks"
	end`})
	setKey(s, "shop", "words", "{}")
	o := newOperator(t, s.URL)
	o.open("o/shop")
	o.press("Try it")
	o.waitForFocus("Try Ctrl ↵")
	o.press("Try Ctrl ↵")
	o.waitForText("constructor 1")
	o.press("Send")
	o.waitForText("real call")
	o.waitForFocus("Send")
	ends := func() {
		testenv.Until(t, "no call is in flight", func() bool {
			isReady, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool](`document.activeElement.ariaDisabled == "false"`))
			return err == nil && isReady
		})
	}
	ends()
	if acts, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool](`
		document.activeElement.dispatchEvent(new MouseEvent("click", { detail: 2, bubbles: true }))
		document.activeElement.dispatchEvent(new KeyboardEvent("keydown", { key: "Enter", repeat: true, bubbles: true, cancelable: true }))
	`)); err != nil || acts {
		t.Errorf("a held key pressed the button again, %v", err)
	}
	ends()
	checkKey(s, "shop", "orders", "1")
	s.Shutdown()
}

// TestConsoleDryRun checks that a dry run asks the operator for a stub response instead of sending a request, and displays markup as text.
func TestConsoleDryRun(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `
		function GET() return "<img src=x onerror=alert(1)>" end
		route("POST /prices", function(request)
			local rate = http.fetch{ url = "http://127.0.0.1:1/rates" }.json.rate
			state.set("price", request.price * rate)
			return { price = request.price * rate }
		end)`})
	o := newOperator(t, s.URL)
	o.open("o/shop/state")
	o.press("Try it")
	o.waitForFocus("Try Ctrl ↵")
	o.press("Try Ctrl ↵")
	o.waitForText("<img src=x onerror=alert(1)>")
	o.waitForText("This call would make no changes.")
	o.waitForText("The response can be cached.")

	o.choose("Method", "P")
	o.write("Path", "/prices")
	o.write("Body", `{"price": 5, "password": "hunter2"}`)
	o.press("Options")
	headers := o.write("Headers", "Authorization: Bearer hunter2\nAccept: text/plain")
	o.keysOn(headers, "\r", chromedp.ModifierCtrl)
	o.waitForText("The script is waiting for an HTTP response")
	o.write("Response body", `{"rate": 3}`)
	o.press("Continue")
	o.waitForText("price\nnew\n15")
	kept, err := chromedp.Run(o.ctx, chromedp.Evaluate[string]("JSON.stringify(localStorage)"))
	if err != nil || strings.Contains(kept, "hunter2") || !strings.Contains(kept, "Accept: text/plain") {
		t.Errorf("localStorage has %s, %v; want the request without credentials", kept, err)
	}
	o.checkAccessibility()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900))

	o.keysOn("Path", "\x1b")
	o.waitForFocus("Options") // Escape first collapses the open section
	do(t, o.ctx, chromedp.KeyEvent("\x1b"))
	o.waitForFocus("Try it")
	s.Shutdown()
}

// TestConsoleRunsJobs does a dry run of a failed job and then retries the job.
func TestConsoleRunsJobs(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `
		function POST(request) schedule.after(0, "remind", { to = request.to }, { name = "remind " .. request.to, retries = 0 }) end
		function remind(request)
			if not state.get("open") then error("the shop is closed") end
			state.set("reminded", request.to)
			schedule.after(3600, "thank")
		end
		function thank() end`})
	o := newOperator(t, s.URL)
	o.open("o/shop/jobs")
	o.waitForText("This object has no jobs")
	post(s, "shop", `{"to": "ann"}`, http.StatusNoContent)
	o.waitForText("the shop is closed")
	setKey(s, "shop", "open", "true")
	o.press("Try")
	o.waitForText("reminded\nnew\n\"ann\"")
	o.checkAccessibility()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900))
	o.press("Retry")
	o.waitForText("The job finished")
	checkKey(s, "shop", "reminded", `"ann"`)
	o.focus("thank") // a job without a name
	s.Shutdown()
}

// TestConsoleCancelsRequest shows an open long request, and cancels it.
func TestConsoleCancelsRequest(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	t.Cleanup(server.Close)
	work := stationtest.WorkDirWith(t, "chat", `function answered() end
		function POST() http.send{ url = "`+server.URL+`", method = "GET", timeout = 3600, name = "model", done = "answered" } end`)
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), `outgoing = ["127.0.0.0/8"]`); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	post(s, "chat", `{}`, http.StatusNoContent)
	o := newOperator(t, s.URL)
	o.open("o/chat/jobs")
	o.waitForText("GET " + server.URL)
	waitForElementText(t, o.ctx, "td > .ok", "open")
	o.checkAccessibility()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900))
	o.press("Cancel")
	o.press("Cancel job")
	o.waitForText("This object has no jobs")
	s.Shutdown()
}

// TestConsoleManagesMessages discards stuck messages, and then forces the undo of the call that sent them.
func TestConsoleManagesMessages(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `
		function POST()
			state.set("order", 1)
			for _ = 1, 3 do objects.send("stock", "reserve") end
		end`})
	post(s, "shop", `{}`, http.StatusNoContent)
	o := newOperator(t, s.URL)
	o.open("o/shop/jobs")
	o.waitForText("3 messages queued")
	o.waitForText(`There is no object "stock"`)
	o.checkAccessibility()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900))
	o.press("Discard first")
	o.press("Discard")
	o.waitForText("2 messages queued")
	o.press("Discard all")
	o.press("Discard")
	o.waitForText("Discarded 2 messages")

	o.open("o/shop/history/undo?version=1")
	o.waitForText("sent or applied messages")
	o.press("Revert this object anyway…")
	o.press("Change 1 key (1 deleted)")
	o.waitForText("To reverse this undo")
	s.Shutdown()
}
