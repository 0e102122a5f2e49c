//go:build browser

package browser_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// frontProxy is a reverse proxy that keeps a site's address the same while the station behind it changes.
type frontProxy struct {
	url     string
	station atomic.Pointer[string]           // the station's URL
	events  atomic.Pointer[http.HandlerFunc] // if not nil, serves /events instead of the station
}

func newFrontProxy(t *testing.T, station string) *frontProxy {
	t.Helper()
	p := &frontProxy{}
	p.station.Store(&station)
	forward := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			to, _ := url.Parse(*p.station.Load()) // printed by the station
			r.SetURL(to)
			r.Out.Host = r.In.Host
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if own := p.events.Load(); own != nil && strings.HasSuffix(r.URL.Path, "/events") {
			(*own)(w, r)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	p.url = server.URL
	return p
}

func (p *frontProxy) serveEvents(h http.HandlerFunc) { p.events.Store(&h) }

func (p *frontProxy) refuseEvents(status int) {
	p.serveEvents(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })
}

func bundledScripts(t *testing.T) string {
	t.Helper()
	folder, err := stationtest.BundledScripts()
	if err != nil {
		t.Fatal(err)
	}
	return folder
}

// probeScript serves a page that records the client's callbacks under a strict content security policy. The page's timers run only when the
// test fires them.
const probeScript = `
route("GET /{$}", function()
  return '<script type="module" src="/probe.js"></script>', 200,
    { ["Content-Type"] = "text/html", ["Content-Security-Policy"] = "default-src 'self'" }
end)
route("GET /probe.js", [[
  import { listen } from "/_station/events.js"
  let count = 0
  window.setTimeout = (run, delay) => (window.timer = { run, delay, id: ++count })
  window.clearTimeout = () => (window.timer = null)
  window.seen = []
  window.disconnect = listen("/events", { start: n => seen.push("start " + n), status: name => seen.push(name) })
]])
route("GET /events", function() return events.subscribe("count", state.get("count", 0)) end)
function POST() events.publish("count", state.incr("count")) end`

// TestEventsClient checks that events.js backs off after errors, replaces a silent connection, and disconnects a hidden tab.
func TestEventsClient(t *testing.T) {
	t.Parallel()
	s := stationtest.StartWithScripts(t, "probe", probeScript)
	proxy, ctx := newFrontProxy(t, s.URL), browser(t)
	run := func(script string) { do(t, ctx, chromedp.Evaluate[chromedp.Void](script)) }
	expect := func(seen string) {
		t.Helper()
		waitForCondition(t, ctx, "the page has seen "+seen, fmt.Sprintf("window.seen?.join(', ') == %q", seen))
		run("seen.length = 0")
	}
	expectListeners := func(n int) {
		t.Helper()
		testenv.Until(t, fmt.Sprintf("the station has %d listeners", n), func() bool {
			return strings.Contains(string(s.Fetch("GET", "/metrics", nil, 200)), fmt.Sprintf("\nstation_listeners %d\n", n))
		})
	}

	proxy.refuseEvents(http.StatusBadGateway)
	do(t, ctx, navigate(stationtest.SiteURL("probe", proxy.url)))
	expect("connecting, reconnecting")
	for i, limit := range []int{1000, 2000, 4000, 8000, 16000, 30000, 30000} {
		inRange := fmt.Sprintf("timer.delay >= %d && timer.delay <= %d", limit/2, limit)
		waitForCondition(t, ctx, inRange, inRange)
		proxy.refuseEvents([]int{http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusBadGateway}[i%3])
		run("timer.run()")
	}
	waitForCondition(t, ctx, "the last attempt has failed", "timer.delay <= 30000")

	ping := make(chan struct{}, 1)
	proxy.serveEvents(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		for text := "event: start\ndata: -1\n\n"; ; text = "event: ping\ndata: null\n\n" {
			_, _ = io.WriteString(w, text)            // fails only if the browser has disconnected
			_ = http.NewResponseController(w).Flush() // likewise
			select {
			case <-ping:
			case <-r.Context().Done():
				return
			}
		}
	})
	run("timer.run()")
	expect("start -1, live")
	run("window.before = timer.id")
	ping <- struct{}{}
	waitForCondition(t, ctx, "a ping restarts the watchdog", "timer.id > before && timer.delay == 60000")
	proxy.events.Store(nil)
	run("timer.run()")
	waitForCondition(t, ctx, "the backoff starts over", "timer.delay <= 1000")
	run("timer.run()")
	expect("reconnecting, start 0, live")
	expectListeners(1)

	bringToFront := func(tab context.Context) {
		if _, err := chromedp.Call(tab, page.BringToFront, cdp.Empty{}); err != nil {
			commandFailed(t, err)
		}
	}
	bringToFront(newTab(t, ctx, chromedp.Evaluate[chromedp.Void](`void open("about:blank")`)))
	expect("paused")
	expectListeners(0)
	s.Fetch("POST", "/objects/probe", nil, http.StatusNoContent)
	bringToFront(ctx)
	expect("connecting, start 1, live")

	run("disconnect()")
	expect("closed")
	expectListeners(0)
	s.Shutdown()
}
