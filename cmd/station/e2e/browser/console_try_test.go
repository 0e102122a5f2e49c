//go:build browser

package browser_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// post calls an object as a customer's program does.
func post(s *stationtest.Station, object, body string, want int) {
	s.T.Helper()
	s.Exchange(http.MethodPost, "/objects/"+object, strings.NewReader(body), want)
}

// on waits until what has this name has the focus.
func (o operator) on(name string) {
	o.t.Helper()
	stationtest.Until(o.t, "the focus is on "+name, func() bool {
		on, err := chromedp.Run(o.ctx, chromedp.Evaluate[string]("document.activeElement.computedName"))
		return err == nil && on == name
	})
}

// TestConsoleMendsACall: a call has failed. The operator repeats it on a draft until it works, saves that, and makes the call good, once.
func TestConsoleMendsACall(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": "function POST(request)\n  return { total = 3 * request.cups }\nend"})
	o := newOperator(t, s.URL) // it may have to wait for other tests
	post(s, "shop", `{"cups": "two"}`, http.StatusInternalServerError)
	o.open("o/shop")
	o.press("Calls 1")
	o.press("Replay")
	o.reads("500 Server Error")
	o.looksGood()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900))

	o.press("Line 2")
	o.at("/console/o/shop?line=2")
	o.write("Script", "function POST(request)\n  local cups = tonumber(request.cups) or 2\n  return { total = 3 * cups, order = state.incr(\"orders\") }\nend")
	o.reads("200 OK")
	o.reads("\"total\": 6")
	o.reads("orders\nnew")
	if a := stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/api/objects/shop/state"); !strings.Contains(a.Body, `"state":{}`) {
		t.Errorf("a try has changed the state: %s", a.Body)
	}

	o.keys("s", chromedp.ModifierCtrl)
	o.reads("Version 2 is live")
	o.focus("Calls") // without a number of errors
	o.press("Replay for real")
	o.press("Replay")
	o.focus("Replay for real") // nobody can go there before the call has ended
	hasKey(s, "shop", "orders", "1")
	o.press("Replay for real")
	o.press("Replay")
	o.reads("was already replayed at")
	o.press("Cancel")
	hasKey(s, "shop", "orders", "1")
	s.Shutdown()
}

// TestConsoleSendsOnce: neither a key that is held down nor a double click makes a second call, and the button keeps the focus for one.
func TestConsoleSendsOnce(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop": `function POST()
		state.incr("orders")
		state.set("words", { constructor = 1 }) -- which all tables of JavaScript have
		return "thanks"
	end`})
	setKey(s, "shop", "words", "{}")
	o := newOperator(t, s.URL)
	o.open("o/shop")
	o.press("Try it")
	o.on("Try Ctrl ↵")
	o.press("Try Ctrl ↵")
	o.reads("constructor 1")
	o.press("Send")
	o.reads("for real")
	o.on("Send")
	ends := func() {
		stationtest.Until(t, "no call is under way", func() bool {
			isReady, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool](`document.activeElement.ariaDisabled == "false"`))
			return err == nil && isReady
		})
	}
	ends()
	if acts, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool](`
		document.activeElement.dispatchEvent(new MouseEvent("click", { detail: 2, bubbles: true }))
		document.activeElement.dispatchEvent(new KeyboardEvent("keydown", { key: "Enter", repeat: true, bubbles: true, cancelable: true }))
	`)); err != nil || acts {
		t.Errorf("a key that is held down presses the button again, %v", err)
	}
	ends()
	hasKey(s, "shop", "orders", "1")
	s.Shutdown()
}

// TestConsoleTries: a try waits for what another server answers, and sends nothing. What the script answers stays text.
func TestConsoleTries(t *testing.T) {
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
	o.on("Try Ctrl ↵")
	o.press("Try Ctrl ↵")
	o.reads("<img src=x onerror=alert(1)>")
	o.reads("It would change nothing.")

	o.choose("Method", "P")
	o.write("Path", "/prices")
	o.write("Body", `{"price": 5, "password": "hunter2"}`)
	o.press("Options")
	o.write("Headers", "Authorization: Bearer hunter2\nAccept: text/plain")
	o.keys("\r", chromedp.ModifierCtrl)
	o.reads("The script waits for another server")
	o.write("Answer of the server", `{"rate": 3}`)
	o.press("Go on")
	o.reads("price\nnew\n15")
	kept, err := chromedp.Run(o.ctx, chromedp.Evaluate[string]("JSON.stringify(localStorage)"))
	if err != nil || strings.Contains(kept, "hunter2") || !strings.Contains(kept, "Accept: text/plain") {
		t.Errorf("the browser keeps %s, %v; want the request without credentials", kept, err)
	}
	o.looksGood()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900))

	o.focus("Path")
	do(t, o.ctx, chromedp.KeyEvent("\x1b"))
	o.on("Options") // which was open in the panel
	do(t, o.ctx, chromedp.KeyEvent("\x1b"))
	o.on("Try it")
	s.Shutdown()
}

// TestConsoleRunsJobs: the operator tries a job that has failed, and lets it run once more.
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
	o.reads("This object has no jobs")
	post(s, "shop", `{"to": "ann"}`, http.StatusNoContent)
	o.reads("the shop is closed")
	setKey(s, "shop", "open", "true")
	o.press("Try")
	o.reads("reminded\nnew\n\"ann\"")
	o.looksGood()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900))
	o.press("Retry")
	o.reads("The job has run")
	hasKey(s, "shop", "reminded", `"ann"`)
	o.focus("thank") // a job without a name
	s.Shutdown()
}
