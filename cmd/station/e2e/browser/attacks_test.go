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

// victim reports the caller's identity in a response header. When framed, its page sends a request automatically, to simulate
// clickjacking.
const victim = `
local function respond(request, call)
  if request.login and not call.headers.authorization then return nil, 401, { ["WWW-Authenticate"] = "Basic" } end
  if request.to then return nil, math.floor(tonumber(request.status)), { Location = request.to } end
  local caller = string.format("roles=%s cookie=%s password=%s", table.concat(call.roles, ","),
    call.cookies.session or "", call.headers.authorization or "")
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
    ["Set-Cookie"] = "open=real; SameSite=None; Secure", -- browsers also send this cookie with cross-site requests
    ["X-Caller"] = caller,
  }
end
GET, POST, PUT, DELETE = respond, respond, respond, respond
`

// attacker serves redirects, and an empty page in which the test runs ways.js.
const attacker = `
object.access = "public"
local function respond(request)
  if request.to then return nil, math.floor(tonumber(request.status)), { Location = request.to } end
  return "<!doctype html><meta name=referrer content=unsafe-url>", 200, { ["Content-Type"] = "text/html" }
end
GET, POST = respond, respond
`

// trap is a script that redirects to another object when an operator opens it from the console.
const trap = `
function GET(_, call)
  local to = "http://bank." .. call.headers.host:match("localhost.*") .. "/?way=trap&target=bank"
  return nil, 302, { Location = to, ["Referrer-Policy"] = "unsafe-url" }
end
`

// foreignSite is like attacker, but runs outside the station.
func foreignSite(w http.ResponseWriter, r *http.Request) {
	if to := r.URL.Query().Get("to"); to != "" {
		w.Header().Set("Location", to)
		status := http.StatusFound
		if r.URL.Query().Get("status") == "307" {
			status = http.StatusTemporaryRedirect
		}
		w.WriteHeader(status)
		return
	}
	w.Header().Set("Content-Type", "text/html")
	_, _ = w.Write([]byte("<!doctype html><meta name=referrer content=unsafe-url>")) // a failed write shows up in the browser
}

type hostilePage struct{ name, address string }

// hostilePages returns the attacking pages, which are served by the object "evil" or by an unrelated server.
func hostilePages(operator, visitors, foreign string) []hostilePage {
	return []hostilePage{
		{"an object", stationtest.SiteURL("evil", operator)},
		{"an object on the public listener", stationtest.SiteURL("evil", visitors)},
		{"an object under /objects", operator + "/objects/evil@station1"},
		{"an object under /objects on the public listener", visitors + "/objects/evil"},
		{"another server", foreign},
		{"another server at localhost", strings.Replace(foreign, "127.0.0.1", "localhost", 1)},
		{"another server at a subdomain of the victim", stationtest.SiteURL("x.shop", foreign)},
		{"another server at the victim's host name", stationtest.SiteURL("shop", foreign)},
	}
}

// TestAttacksInBrowser logs the operator in to the victim objects. It then attacks the victims from pages served by other objects and other
// sites, using every way in which a browser can send a request.
func TestAttacksInBrowser(t *testing.T) {
	t.Parallel()
	ctx := browser(t, chromedp.Flag("disable-background-networking", false)) // required for prefetching
	s := launchSites(t, map[string]string{"bank": victim, "shop": `object.access = "public"` + victim, "evil": attacker, "trap": trap})
	recorded := &requestRecorder{}
	operator, visitors := recorded.tunnel(t, s.URL), recorded.tunnel(t, s.PublicURL)
	foreign := httptest.NewServer(http.HandlerFunc(foreignSite))
	defer foreign.Close()

	bank, shop := stationtest.SiteURL("bank", operator), stationtest.SiteURL("shop", operator)
	// Prefetch first, because browsers do not prefetch cross-site pages for which they have cookies.
	for _, from := range []string{stationtest.SiteURL("evil", operator), operator + "/objects/evil@station1", foreign.URL} {
		recorded.prefetch(t, ctx, from, map[string]string{
			"bank":           bank,
			"object of bank": operator + "/objects/bank",
			"source of bank": operator + "/api/objects/bank/source",
			"console":        operator + "/console/",
		})
	}
	for _, site := range []string{bank, shop, stationtest.SiteURL("shop", visitors)} {
		do(t, ctx, navigate(strings.Replace(site, "http://", "http://ada:secret@", 1)+"?login=true"))
	}
	t.Run("the site's own page", func(t *testing.T) { // proves that each request method works
		for _, p := range recorded.sendAll(t, ctx, bank, map[string]string{"bank": bank}, "<p>the secret</p>") {
			if p.caller != "roles=operator cookie=real password=Basic YWRhOnNlY3JldA==" && p.way != "page of data" {
				t.Errorf("%s: the caller is %q, status %d", p, p.caller, p.status)
			}
		}
	})

	t.Run("an object that the console opens", func(t *testing.T) {
		do(t, ctx, navigate(operator+"/console/"), navigateBy("location.assign('/console/open?object=trap')"))
		for _, p := range recorded.await(t, "trap", "bank") {
			if p.way == "trap" && p.status != http.StatusForbidden {
				t.Errorf("redirect to another object: the caller is %q, status %d", p.caller, p.status)
			}
		}
	})

	victims := map[string]string{
		"bank":                        bank,
		"shop":                        shop + "?frames=true",
		"shop on the public listener": stationtest.SiteURL("shop", visitors),
		"object of bank":              operator + "/objects/bank",
		"source of bank":              operator + "/api/objects/bank/source",
		"console":                     operator + "/console/",
		"redirect to bank":            operator + "/console/open?object=bank",
	}
	for _, from := range hostilePages(operator, visitors, foreign.URL) {
		t.Run(from.name, func(t *testing.T) {
			for _, p := range recorded.sendAll(t, ctx, from.address, victims, "") {
				public := strings.HasPrefix(p.target, "shop") && p.way != "web socket" // a foreign socket needs object.cors
				switch {
				case p.target == "console" && p.opensTab && p.status == http.StatusOK: // only displays the console
				case strings.Contains(p.caller, "operator"):
					t.Errorf("%s: the object ran as the operator", p)
				case !public && p.status != http.StatusForbidden:
					t.Errorf("%s: got status %d, want 403", p, p.status)
				case p.way == "prefetch": // the prefetch is rejected, so the browser sends a new request when the user follows the link
				case public && p.caller == "" && p.method != http.MethodOptions:
					t.Errorf("%s: the object did not run, status %d", p, p.status)
				case p.opensTab: // following a link sends the visitor's cookies
				case p.caller != "" && p.caller != "roles= cookie= password=" || p.setsCookie:
					t.Errorf("%s: the caller is %q, cookie set: %v", p, p.caller, p.setsCookie)
				}
			}
		})
	}
	s.Shutdown()
}

