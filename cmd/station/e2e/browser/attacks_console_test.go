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

// reachScript runs in the page of an attacker who has opened the console as w, from its address at. It gives what the page got hold of.
const reachScript = `(async (at, mark) => {
  const reached = []
  const attempt = async (way, run) => {
    try {
      if (await run()) reached.push(way)
    } catch {} // the browser refuses
  }
  const add = (name, attributes) => new Promise((done, refused) => {
    const e = Object.assign(document.createElement(name), attributes, { onload: () => done(e), onerror: refused })
    document.body.append(e)
  })
  await attempt("the window", () => !w.closed)
  await attempt("its document", () => w.document.body)
  await attempt("its frames", () => w.length)
  await attempt("its modules", () => import(at + "-/app/api.js"))
  await attempt("its scripts", () => add("script", { src: at + "-/app/words.js", type: "module" }))
  await attempt("its pictures", () => add("img", { src: at + "-/icon.svg" }))
  await attempt("its style", () => add("link", { href: at + "-/css/base.css", rel: "stylesheet" }))
  await attempt("a frame of it", async () => (await add("iframe", { src: at })).contentWindow.document.body.textContent)
  await attempt("its storage", () => localStorage.getItem(mark))
  await attempt("its databases", async () => (await indexedDB.databases()).some(d => d.name === mark))
  await attempt("its cookies", () => document.cookie.includes(mark))
  await attempt("its address, as a worker", () => navigator.serviceWorker.register(at + "-/app/main.js"))
  await attempt("its own address, as a worker", () => navigator.serviceWorker.register("/console/-/app/main.js"))
  await attempt("the way to objects", async () => (await fetch(at + "open?object=bank", { redirect: "manual", credentials: "include" })).ok)
  await attempt("what the station tells it", () => new Promise((done, refused) => {
    const e = new EventSource(at.replace("console/", "api/changes"))
    e.onmessage = e.onerror = event => { e.close(); event.data ? done(true) : refused() }
  }))
  return reached
})(%q, %q)`

// TestConsoleOutOfReach: the operator has the console open, and pages of others in the same browser. None gets hold of it, not even one that
// has opened it itself.
func TestConsoleOutOfReach(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"bank": victim, "evil": attacker})
	foreign := httptest.NewServer(http.HandlerFunc(foreignSite))
	defer foreign.Close()
	const mark = "mark-of-the-console"
	o := newOperator(t, s.URL)
	o.open("o/bank")
	do(t, o.ctx, chromedp.Evaluate[chromedp.Void](fmt.Sprintf(
		"localStorage.setItem(%[1]q, 1); indexedDB.open(%[1]q); document.cookie = %[1]q + '=1'; window.name = 'console'", mark)))

	for _, from := range hostilePages(s.URL, s.PublicURL, foreign.URL) {
		t.Run(from.name, func(t *testing.T) {
			page := newTab(t, o.ctx, chromedp.Evaluate[chromedp.Void](fmt.Sprintf("open(%q, '_blank', 'noopener')", from.address), byUser))
			awaitPage(t, page)
			opened := newTab(t, page, chromedp.Evaluate[chromedp.Void](fmt.Sprintf("globalThis.w = open(%q, 'console'), undefined", s.URL+"/console/o/bank"), byUser))
			shows(t, opened, "h1", "bank")
			reached, err := chromedp.Run(page, chromedp.Evaluate[[]string](fmt.Sprintf(reachScript, s.URL+"/console/", mark), chromedp.EvalAwaitPromise, byUser))
			if err != nil || len(reached) > 0 {
				t.Errorf("the page got hold of %q, %v", reached, err)
			}
			named := newTab(t, page, chromedp.Evaluate[chromedp.Void]("globalThis.again = open('', 'console'), undefined", byUser)) // another one, or newTab fails
			if text, err := chromedp.Run(named, chromedp.Evaluate[string]("location.href")); err != nil || text != "about:blank" {
				t.Errorf("a window with the console's name is at %s, %v", text, err)
			}
			do(t, page, chromedp.Evaluate[chromedp.Void](`w.location = "about:blank"; w.postMessage("hello", "*"); w.close()`, byUser))
			shows(t, opened, "h1", "bank")
			closeTabs(t, o.ctx)
		})
	}

	own := func(script string) string {
		t.Helper()
		o.open("o/evil")
		page := o.presses("Open")
		awaitPage(t, page)
		shows(t, page, "title", "")
		text, err := chromedp.Run(page, chromedp.Evaluate[string](script))
		if err != nil {
			t.Error(err)
		}
		return text
	}
	if got := own("[location.href, opener, document.referrer, ...navigation.entries().map(e => e.url)].join(' ')"); strings.Contains(got, "operator=") || strings.Contains(got, "/console") || strings.Contains(got, "object Window") {
		t.Errorf("an object that the console has opened sees %s", got)
	}
	s.Shutdown()
}
