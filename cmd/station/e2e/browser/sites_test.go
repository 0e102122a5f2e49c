//go:build browser

package browser_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	downloading "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// diary is a site for visitors who log in.
const diary = `
object.access = "public"

local front = [[<!doctype html><title>Diary</title>
<form id="login" method="post" action="/login"><input name="name"><input name="password" type="password"><button>Log in</button></form>]]
local inner = [[<!doctype html><title>Diary</title>
<h1>{{user}}</h1>
<input id="text"><button id="save">Save</button>
<ul></ul>
<a id="csv" href="/diary.csv">Download</a>
<script>
document.querySelector("#save").onclick = async () => {
  const response = await fetch("/entries", { method: "POST", body: new URLSearchParams({ text: document.querySelector("#text").value }) })
  document.title = (await response.json()).total + " entries"
}
new EventSource("/events").onmessage = event => document.querySelector("ul").textContent = JSON.parse(event.data).join(", ")
</script>]]

local function user_of(call) return state.get("session:" .. (call.cookies.session or "")) end

local function entries(call)
  local user = user_of(call) or fail(401, "log_in", "Log in first.")
  return state.get("entries:" .. user) or json.array(), user
end

route("GET /{$}", function(_, call)
  local user = user_of(call)
  return html.render(user and inner or front, { user = user }), 200, "text/html"
end)

route("POST /login", function(request, call)
  if request.password ~= "secret" then fail(401, "wrong_password", "The password is wrong.") end
  local token = crypto.random_token()
  state.set("session:" .. token, request.name)
  call.cookies.session = token
  return nil, 303, { Location = "/" }
end)

route("POST /entries", function(request, call)
  local list, user = entries(call)
  list[#list + 1] = request.text
  state.set("entries:" .. user, list)
  return { total = #list }
end)

route("GET /events", function(_, call)
  return "retry: 100\ndata: " .. json.encode((entries(call))) .. "\n\n", 200, "text/event-stream"
end)

route("GET /diary.csv", function(_, call)
  return "entry\n" .. table.concat((entries(call)), "\n") .. "\n", 200,
    { ["Content-Type"] = "text/csv", ["Content-Disposition"] = 'attachment; filename="diary.csv"' }
end)
`

// TestVisitorInBrowser logs in to a site and uses it as a visitor would.
func TestVisitorInBrowser(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"diary": diary})
	site, profile, downloads := stationtest.SiteURL("diary", s.PublicURL), chromedp.UserDataDir(t.TempDir()), t.TempDir()

	ctx := browser(t, profile)
	do(t, ctx, navigate(site),
		chromedp.SendKeys(chromedp.CSS("[name=name]"), "ada"),
		chromedp.SendKeys(chromedp.CSS("[name=password]"), "secret\r"))
	waitForElementText(t, ctx, "h1", "ada")
	do(t, ctx, chromedp.SendKeys(chromedp.CSS("#text"), "Buy milk"), chromedp.Click(chromedp.CSS("#save")))
	waitForElementText(t, ctx, "title", "1 entries")
	waitForElementText(t, ctx, "ul", "Buy milk")
	saveDownloads(t, ctx, downloads)
	do(t, ctx, chromedp.Click(chromedp.CSS("#csv")))
	waitForFile(t, filepath.Join(downloads, "diary.csv"), "entry\nBuy milk\n")
	if err := chromedp.Cancel(ctx); err != nil {
		t.Fatal(err)
	}

	ctx = browser(t, profile)
	do(t, ctx, navigate(site))
	waitForElementText(t, ctx, "h1", "ada")
	waitForElementText(t, ctx, "ul", "Buy milk")
	s.Shutdown()
}

// desk is a private site with one public page.
const desk = `
object.access = { ["GET /public"] = "public" }

local function show(_, call)
  local who = #call.roles > 0 and "operator" or "visitor"
  if call.cookies.known then who = who .. ", known" end
  call.cookies.known = "yes"
  return html.render([[<!doctype html><title>Desk</title>
<h1>{{who}}</h1>
<p>{{note}}</p>
<form method="post"><input name="note"></form>
<a id="next" href="/next">Next</a>
<a id="tab" href="/next" target="_blank">Next in a new tab</a>
<a id="download" href="data:text/csv,a" download="a.csv">Download</a>
<button id="ask" onclick="document.title = confirm('Sure?') ? 'sure' : 'not sure'">Ask</button>]],
    { who = who, note = state.get("note") or "" }), 200, "text/html"
end

route("GET /", show)
route("GET /public", show)
route("POST /{$}", function(request)
  state.set("note", request.note)
  return nil, 303, { Location = "/" }
end)
`

