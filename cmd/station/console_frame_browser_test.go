package main_test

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

	"github.com/dbbasic/station/sdk/testenv"
)

// callAll calls objects with GET, whatever they answer.
func (s *station) callAll(objects ...string) {
	s.t.Helper()
	for _, object := range objects {
		if got := get(s.t.Context(), http.DefaultClient, s.url+"/objects/"+object); got.status == 0 {
			s.t.Fatalf("%s does not answer", object)
		}
	}
}

// TestConsoleLeadsToTheLine: somebody who looks at a new station finds something to begin with. Once an object fails, he sees why, and one
// link leads to the line.
func TestConsoleLeadsToTheLine(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s := launchSites(t, map[string]string{
		"shop":     "object = { description = \"Sells tea\" }\nfunction GET()\n  return { total = 1 + price }\nend",
		"news":     "function GET() return 1 end",
		"lib/vat":  "local vat = {}\nfunction vat.of(n) return n.x.y end\nreturn vat",
		"invoices": "local vat = require \"vat\"\nfunction GET() return vat.of({}) end",
	})
	o := newOperator(t, s.url)
	o.open("")
	o.reads("No calls to show")
	o.reads("Sells tea")
	s.callAll("news", "shop", "shop", "invoices")
	o.reads("objects have errors")
	o.looksGood()
	do(t, o.ctx, chromedp.EmulateViewport(1400, 900))
	o.press("attempt to perform arithmetic on global 'price' (a nil value) line 3")
	o.at("/console/o/shop?line=3")
	o.press("Overview")
	o.press("attempt to index field 'x' (a nil value) line 2") // which is in the module
	o.at("/console/o/lib_vat?line=2")
	s.end()
}

// TestConsoleFinds: Ctrl-K leads to objects, their parts and the logs, and begins new objects in folders, too.
func TestConsoleFinds(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s := launchSites(t, map[string]string{"shop_orders": "object = { description = \"Sells tea\" }\nfunction GET() return 1 end", "news": "function GET() return 1 end"})
	o := newOperator(t, s.url)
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
	s.end()
}

// TestConsoleOnAPhone: the list of objects is a page there.
func TestConsoleOnAPhone(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	s := start(t, t.TempDir())
	o := newOperator(t, s.url)
	do(t, o.ctx, phone)
	o.open("")
	o.press("Objects")
	o.at("/console/objects")
	o.reads("counter_demo")
	o.looksGood()
	o.write("Filter objects", "gallery")
	o.press("basics_image_gallery")
	o.at("/console/o/basics_image_gallery")
	s.end()
}

// TestConsoleSeesRestart: the page says that the station does not answer, finds back to it by itself, and offers to load the console of the
// new version.
func TestConsoleSeesRestart(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	data := t.TempDir()
	s := start(t, data)
	front, point := newFront(t)
	point(s, "v1")
	o := newOperator(t, front)
	o.open("")
	o.reads("counter_demo")
	s.end()
	o.reads("The station does not answer.")
	o.press("Stations") // nobody can load that page now
	o.reads("Try again")
	s = start(t, data)
	s.exchange(http.MethodPut, "/objects/brand_new?source=true", strings.NewReader(`{"code": "function GET() return 1 end"}`), http.StatusOK)
	point(s, "v2")
	o.reads("brand_new")
	o.reads("storage tsv")
	o.press("Reload")
	until(t, "the new page offers it no more", func() bool {
		text, err := chromedp.Run(o.ctx, chromedp.Evaluate[string]("document.body.innerText"))
		return err == nil && strings.Contains(text, "brand_new") && !strings.Contains(text, "Reload")
	})
	s.end()
}

// newFront gives an address that leads to the station that point was told last: one that starts again needs no port that it had before.
func newFront(t *testing.T) (address string, point func(s *station, version string)) {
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
	return front.URL, func(s *station, version string) {
		t.Helper()
		u, err := url.Parse(s.url + "?" + version)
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
