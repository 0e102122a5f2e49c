//go:build browser

package browser_test

import (
	"bufio"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// callAll calls each object with GET and ignores the status.
func callAll(s *stationtest.Station, objects ...string) {
	s.T.Helper()
	for _, object := range objects {
		if got := stationtest.Get(s.T.Context(), http.DefaultClient, s.URL+"/objects/"+object); got.Status == 0 {
			s.T.Fatalf("no response from %s", object)
		}
	}
}

// TestConsoleLinksErrorToLine checks that the overview of a new station offers a starting point. When an object fails, the overview shows
// the error with a link to the source line that caused it.
func TestConsoleLinksErrorToLine(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{
		"shop":     "object = { description = \"Sells tea\" }\nfunction GET()\n  return { total = 1 + price }\nend",
		"news":     "function GET() return 1 end",
		"lib/vat":  "local vat = {}\nfunction vat.of(n) return n.x.y end\nreturn vat",
		"invoices": "local vat = require \"vat\"\nfunction GET() return vat.of({}) end",
	})
	o := newOperator(t, s.URL)
	o.open("")
	o.waitForText("No calls to show")
	o.waitForText("Sells tea")
	callAll(s, "news", "shop", "shop", "invoices")
	o.waitForText("objects have errors")
	o.checkAccessibility()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900))
	o.press("attempt to perform arithmetic on global 'price' (a nil value) line 3")
	o.waitForURL("/console/o/shop?line=3")
	o.press("Overview")
	o.press("attempt to index field 'x' (a nil value) line 2") // the line number refers to the module
	o.waitForURL("/console/o/lib_vat?line=2")
	s.Shutdown()
}

// TestConsoleSearch checks that Ctrl-K finds objects, their tabs and log entries, and that a new object can be created in a folder.
func TestConsoleSearch(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{
		"shop_orders": "object = { description = \"Sells tea\" }\nfunction GET() return 1 end",
		"news":        "function GET() return 1 end",
	})
	o := newOperator(t, s.URL)
	o.open("")
	o.waitForText("shop_orders")
	// The dialog's close event arrives late, and would close a dialog that was reopened in the meantime.
	waitUntilClosed := func() {
		t.Helper()
		waitForCondition(t, o.ctx, "the dialog is closed", `!document.querySelector("dialog")`)
	}
	find := func(text, first, address string) {
		t.Helper()
		o.keys("k", chromedp.ModifierCtrl)
		field := o.write("Search", text)
		o.waitForText(first)
		o.keysOn(field, "\r")
		o.waitForURL(address)
		waitUntilClosed()
	}
	find("orders st", "shop_orders state", "/console/o/shop_orders/state")
	find("tea", "Sells tea", "/console/o/shop_orders")
	find("no such thing", "Search logs for “no such thing”", "/console/logs?q=no+such+thing")
	o.keys("k", chromedp.ModifierCtrl)
	waitForCondition(t, o.ctx, "the dialog is open", `!!document.querySelector("dialog[open]")`)
	o.checkAccessibility()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900), chromedp.KeyEvent("\x1b"))
	waitUntilClosed()

	o.press("New object")
	o.write("Name or path", "news")
	o.waitForText("An object named news already exists.")
	field := o.write("Name or path", "shop/cart")
	o.waitForText("scripts/shop/cart.lua")
	o.keysOn(field, "\r")
	o.waitForURL("/console/o/shop_cart?path=shop%2Fcart.lua")
	o.waitForText("function GET") // from the starter script
	s.Shutdown()
}

// TestConsoleOnAPhone checks that a small screen shows the object list on a separate page.
func TestConsoleOnAPhone(t *testing.T) {
	t.Parallel()
	s := stationtest.Start(t, t.TempDir())
	o := newOperator(t, s.URL)
	do(t, o.ctx, phone)
	o.open("")
	o.press("Objects")
	o.waitForURL("/console/objects")
	o.waitForText("counter_demo")
	o.checkAccessibility()
	o.write("Filter objects", "gallery")
	o.press("basics_image_gallery")
	o.waitForURL("/console/o/basics_image_gallery")
	s.Shutdown()
}

// TestConsoleSeesRestart checks that the console reports a lost connection, reconnects automatically, and offers to reload after the
// station is upgraded.
func TestConsoleSeesRestart(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	s := stationtest.Start(t, data)
	front, point := newProxy(t)
	point(s, "v1")
	o := newOperator(t, front)
	o.open("")
	o.waitForText("counter_demo")
	s.Shutdown()
	o.waitForText("Cannot reach the station.")
	o.press("Stations") // this page cannot load now
	o.waitForText("Try again")
	s = stationtest.Start(t, data)
	s.Exchange(http.MethodPut, "/api/objects/brand_new/source", strings.NewReader(`{"code": "function GET() return 1 end"}`), http.StatusOK)
	point(s, "v2")
	o.waitForText("brand_new")
	o.waitForText("storage tsv")
	o.press("Reload")
	testenv.Until(t, "the reloaded page no longer offers a reload", func() bool {
		text, err := chromedp.Run(o.ctx, chromedp.Evaluate[string]("document.body.innerText"))
		return err == nil && strings.Contains(text, "brand_new") && !strings.Contains(text, "Reload")
	})
	s.Shutdown()
}

// newProxy starts a proxy that forwards to the station most recently passed to the returned point function. This lets a station
// restart on a different port.
func newProxy(t *testing.T) (address string, point func(s *stationtest.Station, version string)) {
	t.Helper()
	var to atomic.Pointer[url.URL]
	front := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite:        func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", to.Load().Host },
		ModifyResponse: func(r *http.Response) error { withVersion(r, to.Load().RawQuery); return nil },
	})
	t.Cleanup(func() {
		front.CloseClientConnections()
		front.Close()
	})
	return front.URL, func(s *stationtest.Station, version string) {
		t.Helper()
		u, err := url.Parse(s.URL + "?" + version)
		if err != nil {
			t.Fatal(err)
		}
		to.Store(u)
	}
}

// withVersion rewrites the version that the station reports in its change stream.
func withVersion(r *http.Response, version string) {
	if r.Header.Get("Content-Type") != "text/event-stream" {
		return
	}
	from := r.Body
	body, to := io.Pipe()
	r.Body = body
	go func() {
		defer func() { _ = from.Close() }()
		lines := bufio.NewReader(from)
		for {
			line, err := lines.ReadString('\n')
			if _, gone := io.WriteString(to, strings.Replace(line, `"version":"`, `"version":"`+version, 1)); err != nil || gone != nil {
				_ = to.CloseWithError(err)
				return
			}
		}
	}()
}
