//go:build browser

package browser_test

import (
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func useMonitor(v visitor, own, _ string) {
	v.open(own)
	v.reads("You watch no website yet.")
	v.looksGood()
	v.fill("Address", "http://127.0.0.1:1/"+strings.Repeat("long", 100))
	v.press("Watch")
	v.reads("at most 200 characters")
	v.looksGood()
	v.fill("Address", "http://127.0.0.1:1/"+strings.Repeat("long", 40))
	v.press("Watch")
	v.shows(own, "connection refused")
	v.looksGood()
	v.press("Remove")
	v.reads("You watch no website yet.")

	website := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer website.Close()
	v.fill("Address", website.URL)
	v.press("Watch")
	v.shows(own, "It has been")
	v.reads("It has been up since")
	v.looksGood()
}

func useNews(v visitor, own, public string) {
	feed, _ := stationtest.StartFeed(v.t)
	v.open(own)
	v.reads("There is no news yet.")
	v.looksGood()
	v.fill("Address of a feed", feed)
	v.press("Add")
	v.shows(own, "Grüner Tee")
	v.looksGood()
	v.open(public)
	v.reads("Grüner Tee – jetzt")
	v.looksGood()
	v.open(own)
	v.press("Remove")
	v.reads("There is no news yet.")
}

// shows opens a page until it says what a job does meanwhile.
func (v visitor) shows(url, text string) {
	v.t.Helper()
	v.reads("Remove") // what was sent has arrived
	stationtest.Until(v.t, "the page shows "+text, func() bool {
		return strings.Contains(stationtest.Send(v.t, stationtest.LoopbackClient(), "GET", url, "", nil).Body, text)
	})
	v.open(url)
	v.reads(text)
}
