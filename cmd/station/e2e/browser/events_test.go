//go:build browser

package browser_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// frontProxy is a reverse proxy that keeps a site's address the same while the station behind it changes.
type frontProxy struct {
	url      string
	station  atomic.Pointer[string]           // the station's URL
	events   atomic.Pointer[http.HandlerFunc] // if not nil, serves /events instead of the station
	requests atomic.Int64                     // GET requests other than for the icon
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
		if r.Method == http.MethodGet && r.URL.Path != "/favicon.ico" {
			p.requests.Add(1)
		}
		if own := p.events.Load(); own != nil && r.URL.Path == "/events" {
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

// chatRoom is the chat recipe, open in two browsers.
type chatRoom struct {
	t     *testing.T
	proxy *frontProxy
	pages []visitor
}

func installChat(t *testing.T, scripts string) {
	t.Helper()
	for _, b := range stationtest.CodeBlocks(t, "docs/recipes/chat") {
		stationtest.WriteBlock(t, scripts, b)
	}
}

func openChat(t *testing.T, station string) chatRoom {
	t.Helper()
	room := chatRoom{t: t, proxy: newFrontProxy(t, station)}
	for _, name := range []string{"Ada", "Bob"} {
		v := newVisitor(t)
		v.open(stationtest.SiteURL("chat", room.proxy.url))
		v.waitForText("Connected")
		v.fill("Your name", name)
		room.pages = append(room.pages, v)
	}
	return room
}

// talk sends a message from each browser and checks that both pages then show exactly the stored messages.
func (c chatRoom) talk(text string) {
	c.t.Helper()
	for i, v := range c.pages {
		v.fill("Your message", fmt.Sprintf("%s %d\r", text, i))
		c.pages[1-i].waitForText(fmt.Sprintf("%s %d", text, i))
	}
	c.checkPages()
}

func (c chatRoom) checkPages() {
	c.t.Helper()
	r := stationtest.Send(c.t, http.DefaultClient, "GET", *c.proxy.station.Load()+"/api/objects/chat/state?prefix=message:", "", nil)
	var stored struct {
		State map[string]struct{ Name, Text string }
	}
	if err := json.Unmarshal([]byte(r.Body), &stored); err != nil || len(stored.State) == 0 {
		c.t.Fatalf("reading the messages: %v, %s", err, r)
	}
	var want strings.Builder
	for _, key := range slices.Sorted(maps.Keys(stored.State)) {
		want.WriteString(stored.State[key].Name + ": " + stored.State[key].Text)
	}
	for _, v := range c.pages {
		v.waitForText("Connected")
		waitForElementText(c.t, v.ctx, "[role=log]", want.String())
	}
}

// interrupt calls run, which must close the event streams, and stores a message before the pages can reconnect.
func (c chatRoom) interrupt(what string, run func()) {
	c.t.Helper()
	c.proxy.refuseEvents(http.StatusServiceUnavailable)
	run()
	for _, v := range c.pages {
		v.waitForText("Connecting…")
	}
	stationtest.Until(c.t, "the chat accepts a message", func() bool {
		site := stationtest.SiteURL("chat", *c.proxy.station.Load())
		return stationtest.Send(c.t, stationtest.LoopbackClient(), "POST", site, "name=Eve&text=during+"+what, nil).Status == 204
	})
	c.proxy.events.Store(nil)
	c.checkPages()
	c.talk("after " + what)
}

// TestChatInTwoBrowsers checks that two browsers see each other's messages without polling, and catch up after interruptions.
func TestChatInTwoBrowsers(t *testing.T) {
	t.Parallel()
	work, scripts := stationtest.WorkDir(t)
	installChat(t, scripts)
	s := stationtest.LaunchIn(t, work)
	room := openChat(t, s.URL)
	before := room.proxy.requests.Load()
	room.talk("<b>hello</b>")
	if n := room.proxy.requests.Load() - before; n != 0 {
		t.Errorf("the pages sent %d GET requests to receive the messages, want none", n)
	}
	room.interrupt("restart", func() {
		s.Shutdown()
		if strings.Contains(s.Logs.String(), "shutdown timed out") {
			t.Error("the open streams delayed the shutdown")
		}
		s = stationtest.LaunchIn(t, work)
		room.proxy.station.Store(&s.URL)
	})
	room.interrupt("save", func() {
		path := filepath.Join(scripts, "chat.lua")
		text, err := os.ReadFile(path)
		if err == nil {
			err = os.WriteFile(path, append(text, "-- version 2\n"...), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	})
	s.Shutdown()
}

// TestChatSurvivesFailover checks that the chat keeps working through a forwarding station while the object's home changes.
func TestChatSurvivesFailover(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	front, first, second := c.Members[0], c.Members[1], c.Members[2]
	project := t.TempDir()
	if err := os.CopyFS(filepath.Join(project, "scripts", "lib"), os.DirFS(filepath.Join(bundledScripts(t), "lib"))); err != nil {
		t.Fatal(err)
	}
	installChat(t, filepath.Join(project, "scripts"))
	stationtest.Shell(t, project, front.URL, "station deploy --yes")
	stationtest.Until(t, "all stations serve the chat", func() bool {
		return c.Request("GET", first, "/objects/chat", "").Status == 200 && c.Request("GET", second, "/objects/chat", "").Status == 200
	})
	c.Move(t, "chat", first)
	room := openChat(t, front.URL)
	room.talk("hello")
	// The stations balance their objects, so on a slow machine the chat may have moved in the meantime.
	isHome := func(m *stationtest.Member) bool {
		return stationtest.Send(t, c.Client, "GET", front.URL+"/objects/chat", "", nil).Header.Get("X-Station-Id") == m.ID
	}
	if isHome(second) {
		first, second = second, first
	}
	room.interrupt("move", func() { c.Move(t, "chat", second) })
	room.interrupt("failover", func() {
		if isHome(first) {
			second = first
		}
		c.Move(t, "chat", second)
		second.Kill()
	})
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
		stationtest.Until(t, fmt.Sprintf("the station has %d listeners", n), func() bool {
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
			t.Fatal(err)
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
