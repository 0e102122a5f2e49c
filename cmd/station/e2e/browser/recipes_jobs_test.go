//go:build browser

package browser_test

import (
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

func useMonitor(v visitor, own, _ string) {
	v.open(own)
	v.waitForText("You aren't monitoring any websites yet.")
	v.checkAccessibility()
	v.fill("Website URL", "http://127.0.0.1:1/"+strings.Repeat("long", 100))
	v.press("Add")
	v.waitForText("at most 195 characters")
	v.checkAccessibility()
	v.fill("Website URL", "http://127.0.0.1:1/"+strings.Repeat("long", 40))
	v.press("Add")
	v.waitForJobResult(own, "connection refused")
	v.checkAccessibility()
	v.press("Remove")
	v.waitForText("You aren't monitoring any websites yet.")

	website := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer website.Close()
	v.fill("Website URL", website.URL)
	v.press("Add")
	v.waitForJobResult(own, "This site has been")
	v.waitForText("This site has been up since")
	v.checkAccessibility()
}

func useNews(v visitor, own, public string) {
	feed, _ := stationtest.StartFeed(v.t)
	v.open(own)
	v.waitForText("There is no news yet.")
	v.checkAccessibility()
	v.fill("Feed URL", feed)
	v.press("Add")
	v.waitForJobResult(own, "Grüner Tee")
	v.checkAccessibility()
	v.open(public)
	v.waitForText("Grüner Tee – jetzt")
	v.checkAccessibility()
	v.open(own)
	v.press("Remove")
	v.waitForText("There is no news yet.")
}

// waitForJobResult waits until a background job has put the given text on the page at url, and then opens that page.
func (v visitor) waitForJobResult(url, text string) {
	v.t.Helper()
	v.waitForText("Remove") // the form has been submitted
	testenv.Until(v.t, "the page shows "+text, func() bool {
		return strings.Contains(stationtest.Send(v.t, stationtest.LoopbackClient(), "GET", url, "", nil).Body, text)
	})
	v.open(url)
	v.waitForText(text)
}