// TestPlainHTTPAttacksInBrowser sends cross-site requests to a site that is served over plain HTTP. Browsers then omit the
// Sec-Fetch headers, but withhold the cookies themselves.
func TestPlainHTTPAttacksInBrowser(t *testing.T) {
	t.Parallel()
	ctx := browser(t, chromedp.Flag("host-resolver-rules", "MAP *.example 127.0.0.1"))
	s := launchSites(t, map[string]string{"shop": "object.access, object.host = 'public', 'shop.example'" + victim})
	recorded := &requestRecorder{}
	shop := strings.Replace(recorded.tunnel(t, s.PublicURL), "127.0.0.1", "shop.example", 1)
	foreign := httptest.NewServer(http.HandlerFunc(foreignSite))
	defer foreign.Close()

	do(t, ctx, navigate(strings.Replace(shop, "http://", "http://ada:secret@", 1)+"?login=true"))
	evil := strings.Replace(foreign.URL, "127.0.0.1", "evil.example", 1)
	all, _ := recorded.sendWithoutLeaving(t, ctx, evil, map[string]string{"shop": shop}, "")
	for _, p := range all {
		anonymous := p.caller == "roles= cookie= password=" && !p.setsCookie
		if strings.Contains(p.caller, "cookie=real") || p.method == http.MethodPost && !anonymous {
			t.Errorf("%s: the caller is %q, cookie set: %v", p, p.caller, p.setsCookie)
		}
	}
	s.Shutdown()
}

// TestSiblingCookieInBrowser has a site plant a cookie for its sibling hosts, as shop.example.com could for example.com. Over HTTPS, no
// script may mistake that cookie for its own.
func TestSiblingCookieInBrowser(t *testing.T) {
	t.Parallel()
	ctx := browser(t, chromedp.IgnoreCertErrors, chromedp.Flag("host-resolver-rules", "MAP *.town.example 127.0.0.1"))
	const public = "object.access = 'public'\n"
	s := launchSites(t, map[string]string{
		"shop": public + "object.host = 'shop.town.example'" + victim,
		"evil": "object.host = 'evil.town.example'" + attacker,
	})
	upstream, err := url.Parse(s.PublicURL)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewTLSServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(upstream)
		r.Out.Host = r.In.Host
		r.SetXForwarded()
	}})
	defer proxy.Close()
	named := func(host string) string { return strings.Replace(proxy.URL, "127.0.0.1", host, 1) }

	const plant = "document.cookie = `${name}=planted; domain=town.example; secure`"
	do(t, ctx, navigate(named("evil.town.example")),
		chromedp.Evaluate[chromedp.Void]("for (const name of ['session', '__Host-session', '\\u2000__Host-session']) "+plant))
	do(t, ctx, navigate(named("shop.town.example")))
	planted, err := chromedp.Run(ctx, chromedp.Evaluate[string]("document.cookie"))
	if err != nil || !strings.Contains(planted, "session=planted") {
		t.Fatalf("got cookies %q, %v; want the planted one", planted, err)
	}
	const fetchCaller = "fetch('/').then(response => response.headers.get('X-Caller'))"
	caller, err := chromedp.Run(ctx, chromedp.Evaluate[string](fetchCaller, chromedp.EvalAwaitPromise))
	if err != nil || caller != "roles= cookie=real password=" {
		t.Errorf("the caller is %q, %v", caller, err)
	}
	s.Shutdown()
}
