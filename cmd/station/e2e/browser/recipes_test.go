//go:build browser

package browser_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestRecipesInBrowser uses each website of RECIPES.md on a phone, by keyboard, as visitors and their
// operator do, and looks at its pages.
func TestRecipesInBrowser(t *testing.T) {
	v := newVisitor(t)
	s := stationtest.LaunchRecipes(t)
	for _, recipe := range []struct {
		object string
		use    func(v visitor, own, public string) // addresses of the website, for the operator and for visitors
	}{
		{"go", useLinks},
		{"contact", useForm},
		{"github", useWebhook},
		{"queue", useLivePage},
		{"album", useAlbum},
		{"members", useMembers},
		{"feedback", func(v visitor, own, public string) { useWidget(v, s, own, public) }},
		{"booking", useBooking},
		{"inventory", useInventory},
		{"monitor", useMonitor},
		{"news", useNews},
	} {
		t.Run(recipe.object, func(t *testing.T) {
			recipe.use(v.in(t), stationtest.SiteURL(recipe.object, s.URL), stationtest.SiteURL(recipe.object, s.PublicURL))
		})
	}
	s.Shutdown()
}

func useLinks(v visitor, own, public string) {
	v.open(own)
	v.reads("You have no links yet.")
	v.looksGood()
	v.fill("Address", "https://example.com/"+strings.Repeat("long", 50))
	v.fill("Short name", "my docs")
	v.press("Add")
	v.reads("letters, digits and hyphens")
	v.looksGood()
	v.fill("Short name", "docs") // over the other; the address is still there
	v.press("Add")
	v.reads("Visits: 0")
	v.looksGood()
	if r := stationtest.Send(v.t, stationtest.LoopbackClient(), "GET", public+"/docs", "", nil); r.Status != http.StatusFound {
		v.t.Errorf("the link gives %s", r)
	}
	v.open(own)
	v.reads("Visits: 1")
	v.press("Remove")
	v.reads("You have no links yet.")
}

func useForm(v visitor, own, public string) {
	v.open(own + "/messages")
	v.reads("There are no messages.")
	v.looksGood()
	v.open(public)
	v.looksGood()
	v.fill("Your e-mail", "ada@example.com")
	v.fill("Your message", " ")
	v.press("Send")
	v.reads("Please write a message.")
	v.looksGood()
	v.fill("Your message", "A <b>bold</b> question\nand "+strings.Repeat("more", 50))
	v.press("Send")
	v.reads("Thank you!")
	v.looksGood()
	v.open(own + "/messages")
	v.reads("A <b>bold</b> question\nand more")
	v.looksGood()
	v.press("Remove")
	v.reads("There are no messages.")
}

func useWebhook(v visitor, own, public string) {
	v.open(own)
	v.reads("Nothing has arrived yet.")
	v.looksGood()
	const body = `{"action": "opened", "sender": {"login": "ada"}}`
	if status, answer := stationtest.DeliverWebhook(v.t, public, "application/json", body, stationtest.SignGitHub(body)); status != http.StatusNoContent {
		v.t.Errorf("an event gets %d %s", status, answer)
	}
	v.open(own)
	v.reads("by ada")
	v.looksGood()
}

// useLivePage has the page open while the number changes, also in a browser that runs no scripts.
func useLivePage(v visitor, own, public string) {
	v.open(own)
	v.press("Call the next number")
	v.reads("number\n1")
	v.looksGood()
	v.open(public)
	v.reads("number\n1")
	v.looksGood()
	stationtest.Send(v.t, stationtest.LoopbackClient(), "POST", own, "", nil)
	v.reads("number\n2")

	runScripts := func(is bool) {
		if _, err := chromedp.Call(v.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: !is}); err != nil {
			v.t.Fatal(err)
		}
	}
	runScripts(false)
	defer runScripts(true)
	v.open(public)
	stationtest.Send(v.t, stationtest.LoopbackClient(), "POST", own, "", nil)
	v.reads("number\n3")
}

func useAlbum(v visitor, own, public string) {
	picture := filepath.Join(v.t.TempDir(), "a dot.gif")
	if err := stationtest.WriteNew(picture, "GIF89a\x01\x00\x01\x00\x00\x00\x00;"); err != nil {
		v.t.Fatal(err)
	}
	v.open(own)
	v.reads("There are no pictures yet.")
	v.looksGood()
	v.find("Pictures: No file chosen")
	do(v.t, v.ctx, chromedp.SetUploadFiles(chromedp.CSS("[type=file]"), []string{picture})) // the browser's window for it has no keys here
	v.fill("What do they show?", "A dot")
	v.press("Upload")
	v.reads("A dot")
	v.looksGood()
	v.open(public)
	v.reads("A dot")
	v.looksGood()
	do(v.t, v.ctx, chromedp.WaitVisible(chromedp.CSS("img[alt='A dot']")))
	v.open(own)
	v.press("Remove")
	v.reads("There are no pictures yet.")
}

// useWidget opens a page of another site that has the widget.
func useWidget(v visitor, s *stationtest.Station, own, public string) {
	v.open(own)
	v.reads("Nobody has answered yet.")
	v.looksGood()

	var script, line string
	for _, b := range stationtest.CodeBlocks(v.t, "RECIPES.md") {
		switch {
		case strings.HasPrefix(b.Text, "-- scripts/feedback.lua"):
			script = b.Text
		case strings.HasPrefix(b.Text, "<script src="):
			line = strings.Replace(b.Text, "http://feedback.localhost:8001", public, 1)
		}
	}
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		_, _ = io.WriteString(w, `<!doctype html><html lang="en"><meta name="viewport" content="width=device-width"><title>Tea</title><main><h1>Tea</h1>`+line+"</main>") // the browser may have gone
	}))
	defer other.Close()
	file := filepath.Join(v.t.TempDir(), "feedback.lua")
	if err := stationtest.WriteNew(file, strings.Replace(script, "https://example.com", other.URL, 1)); err != nil {
		v.t.Fatal(err)
	}
	stationtest.Shell(v.t, ".", s.URL, "station save feedback "+file)

	v.open(other.URL + "/tea")
	v.looksGood()
	v.press("Yes")
	v.reads("Thank you!")
	v.looksGood()
	v.open(own)
	v.reads("/tea\t1\t0")
	v.looksGood()
}
