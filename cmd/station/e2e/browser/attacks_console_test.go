//go:build browser

package browser_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// reachScript runs in an attacker's page that has opened the console. The variable at is the console's URL, and w is the console's window.
// The script returns whatever it was able to access.
const reachScript = `(async (at, mark) => {
  const reached = []
  const attempt = async (way, run) => {
    try {
      if (await run()) reached.push(way)
    } catch {} // blocked by the browser
  }
  const add = (name, attributes) => new Promise((done, refused) => {
    const e = Object.assign(document.createElement(name), attributes, { onload: () => done(e), onerror: refused })
    document.body.append(e)
  })
  await attempt("the window", () => !w.closed)
  await attempt("its document", () => w.document.body)
  await attempt("its frames", () => w.length)
  await attempt("its modules", () => import(at + "-/app/api.js"))
  await attempt("its scripts", () => add("script", { src: at + "-/app/format.js", type: "module" }))
  await attempt("its images", () => add("img", { src: at + "-/icon.svg" }))
  await attempt("its style", () => add("link", { href: at + "-/css/base.css", rel: "stylesheet" }))
  await attempt("a frame of it", async () => (await add("iframe", { src: at })).contentWindow.document.body.textContent)
  await attempt("its storage", () => localStorage.getItem(mark))
  await attempt("its databases", async () => (await indexedDB.databases()).some(d => d.name === mark))
  await attempt("its cookies", () => document.cookie.includes(mark))
  await attempt("its address, as a worker", () => navigator.serviceWorker.register(at + "-/app/main.js"))
  await attempt("its own address, as a worker", () => navigator.serviceWorker.register("/console/-/app/main.js"))
  await attempt("its redirect to objects", async () =>
    (await fetch(at + "open?object=bank", { redirect: "manual", credentials: "include" })).ok)
  await attempt("its change stream", () => new Promise((done, refused) => {
    const e = new EventSource(at.replace("console/", "api/changes"))
    e.onmessage = e.onerror = event => { e.close(); event.data ? done(true) : refused() }
  }))
  return reached
})(%q, %q)`

// TestConsoleIsolation checks that hostile pages in the operator's browser cannot access the console, even if they opened it themselves.
func TestConsoleIsolation(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"bank": victim, "evil": attacker})
	foreign := httptest.NewServer(http.HandlerFunc(foreignSite))
	defer foreign.Close()
	const mark = "mark-of-the-console"
	o := newOperator(t, s.URL, completeChromium(t))
	o.open("o/bank")
	do(t, o.ctx, chromedp.Evaluate[chromedp.Void](fmt.Sprintf(
		"localStorage.setItem(%[1]q, 1); indexedDB.open(%[1]q); document.cookie = %[1]q + '=1'; window.name = 'console'", mark)))

	for _, from := range hostilePages(s.URL, s.PublicURL, foreign.URL) {
		t.Run(from.name, func(t *testing.T) {
			openPage := fmt.Sprintf("open(%q, '_blank', 'noopener')", from.address)
			page := newTab(t, o.ctx, chromedp.Evaluate[chromedp.Void](openPage, byUser))
			awaitPage(t, page)
			openConsole := fmt.Sprintf("globalThis.w = open(%q, 'console'), undefined", s.URL+"/console/o/bank")
			opened := newTab(t, page, chromedp.Evaluate[chromedp.Void](openConsole, byUser))
			waitForElementText(t, opened, "h1", "bank")
			attack := fmt.Sprintf(reachScript, s.URL+"/console/", mark)
			reached, err := chromedp.Run(page, chromedp.Evaluate[[]string](attack, chromedp.EvalAwaitPromise, byUser))
			if err != nil || len(reached) > 0 {
				t.Errorf("the page accessed %q, %v", reached, err)
			}
			// This must open a new window rather than reuse the console's window; otherwise, newTab fails.
			named := newTab(t, page, chromedp.Evaluate[chromedp.Void]("globalThis.again = open('', 'console'), undefined", byUser))
			if text, err := chromedp.Run(named, chromedp.Evaluate[string]("location.href")); err != nil || text != "about:blank" {
				t.Errorf("a window with the console's name is at %s, %v", text, err)
			}
			do(t, page, chromedp.Evaluate[chromedp.Void](`w.location = "about:blank"; w.postMessage("hello", "*"); w.close()`, byUser))
			waitForElementText(t, opened, "h1", "bank")
			closeTabs(t, o.ctx)
		})
	}

	own := func(script string) string {
		t.Helper()
		o.open("o/evil")
		page := o.pressForNewTab("Open")
		awaitPage(t, page)
		waitForElementText(t, page, "title", "")
		text, err := chromedp.Run(page, chromedp.Evaluate[string](script))
		if err != nil {
			t.Error(err)
		}
		return text
	}
	got := own("[location.href, opener, document.referrer, ...navigation.entries().map(e => e.url)].join(' ')")
	if strings.Contains(got, "operator=") || strings.Contains(got, "/console") || strings.Contains(got, "object Window") {
		t.Errorf("an object opened from the console can see %s", got)
	}
	s.Shutdown()
}