// TestOperatorInBrowser uses a private site as the operator would.
func TestOperatorInBrowser(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"desk": desk})
	site, o := stationtest.SiteURL("desk", s.URL), newOperator(t, s.URL, completeChromium(t))

	o.open("o/desk")
	ctx := o.pressForNewTab("Open")
	waitForElementText(t, ctx, "h1", "operator")
	do(t, ctx, chromedp.Reload())
	waitForElementText(t, ctx, "h1", "operator, known")
	do(t, ctx, navigate("about:blank"), navigateBy("history.back()"))
	waitForElementText(t, ctx, "h1", "operator, known")
	do(t, ctx, navigate("about:blank"), navigate(site))
	waitForElementText(t, ctx, "h1", "operator, known")
	do(t, ctx, chromedp.SendKeys(chromedp.CSS("input"), "Call Bob\r"))
	waitForElementText(t, ctx, "p", "Call Bob")
	checkBrowserFeatures(t, ctx)

	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		// A failed write shows up in the browser.
		_, _ = w.Write([]byte(`<a href="` + site + `/public">A desk</a><script>parent.postMessage("A map", "*")</script>`))
	}))
	defer other.Close()
	framed, err := chromedp.Run(ctx, chromedp.Evaluate[string](`new Promise(done => {
		onmessage = message => done(message.data)
		document.body.append(Object.assign(document.createElement("iframe"), { src: "`+other.URL+`" }))
	})`, chromedp.EvalAwaitPromise))
	if err != nil || framed != "A map" {
		t.Errorf("got message %q from a cross-site frame, %v", framed, err)
	}
	do(t, ctx, navigate(other.URL), chromedp.Click(chromedp.CSS("a")))
	waitForElementText(t, ctx, "h1", "visitor, known")

	do(t, ctx, navigate(s.URL+"/objects/desk"))
	waitForElementText(t, ctx, "h1", "operator, known") // redirected to the object's site
	do(t, ctx, navigate(s.URL+"/objects/desk@station1"))
	waitForElementText(t, ctx, "h1", "operator")
	checkBrowserFeatures(t, ctx)
	s.Shutdown()
}

// checkBrowserFeatures checks that downloads, dialogs and new tabs still work, because a browser sandbox could block them.
func checkBrowserFeatures(t *testing.T, ctx context.Context) {
	t.Helper()
	downloads := t.TempDir()
	saveDownloads(t, ctx, downloads)
	do(t, ctx, chromedp.Click(chromedp.CSS("#download")))
	waitForFile(t, filepath.Join(downloads, "a.csv"), "a")

	click := chromedp.Evaluate[chromedp.Void]("setTimeout(() => document.querySelector('#ask').click())")
	if _, err := chromedp.Run(ctx, chromedp.WaitEvent(page.JavascriptDialogOpening, nil, click)); err != nil {
		commandFailed(t, err)
	}
	if _, err := chromedp.Call(ctx, page.HandleJavaScriptDialog, page.HandleJavaScriptDialogParams{Accept: true}); err != nil {
		commandFailed(t, err)
	}
	waitForElementText(t, ctx, "title", "sure")

	opened := chromedp.WaitNewTarget(ctx, func(*target.Info) bool { return true })
	do(t, ctx, chromedp.Click(chromedp.CSS("#tab")))
	<-opened
	closeTabs(t, ctx)
}

// saveDownloads makes the browser save downloads in folder without prompting.
func saveDownloads(t *testing.T, ctx context.Context, folder string) {
	t.Helper()
	if _, err := chromedp.CallBrowser(ctx, downloading.SetDownloadBehavior, downloading.SetDownloadBehaviorParams{
		Behavior:     downloading.SetDownloadBehaviorBehaviorAllow,
		DownloadPath: folder,
	}); err != nil {
		t.Fatal(err)
	}
}

// waitForFile waits until a file has the given content.
func waitForFile(t *testing.T, path, want string) {
	t.Helper()
	testenv.Until(t, path+" contains "+want, func() bool {
		text, err := os.ReadFile(path)
		return err == nil && string(text) == want
	})
}

// launchSites starts a station with a public listener and the given scripts, keyed by name.
func launchSites(t *testing.T, scripts map[string]string, env ...string) *stationtest.Station {
	t.Helper()
	work := t.TempDir()
	for name, text := range scripts {
		file := filepath.Join(work, "scripts", name+".lua")
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := stationtest.WriteNew(file, text); err != nil {
			t.Fatal(err)
		}
	}
	const visitors = `transport "http" {
  listen = "127.0.0.1:0"
  serves = "objects"
  rate   = 0
}`
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), visitors); err != nil {
		t.Fatal(err)
	}
	return stationtest.LaunchIn(t, work, env...)
}
