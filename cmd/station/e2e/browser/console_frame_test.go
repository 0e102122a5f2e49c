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
)

// callAll calls objects with GET, whatever they answer.
func callAll(s *stationtest.Station, objects ...string) {
	s.T.Helper()
	for _, object := range objects {
		if got := stationtest.Get(s.T.Context(), http.DefaultClient, s.URL+"/objects/"+object); got.Status == 0 {
			s.T.Fatalf("%s does not answer", object)
		}
	}
}

// TestConsoleLeadsToTheLine: somebody who looks at a new station finds something to begin with. Once an object fails, he sees why, and one
// link leads to the line.
func TestConsoleLeadsToTheLine(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{
		"shop":     "object = { description = \"Sells tea\" }\nfunction GET()\n  return { total = 1 + price }\nend",
		"news":     "function GET() return 1 end",
		"lib/vat":  "local vat = {}\nfunction vat.of(n) return n.x.y end\nreturn vat",
		"invoices": "local vat = require \"vat\"\nfunction GET() return vat.of({}) end",
	})
	o := newOperator(t, s.URL)
	o.open("")
	o.reads("No calls to show")
	o.reads("Sells tea")
	callAll(s, "news", "shop", "shop", "invoices")
	o.reads("objects have errors")
	o.looksGood()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900))
	o.press("attempt to perform arithmetic on global 'price' (a nil value) line 3")
	o.at("/console/o/shop?line=3")
	o.press("Overview")
	o.press("attempt to index field 'x' (a nil value) line 2") // which is in the module
	o.at("/console/o/lib_vat?line=2")
	s.Shutdown()
}

// TestConsoleFinds: Ctrl-K leads to objects, their parts and the logs, and begins new objects in folders, too.
func TestConsoleFinds(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"shop_orders": "object = { description = \"Sells tea\" }\nfunction GET() return 1 end", "news": "function GET() return 1 end"})
	o := newOperator(t, s.URL)
	o.open("")
	o.reads("shop_orders")
	find := func(text, first, address string) {
		t.Helper()
		o.keys("k", chromedp.ModifierCtrl)
		o.write("Find", text)
		o.reads(first)
		do(t, o.ctx, chromedp.KeyEvent("\r"))
		o.at(address)
	}
	find("orders st", "shop_orders state", "/console/o/shop_orders/state")
	find("tea", "Sells tea", "/console/o/shop_orders")
	find("no such thing", "Search the logs for “no such thing”", "/console/logs?q=no+such+thing")
	o.keys("k", chromedp.ModifierCtrl)
	o.looksGood()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900), chromedp.KeyEvent("\x1b"))

	o.press("New object")
	o.write("Name or path", "news")
	o.reads("There is an object news already.")
	o.write("Name or path", "shop/cart")
	o.reads("scripts/shop/cart.lua")
	do(t, o.ctx, chromedp.KeyEvent("\r"))
	o.at("/console/o/shop_cart?path=shop%2Fcart.lua")
	o.reads("function GET") // which a new script begins with
	s.Shutdown()
}

// TestConsoleOnAPhone: the list of objects is a page there.
func TestConsoleOnAPhone(t *testing.T) {
	t.Parallel()
	s := stationtest.Start(t, t.TempDir())
	o := newOperator(t, s.URL)
	do(t, o.ctx, phone)
	o.open("")
	o.press("Objects")
	o.at("/console/objects")
	o.reads("counter_demo")
	o.looksGood()
	o.write("Filter objects", "gallery")
	o.press("basics_image_gallery")
	o.at("/console/o/basics_image_gallery")
	s.Shutdown()
}

// TestConsoleSeesRestart: the page says that the station does not answer, finds back to it by itself, and offers to load the console of the
// new version.
func TestConsoleSeesRestart(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	s := stationtest.Start(t, data)
	front, point := newFront(t)
	point(s, "v1")
	o := newOperator(t, front)
	o.open("")
	o.reads("counter_demo")
	s.Shutdown()
	o.reads("The station does not answer.")
	o.press("Stations") // nobody can load that page now
	o.reads("Try again")
	s = stationtest.Start(t, data)
	s.Exchange(http.MethodPut, "/api/objects/brand_new/source", strings.NewReader(`{"code": "function GET() return 1 end"}`), http.StatusOK)
	point(s, "v2")
	o.reads("brand_new")
	o.reads("storage tsv")
	o.press("Reload")
	stationtest.Until(t, "the new page offers it no more", func() bool {
		text, err := chromedp.Run(o.ctx, chromedp.Evaluate[string]("document.body.innerText"))
		return err == nil && strings.Contains(text, "brand_new") && !strings.Contains(text, "Reload")
	})
	s.Shutdown()
}

// newFront gives an address that leads to the station that point was told last: one that starts again needs no port that it had before.
func newFront(t *testing.T) (address string, point func(s *stationtest.Station, version string)) {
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

// withVersion has the station say in its changes that it is of another version.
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
