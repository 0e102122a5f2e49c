//go:build browser

package browser_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestBundledSites uses each bundled website, and the one that `station new --site` writes, on a phone and by keyboard.
func TestBundledSites(t *testing.T) {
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
	v.reads("There are no posts yet.")
	v.looksGood()
	v.press("Write")
	v.reads("Password")
	v.press("Accounts")
	v.reads("Add")
	v.fill("Name", "Ada")
	v.press("Add")
	v.reads("Send this link to Ada")
	link, err := chromedp.Run(v.ctx, chromedp.Evaluate[string](`document.querySelector("[role=status] a").href`))
	if err != nil {
		v.t.Fatal(err)
	}
	v.open(link)
	v.fill("New password, of at least 8 characters", "correct horse")
	v.press("Save and log in")
	v.reads("There are no posts yet.")
	v.press("Write")
	v.reads("Publish")
	v.looksGood()
	v.fill("Title", "Sea "+strings.Repeat("long", 40))
	v.fill("Text", "Salt.\n\nWater <b>")
	v.press("Publish")
	v.reads("Salt.\n\nWater <b>") // two paragraphs
	v.looksGood()
	v.press("Change")
	v.reads("Publish")
	v.fill("Title", "Lake") // in place of the old one, which has the focus as a whole
	v.press("Publish")
	v.reads("Lake\n")
	v.press("Blog")
	v.reads("Newest posts")
	v.looksGood()
	v.press("Lake")
	v.reads("Delete")
	do(v.t, v.ctx, chromedp.Evaluate[chromedp.Void]("window.confirm = () => true")) // its window is the browser's own
	v.press("Delete")
	v.reads("There are no posts yet.")
	v.open(site + "/posts/1")
	v.reads("There is no such post.")
	v.looksGood()
}

func useCounter(v visitor, site string) {
	v.open(site)
	v.reads("Visits: 1")
	v.looksGood()
	v.press("Visit again")
	v.reads("Visits: 2")
	v.fill("New number", "41")
	v.press("Set")
	v.reads("Visits: 42")
	v.fill("New number", "1e20")
	v.press("Set")
	v.reads("value must be a whole number")
	v.looksGood()
	v.press("Start over")
	v.reads("Visits: 1")
}

func useCounterImage(v visitor, site string) {
	v.open(site)
	v.reads(`<img src="` + site)
	do(v.t, v.ctx, chromedp.WaitVisible(chromedp.CSS("img")))
	v.looksGood()
}

func useGallery(v visitor, site string) {
	picture := filepath.Join(v.t.TempDir(), "a dot.gif")
	if err := stationtest.WriteNew(picture, "GIF89a\x01\x00\x01\x00\x00\x00\x00;"); err != nil {
		v.t.Fatal(err)
	}
	v.open(site)
	v.reads("There are no images yet.")
	v.looksGood()
	v.find("Image: No file chosen")
	do(v.t, v.ctx, chromedp.SetUploadFiles(chromedp.CSS("[type=file]"), []string{picture})) // the browser's window for it has no keys here
	v.fill("What it shows", "A dot"+strings.Repeat("!", 80))
	v.press("Upload")
	v.reads("A dot!")
	v.looksGood()
	v.press("Remove A dot" + strings.Repeat("!", 80))
	v.reads("There are no images yet.")
}

func useNotes(v visitor, site string) {
	v.open(site)
	v.reads("There are no notes yet.")
	v.looksGood()
	v.fill("New note", "Buy <milk> "+strings.Repeat("more", 50))
	v.press("Add")
	v.reads("Buy <milk> more")
	v.looksGood()
	v.press("Remove the note: Buy <milk> " + strings.Repeat("more", 50))
	v.reads("There are no notes yet.")
}
