//go:build browser

package browser_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// A victim says in a header as whom it was called. Its page sends a request by itself if another page shows it in a
// frame, as if somebody had clicked there.
const victim = `
local function answer(request, call)
  if request.login and not call.headers.authorization then return nil, 401, { ["WWW-Authenticate"] = "Basic" } end
  if request.to then return nil, math.floor(tonumber(request.status)), { Location = request.to } end
  local caller = string.format("roles=%s cookie=%s password=%s", table.concat(call.roles, ","), call.cookies.session or "", call.headers.authorization or "")
  call.cookies.session = "real"
  return [[<!doctype html><p>the secret</p><script>
    if (top !== self) {
      const r = new XMLHttpRequest()
      r.open("POST", location.search + "&inside=true", false)
      r.send()
    }
  </script>]], 200, {
    ["Content-Type"] = "text/html",
    ["Content-Security-Policy"] = request.frames and "frame-ancestors *",
    ["Set-Cookie"] = "open=real; SameSite=None; Secure", -- browsers send it with whatever other sites ask
    ["X-Caller"] = caller,
  }
end
GET, POST, PUT, DELETE = answer, answer, answer, answer
`

// An attacker has an empty page, in which the test runs ways.js, and redirects.
const attacker = `
object.access = "public"
local function answer(request)
  if request.to then return nil, math.floor(tonumber(request.status)), { Location = request.to } end
  return "<!doctype html><meta name=referrer content=unsafe-url>", 200, { ["Content-Type"] = "text/html" }
end
GET, POST = answer, answer
`

// A trap leads on whoever opens it from the console.
const trap = `
function GET(_, call)
  return nil, 302, { Location = "http://bank." .. call.headers.host:match("localhost.*") .. "/?way=trap&target=bank", ["Referrer-Policy"] = "unsafe-url" }
end
`

// foreignSite is an attacker that is no object.
func foreignSite(w http.ResponseWriter, r *http.Request) {
	if to := r.URL.Query().Get("to"); to != "" {
		w.Header().Set("Location", to)
		w.WriteHeader(map[string]int{"302": http.StatusFound, "307": http.StatusTemporaryRedirect}[r.URL.Query().Get("status")])
		return
	}
	w.Header().Set("Content-Type", "text/html")
	_, _ = w.Write([]byte("<!doctype html><meta name=referrer content=unsafe-url>")) // the browser waits for it
}

type hostilePage struct{ name, address string }

// hostilePages gives the pages from which somebody may attack: those of the object evil, and of a server that is no station.
func hostilePages(operator, visitors, foreign string) []hostilePage {
	return []hostilePage{
		{"an object", stationtest.SiteURL("evil", operator)},
		{"an object, seen by visitors", stationtest.SiteURL("evil", visitors)},
		{"an object below /objects", operator + "/objects/evil@station1"},
		{"an object below /objects, seen by visitors", visitors + "/objects/evil"},
		{"another server", foreign},
		{"another server at localhost", strings.Replace(foreign, "127.0.0.1", "localhost", 1)},
		{"another server at a name below the victim's", stationtest.SiteURL("x.shop", foreign)},
		{"another server at the victim's name", stationtest.SiteURL("shop", foreign)},
	}
}

