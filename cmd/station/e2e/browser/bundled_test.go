//go:build browser

package browser_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestBundledSites uses each bundled website, and the one that `station new --site` writes, on a phone-sized screen
// with only the keyboard.
func TestBundledSites(t *testing.T) {
	t.Parallel()
	v := newVisitor(t)
	work, _ := stationtest.WorkDir(t)
	stationtest.Shell(t, work, "", "station new notes --site")
	s := stationtest.LaunchIn(t, work)
	for object, use := range map[string]func(v visitor, site string){
		"advanced_blog":        useBlog,
		"basics_counter_demo":  useCounter,
		"basics_counter_image": useCounterImage,
		"basics_image_gallery": useGallery,
		"notes":                useNotes,
	} {
		t.Run(object, func(t *testing.T) { use(v.in(t), stationtest.SiteURL(object, s.URL)) })
	}
	s.Shutdown()
}

func useBlog(v visitor, site string) {
	v.open(site)
	v.waitForText("There are no posts yet.")
	v.checkAccessibility()
	v.press("Write")
	v.waitForText("Password")
	v.press("Accounts")
	v.waitForText("Add")
	v.fill("Name", "Ada")
	v.press("Add")
	v.waitForText("Send this link to Ada")
	link, err := chromedp.Run(v.ctx, chromedp.Evaluate[string](`document.querySelector("[role=status] a").href`))
	if err != nil {
		commandFailed(v.t, err)
	}
	v.open(link)
	v.fill("New password (at least 8 characters)", "correct horse")
	v.press("Save and log in")
	v.waitForText("There are no posts yet.")
	v.press("Write")
	v.waitForText("Publish")
	v.checkAccessibility()
	v.fill("Title", "Sea "+strings.Repeat("long", 40))
	v.fill("Text", "Salt.\n\nWater <b>")
	v.press("Publish")
	v.waitForText("Salt.\n\nWater <b>") // two paragraphs
	v.checkAccessibility()
	v.press("Edit")
	v.waitForText("Publish")
	v.fill("Title", "Lake") // replaces the old title, which Tab has selected
	v.press("Publish")
	v.waitForText("Lake\n")
	v.press("Blog")
	v.waitForText("Newest posts")
	v.checkAccessibility()
	v.press("Lake")
	v.waitForText("Delete")
	do(v.t, v.ctx, chromedp.Evaluate[chromedp.Void]("window.confirm = () => true")) // the native dialog is not part of the page
	v.press("Delete")
	v.waitForText("There are no posts yet.")
	v.open(site + "/posts/1")
	v.waitForText("Post not found.")
	v.checkAccessibility()
}

func useCounter(v visitor, site string) {
	v.open(site)
	v.waitForText("Visits: 1")
	v.checkAccessibility()
	v.press("Visit again")
	v.waitForText("Visits: 2")
	v.fill("New number", "41")
	v.press("Set")
	v.waitForText("Visits: 42")
	v.fill("New number", "1e20")
	v.press("Set")
	v.waitForText("value must be a whole number")
	v.checkAccessibility()
	v.press("Start over")
	v.waitForText("Visits: 1")
}

func useCounterImage(v visitor, site string) {
	v.open(site)
	v.waitForText(`<img src="` + site)
	do(v.t, v.ctx, chromedp.WaitVisible(chromedp.CSS("img")))
	v.checkAccessibility()
}

func useGallery(v visitor, site string) {
	picture := filepath.Join(v.t.TempDir(), "a dot.gif")
	if err := stationtest.WriteNew(picture, "GIF89a\x01\x00\x01\x00\x00\x00\x00;"); err != nil {
		v.t.Fatal(err)
	}
	v.open(site)
	v.waitForText("There are no images yet.")
	v.checkAccessibility()
	v.find("Image: No file chosen")
	do(v.t, v.ctx, chromedp.SetUploadFiles(chromedp.CSS("[type=file]"), []string{picture})) // headless Chromium has no file picker
	v.fill("Description", "A dot"+strings.Repeat("!", 80))
	v.press("Upload")
	v.waitForText("A dot!")
	v.checkAccessibility()
	v.press("Remove A dot" + strings.Repeat("!", 80))
	v.waitForText("There are no images yet.")
}

func useNotes(v visitor, site string) {
	v.open(site)
	v.waitForText("There are no notes yet.")
	v.checkAccessibility()
	v.fill("New note", "Buy <milk> "+strings.Repeat("more", 50))
	v.press("Add")
	v.waitForText("Buy <milk> more")
	v.checkAccessibility()
	v.press("Remove note: Buy <milk> " + strings.Repeat("more", 50))
	v.waitForText("There are no notes yet.")
}
