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

// TestRecipesInBrowser uses each website in docs/recipes, both as a visitor and as the operator, on a phone-sized screen with only the
// keyboard. It also checks the accessibility of each site's pages.
func TestRecipesInBrowser(t *testing.T) {
	t.Parallel()
	v := newVisitor(t)
	s := stationtest.LaunchRecipes(t)
	for _, recipe := range []struct {
		object string
		use    func(v visitor, own, public string) // the site's URLs on the operator and public listeners
	}{
		{"go", useLinks},
		{"contact", useForm},
		{"github", useWebhook},
		{"queue", useLivePage},
		{"chat", useChat},
		{"album", useAlbum},
		{"members", useMembers},
		{"club", useClub},
		{"feedback", func(v visitor, own, public string) { useWidget(v, s, own, public) }},
		{"conduit", useRealWorld},
		{"booking", useBooking},
		{"inventory", useInventory},
		{"teams", useTeams},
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
	v.waitForText("You have no links yet.")
	v.checkAccessibility()
	v.fill("Destination URL", "https://example.com/"+strings.Repeat("long", 50))
	v.fill("Short name", "my docs")
	v.press("Add")
	v.waitForText("letters, digits and hyphens")
	v.checkAccessibility()
	v.fill("Short name", "docs") // replaces the rejected name; the address is still filled in
	v.press("Add")
	v.waitForText("Visits: 0")
	v.checkAccessibility()
	if r := stationtest.Send(v.t, stationtest.LoopbackClient(), "GET", public+"/docs", "", nil); r.Status != http.StatusFound {
		v.t.Errorf("short link: got %s, want 302", r)
	}
	v.open(own)
	v.waitForText("Visits: 1")
	v.press("Remove")
	v.waitForText("You have no links yet.")
}

func useTeams(v visitor, _, public string) {
	v.open(public)
	v.checkAccessibility()
	v.fill("Team name", "Acme")
	v.fill("Your email address", "ada@example.com")
	v.fill("Password", "short")
	v.press("Create")
	v.waitForText("at least 8 characters")
	v.checkAccessibility()
	v.fill("Password", "correct horse")
	v.press("Create")
	v.waitForText("Team acme")
	v.fill("Your note", "Tea at five")
	v.press("Send")
	v.waitForText("Tea at five")
	v.checkAccessibility()
}

func useForm(v visitor, own, public string) {
	v.open(own + "/messages")
	v.waitForText("You have no messages.")
	v.checkAccessibility()
	v.open(public)
	v.checkAccessibility()
	v.fill("Your email", "ada@example.com")
	v.fill("Your message", " ")
	v.press("Send")
	v.waitForText("Your message can't be blank.")
	v.checkAccessibility()
	v.fill("Your message", "A <b>bold</b> question\nand "+strings.Repeat("more", 50))
	v.press("Send")
	v.waitForText("Thank you!")
	v.checkAccessibility()
	v.open(own + "/messages")
	v.waitForText("A <b>bold</b> question\nand more")
	v.checkAccessibility()
	v.press("Remove")
	v.waitForText("You have no messages.")
}

func useWebhook(v visitor, own, public string) {
	v.open(own)
	v.waitForText("No events yet.")
	v.checkAccessibility()
	const body = `{"action": "opened", "sender": {"login": "ada"}}`
	status, response := stationtest.DeliverWebhook(v.t, public, "application/json", body, stationtest.SignGitHub(body))
	if status != http.StatusNoContent {
		v.t.Errorf("webhook: got %d %s, want 204", status, response)
	}
	v.open(own)
	v.waitForText("by ada")
	v.checkAccessibility()
}

// useLivePage checks that an open page updates when the number changes, even with JavaScript disabled.
func useLivePage(v visitor, own, public string) {
	v.open(own)
	v.press("Call the next number")
	v.waitForText("number\n1")
	v.checkAccessibility()
	v.open(public)
	v.waitForText("number\n1")
	v.checkAccessibility()
	stationtest.Send(v.t, stationtest.LoopbackClient(), "POST", own, "", nil)
	v.waitForText("number\n2")

	runScripts := func(enabled bool) {
		params := emulation.SetScriptExecutionDisabledParams{Value: !enabled}
		if _, err := chromedp.Call(v.ctx, emulation.SetScriptExecutionDisabled, params); err != nil {
			commandFailed(v.t, err)
		}
	}
	runScripts(false)
	defer runScripts(true)
	v.open(public)
	stationtest.Send(v.t, stationtest.LoopbackClient(), "POST", own, "", nil)
	v.waitForText("number\n3")
}

func useChat(v visitor, _, public string) {
	v.open(public)
	v.checkAccessibility()
	v.fill("Your name", "Ada\r")
	v.waitForText("Connected")
	v.fill("Your message", " \r")
	v.waitForText("Your message can't be blank.")
	v.checkAccessibility()
	v.fill("Your message", strings.Repeat("long", 50)+"\r")
	v.waitForText("Ada: long")
	v.checkAccessibility()
}

func useAlbum(v visitor, own, public string) {
	picture := filepath.Join(v.t.TempDir(), "a dot.png")
	if err := stationtest.WriteNew(picture, stationtest.GrayPNG(1, 1)); err != nil {
		v.t.Fatal(err)
	}
	v.open(own)
	v.waitForText("There are no photos yet.")
	v.checkAccessibility()
	v.find("Photo: No file chosen")
	do(v.t, v.ctx, chromedp.SetUploadFiles(chromedp.CSS("[type=file]"), []string{picture})) // headless Chromium has no file picker
	v.fill("Caption", "A dot")
	v.press("Upload")
	v.waitForText("A dot")
	v.checkAccessibility()
	v.open(public)
	v.waitForText("A dot")
	v.checkAccessibility()
	do(v.t, v.ctx, chromedp.WaitVisible(chromedp.CSS("img[alt='A dot']")))
	v.open(own)
	v.press("Remove")
	v.waitForText("There are no photos yet.")
}

// useWidget uses the feedback widget embedded in another site's page.
func useWidget(v visitor, s *stationtest.Station, own, public string) {
	v.open(own)
	v.waitForText("There are no votes yet.")
	v.checkAccessibility()

	var script, line string
	for _, b := range stationtest.CodeBlocks(v.t, "docs/recipes") {
		switch {
		case strings.HasPrefix(b.Text, "-- scripts/feedback.lua"):
			script = b.Text
		case strings.HasPrefix(b.Text, "<script src="):
			line = strings.Replace(b.Text, "http://feedback.localhost:8001", public, 1)
		}
	}
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		const head = `<!doctype html><html lang="en"><meta name="viewport" content="width=device-width"><title>Tea</title>`
		_, _ = io.WriteString(w, head+"<main><h1>Tea</h1>"+line+"</main>") // the browser may have disconnected
	}))
	defer other.Close()
	file := filepath.Join(v.t.TempDir(), "feedback.lua")
	if err := stationtest.WriteNew(file, strings.Replace(script, "https://example.com", other.URL, 1)); err != nil {
		v.t.Fatal(err)
	}
	stationtest.Shell(v.t, ".", s.URL, "station save feedback "+file)

	v.open(other.URL + "/tea")
	v.checkAccessibility()
	v.press("Yes")
	v.waitForText("Thanks for your feedback!")
	v.checkAccessibility()
	v.open(own)
	v.waitForText("/tea\t1\t0")
	v.checkAccessibility()
}