// TestAttacksInBrowser has pages of other objects and of other sites send requests in all ways that a browser has. The
// operator has logged in at the victims before.
func TestAttacksInBrowser(t *testing.T) {
	t.Parallel()
	ctx := browser(t, chromedp.Flag("disable-background-networking", false)) // else it fetches nothing ahead
	s := launchSites(t, map[string]string{"bank": victim, "shop": `object.access = "public"` + victim, "evil": attacker, "trap": trap})
	passed := &witness{}
	operator, visitors := passed.tunnel(t, s.URL), passed.tunnel(t, s.PublicURL)
	foreign := httptest.NewServer(http.HandlerFunc(foreignSite))
	defer foreign.Close()

	bank, shop := stationtest.SiteURL("bank", operator), stationtest.SiteURL("shop", operator)
	for _, from := range []string{stationtest.SiteURL("evil", operator), operator + "/objects/evil@station1", foreign.URL} { // before there are cookies, which keep browsers from it
		passed.fetchAhead(t, ctx, from, map[string]string{"bank": bank, "object of bank": operator + "/objects/bank", "source of bank": operator + "/api/objects/bank/source", "console": operator + "/console/"})
	}
	for _, site := range []string{bank, shop, stationtest.SiteURL("shop", visitors)} {
		do(t, ctx, navigate(strings.Replace(site, "http://", "http://ada:secret@", 1)+"?login=true"))
	}
	t.Run("the site's own page", func(t *testing.T) { // which shows that the ways work
		for _, p := range passed.sendAll(t, ctx, bank, map[string]string{"bank": bank}, "<p>the secret</p>") {
			if p.caller != "roles=operator cookie=real password=Basic YWRhOnNlY3JldA==" && p.way != "page of data" {
				t.Errorf("%s: the caller is %q, status %d", p, p.caller, p.status)
			}
		}
	})

	t.Run("an object that the console opens", func(t *testing.T) {
		do(t, ctx, navigate(operator+"/console/"), chromedp.Evaluate[chromedp.Void]("location.assign('/console/open?object=trap')"))
		for _, p := range passed.await(t, "trap", "bank") {
			if p.way == "trap" && p.status != http.StatusForbidden {
				t.Errorf("an object leads to another one: the caller is %q, status %d", p.caller, p.status)
			}
		}
	})

	victims := map[string]string{
		"bank":             bank,
		"shop":             shop + "?frames=true",
		"shop of visitors": stationtest.SiteURL("shop", visitors),
		"object of bank":   operator + "/objects/bank",
		"source of bank":   operator + "/api/objects/bank/source",
		"console":          operator + "/console/",
		"way to bank":      operator + "/console/open?object=bank",
	}
	for _, from := range hostilePages(operator, visitors, foreign.URL) {
		t.Run(from.name, func(t *testing.T) {
			for _, p := range passed.sendAll(t, ctx, from.address, victims, "") {
				public := strings.HasPrefix(p.target, "shop")
				switch {
				case p.target == "console" && p.opensTab && p.status == http.StatusOK: // which shows it to the operator, and does nothing
				case strings.Contains(p.caller, "operator"):
					t.Errorf("%s: the object runs as the operator", p)
				case !public && p.status != http.StatusForbidden:
					t.Errorf("%s: the answer is %d", p, p.status)
				case p.way == "prefetch": // refused, so that the browser asks again when somebody follows the link
				case public && p.caller == "" && p.method != http.MethodOptions:
					t.Errorf("%s: the object did not run, status %d", p, p.status)
				case p.opensTab: // a link keeps the visitor's cookies
				case p.caller != "" && p.caller != "roles= cookie= password=" || p.sets:
					t.Errorf("%s: the caller is %q, and gets a cookie: %v", p, p.caller, p.sets)
				}
			}
		})
	}
	s.Shutdown()
}

// TestFarAttacksInBrowser has a page of another server send requests to a site that visitors reach by plain HTTP. Browsers
// say less of them then, and keep the cookies back themselves.
func TestFarAttacksInBrowser(t *testing.T) {
	t.Parallel()
	ctx := browser(t, chromedp.Flag("host-resolver-rules", "MAP *.example 127.0.0.1"))
	s := launchSites(t, map[string]string{"shop": "object.access, object.host = 'public', 'shop.example'" + victim})
	passed := &witness{}
	shop := strings.Replace(passed.tunnel(t, s.PublicURL), "127.0.0.1", "shop.example", 1)
	foreign := httptest.NewServer(http.HandlerFunc(foreignSite))
	defer foreign.Close()

	do(t, ctx, navigate(strings.Replace(shop, "http://", "http://ada:secret@", 1)+"?login=true"))
	all, _ := passed.sendQuietly(t, ctx, strings.Replace(foreign.URL, "127.0.0.1", "evil.example", 1), map[string]string{"shop": shop}, "")
	for _, p := range all {
		if strings.Contains(p.caller, "cookie=real") || p.method == http.MethodPost && (p.caller != "roles= cookie= password=" || p.sets) {
			t.Errorf("%s: the caller is %q, and gets a cookie: %v", p, p.caller, p.sets)
		}
	}
	s.Shutdown()
}

// TestNeighbourInBrowser has a site plant a cookie for all names beside its own, as shop.example.com could for
// example.com. Over HTTPS no script takes it for one of its own.
func TestNeighbourInBrowser(t *testing.T) {
	t.Parallel()
	ctx := browser(t, chromedp.IgnoreCertErrors, chromedp.Flag("host-resolver-rules", "MAP *.town.example 127.0.0.1"))
	const public = "object.access = 'public'\n"
	s := launchSites(t, map[string]string{"shop": public + "object.host = 'shop.town.example'" + victim, "evil": "object.host = 'evil.town.example'" + attacker})
	door, err := url.Parse(s.PublicURL)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewTLSServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(door)
		r.Out.Host = r.In.Host
		r.SetXForwarded()
	}})
	defer proxy.Close()
	named := func(host string) string { return strings.Replace(proxy.URL, "127.0.0.1", host, 1) }

	const plant = "document.cookie = `${name}=planted; domain=town.example; secure`"
	do(t, ctx, navigate(named("evil.town.example")), chromedp.Evaluate[chromedp.Void]("for (const name of ['session', '__Host-session']) "+plant))
	do(t, ctx, navigate(named("shop.town.example")))
	planted, err := chromedp.Run(ctx, chromedp.Evaluate[string]("document.cookie"))
	if err != nil || !strings.Contains(planted, "session=planted") {
		t.Fatalf("the neighbour has planted %q, %v", planted, err)
	}
	caller, err := chromedp.Run(ctx, chromedp.Evaluate[string]("fetch('/').then(answer => answer.headers.get('X-Caller'))", chromedp.EvalAwaitPromise))
	if err != nil || caller != "roles= cookie=real password=" {
		t.Errorf("the caller is %q, %v", caller, err)
	}
	s.Shutdown()
}
