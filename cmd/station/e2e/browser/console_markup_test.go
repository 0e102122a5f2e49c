//go:build browser

package browser_test

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// markup is an XSS payload for any string that the console displays.
const markup = `<img src=x onerror=alert(1)><a href="javascript:alert(2)">here</a>`

// markupScript puts markup in every string that a script controls.
const markupScript = `
local markup = [[` + markup + `]]
object.description, object.author, object.version, object.name = markup, markup, markup, markup

function POST()
  state.set(markup, { [markup] = markup, link = "javascript:alert(3)" })
  state.set("folder/" .. markup, markup)
  files.put(markup, markup, "text/html")
  log.error(markup, { [markup] = markup, link = "javascript:alert(4)" })
  schedule.after(86400, "later", { markup }, { name = markup })
  schedule.after(0, "later", { markup }, { name = "now " .. markup })
  return { [markup] = markup }
end

function later() error(markup) end

function GET() error(markup) end
`

// foreignElements returns the elements that injected markup would create: foreign images, frames and scripts, and external links.
const foreignElements = `(() => {
	const all = root => [...root.querySelectorAll("*")].flatMap(e => [e, ...(e.shadowRoot ? all(e.shadowRoot) : [])])
	const elements = all(document)
	for (const e of elements) if (e.localName == "summary" || e.ariaExpanded == "false") e.click()
	const foreign = "img:not([src^='blob:'], [src^='/console/-/']), iframe, object, embed, script:not([src^='/console/-/'])"
	return elements.filter(e => e.matches(foreign) || e.matches("a[href]") && e.origin != location.origin)
		.map(e => e.outerHTML)
})()`

// TestConsoleShowsMarkup checks that every console page displays markup from scripts and callers as text, and that a page without an
// editor loads less than 80 kB.
func TestConsoleShowsMarkup(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"loud": markupScript, "broken": "error([[" + markup + "]])"})
	c := stationtest.LoopbackClient()
	code, err := json.Marshal(map[string]string{"code": markupScript + "-- " + markup, "message": markup})
	if err != nil {
		t.Fatal(err)
	}
	if r := stationtest.Send(t, c, http.MethodPut, s.URL+"/api/objects/loud/source", string(code), nil); r.Status != http.StatusOK {
		t.Fatalf("saving the script: %s", r)
	}
	address := s.URL + "/objects/loud?a=%3Cimg%20src=x%3E"
	stationtest.Send(t, c, http.MethodPost, address, markup, map[string]string{"Content-Type": "text/html", "X-Name": markup})
	if r := stationtest.Send(t, c, http.MethodGet, address, "", nil); r.Status != http.StatusInternalServerError {
		t.Fatalf("got %s, want 500", r)
	}

	o := newOperator(t, s.URL)
	if _, err := chromedp.Call(o.ctx, network.SetCacheDisabled, network.SetCacheDisabledParams{CacheDisabled: true}); err != nil {
		commandFailed(t, err)
	}
	for _, page := range []struct{ at, says string }{
		{"", "broken"},
		{"logs", "<img src=x"},
		{"stations", "station1"},
		{"o/loud/state", "<img src=x"},
		{"o/loud/history", "<img src=x"},
		{"o/loud/history/undo?version=2", "<img src=x"},
		{"o/loud/files", "<img src=x"},
		{"o/loud/log", "<img src=x"},
		{"o/loud/calls", "<img src=x"},
		{"o/loud/jobs", "<img src=x"},
		{"o/loud/versions/2", "-- <img src=x"},
		{"o/loud", "-- <img src=x"},
		{"o/broken", "error([[<img src=x"},
	} {
		o.open(page.at)
		o.waitForText(page.says)
		made, err := chromedp.Run(o.ctx, chromedp.Evaluate[[]string](foreignElements))
		if err != nil || len(made) > 0 {
			t.Errorf("page %q rendered markup as %q, %v", page.at, made, err)
		}
		size, err := chromedp.Run(o.ctx, chromedp.Evaluate[int](`performance.getEntries()
			.filter(e => e.name.includes("/console/")).reduce((sum, e) => sum + (e.encodedBodySize || 0), 0)`))
		hasEditor := page.at == "o/loud" || page.at == "o/broken" || page.at == "o/loud/versions/2"
		if err != nil || size == 0 || size >= 80_000 && !hasEditor {
			t.Errorf("the page %q loads %d bytes, %v", page.at, size, err)
		}
	}
	s.Shutdown()
}
