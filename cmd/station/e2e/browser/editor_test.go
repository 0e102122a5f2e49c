//go:build browser

package browser_test

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestEditorInBrowser edits the news site as its owners would.
func TestEditorInBrowser(t *testing.T) {
	t.Parallel()
	s := stationtest.LaunchRecipes(t)
	site := stationtest.SiteURL("bakery", s.PublicURL)
	ann, bob := newOwner(t, s, "bakery", "ann"), newOwner(t, s, "bakery", "bob")
	bob.open(site)
	addNews(ann)
	bob.waitForText("three days · rye") // without reloading
	checkPicture(bob, 1200)

	bob.press("Edit the news")
	for _, v := range []visitor{ann, bob} {
		v.waitForText("Add new")
		do(t, v.ctx, chromedp.Click(chromedp.CSS(".rows a")))
		v.waitForText("Remove the picture")
	}
	bob.fill("Title", "Rye on Mondays")
	bob.fill("Tags optional", "only ")
	bob.press("Save")
	bob.waitForText("Saved.")
	ann.fill("Title", "Rye every day")
	ann.press("Save")
	ann.waitForText("The other version: Rye on Mondays")
	ann.checkAccessibility()

	// A session that ends while the form is open loses nothing.
	post := func(path, form string) {
		request := "fetch('" + path + "', { method: 'POST', body: new URLSearchParams('" + form + "') }).then(() => {})"
		do(t, ann.ctx, chromedp.Evaluate[chromedp.Void](request, chromedp.EvalAwaitPromise))
	}
	post("/logout", "")
	ann.press("Save")
	ann.waitForText("Log in again in another tab")
	post("/login", "name=ann&password=correct+horse")
	ann.press("Save")
	ann.waitForText("Saved.")

	// The Back button must not pair Bob's old title with the digest of Ann's.
	do(t, bob.ctx, navigateBy("history.back()"))
	bob.waitForText("Remove the picture")
	bob.press("Save")
	waitForCondition(t, bob.ctx, "the editor responds", `/Saved\.|The other version/.test(document.body.innerText)`)
	bob.open(site)
	bob.waitForText("Rye every day")
	bob.waitForText("only three days")

	do(t, ann.ctx, chromedp.Click(chromedp.CSS(".rows a")))
	ann.waitForText("Remove the picture")
	ann.press("Delete")
	ann.waitForText("Delete “Rye every day”?")
	ann.checkAccessibility()
	do(t, ann.ctx, chromedp.Focus(chromedp.CSS("[name='.delete']")), chromedp.KeyEvent("\r"))
	ann.waitForText("Deleted.")
	ann.checkAccessibility()
	bob.waitForText("There is no news yet.")

	var history struct {
		Changes []struct {
			RequestID string `json:"request_id"`
		}
	}
	s.GetJSON("/api/objects/bakery/history?prefix=news:", &history)
	stationtest.Shell(t, t.TempDir(), s.URL, "station undo bakery --yes --request "+history.Changes[0].RequestID)
	bob.open(site)
	bob.waitForText("Rye every day")
	checkPicture(bob, 1200)
	s.Shutdown()
}

// TestBlogInBrowser writes a post with the example in the editor's reference.
func TestBlogInBrowser(t *testing.T) {
	t.Parallel()
	work, scripts := stationtest.WorkDir(t)
	for _, b := range stationtest.CodeBlocks(t, "docs/reference/lua/admin.md") {
		stationtest.WriteBlock(t, scripts, b)
	}
	pdf := filepath.Join(work, "Мох 2030.pdf")
	if err := stationtest.WriteNew(pdf, "%PDF"); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	s.PublicURL = s.URL
	stationtest.Shell(t, work, s.URL, `station state set blog authors:1 '{"name": "Ada Lovelace"}'`)
	v := newOwner(t, s, "blog", "ann")
	v.press("Add new")
	v.waitForText("New entry")
	v.fill("Title", "Moss")
	v.fill("Slug", "moss")
	do(t, v.ctx, chromedp.Focus(chromedp.CSS("select")), chromedp.KeyEvent("A"))
	do(t, v.ctx, chromedp.SetUploadFiles(chromedp.CSS("[type=file]"), []string{pdf}))
	do(t, v.ctx, chromedp.Focus(chromedp.CSS("[role=switch]")), chromedp.KeyEvent(" "))
	paste := func(field, text string) {
		do(t, v.ctx, chromedp.Evaluate[chromedp.Void]("void (document.getElementById('f-"+field+"').value = "+strconv.Quote(text)+")"))
	}
	article := strings.Repeat(strings.Repeat("Жук 😀 ", 21)+"ok\n\n", 128) // exactly 32 KiB, until the browser sends CRLF
	paste("text", article+"!")
	v.press("Preview")
	v.waitForText("This text is too long.")
	paste("text", article)
	v.press("Preview")
	waitForCondition(t, v.ctx, "the preview is complete", "document.querySelectorAll('.preview p').length == 128")
	waitForCondition(t, v.ctx, "the notice is gone", "!document.body.innerText.includes('too long')")
	v.press("Save")
	v.waitForText("A published post needs a date.")
	v.waitForText("Мох-2030.pdf")
	v.checkAccessibility()
	paste("date", "2030-05-01")
	v.press("Save")
	v.waitForText("Saved.")
	v.waitForText("Ada Lovelace")

	v.open(stationtest.SiteURL("blog", s.URL) + "/posts/moss")
	v.waitForText("By Ada Lovelace")
	do(t, v.ctx, chromedp.Evaluate[chromedp.Void]("void fetch(document.links[0]).then(r => r.text()).then(s => document.body.append(s))"))
	v.waitForText("%PDF")
	s.Shutdown()
}

// newOwner returns a browser in which a new admin of a site has logged in to the editor.
func newOwner(t *testing.T, s *stationtest.Station, object, name string) visitor {
	t.Helper()
	stationtest.AddMember(t, stationtest.LoopbackClient(), s, object, name+"&role=admin")
	v := newVisitor(t, completeChromium(t))
	v.open(stationtest.SiteURL(object, s.PublicURL) + "/admin")
	v.fill("Name", name)
	v.fill("Password", "correct horse\r")
	v.waitForText("There is nothing here yet.")
	return v
}

// addNews adds an entry with a picture, after a first attempt with a title that is too long.
func addNews(v visitor) {
	picture := filepath.Join(v.t.TempDir(), "rye.png")
	if err := stationtest.WriteNew(picture, stationtest.GrayPNG(400, 300)); err != nil {
		v.t.Fatal(err)
	}
	v.press("Add new")
	v.waitForText("New entry")
	v.checkAccessibility()
	v.fill("Title", strings.Repeat("x", 121))
	v.press("Bold")
	v.press("Preview")
	waitForElementText(v.t, v.ctx, ".preview strong", "Bold")
	do(v.t, v.ctx, chromedp.SetUploadFiles(chromedp.CSS("[type=file]"), []string{picture})) // headless Chromium has no file picker
	v.fill("Tags optional", "three days\rrye")
	v.press("Save")
	v.waitForText("Title must be at most 120 characters long.")
	checkPicture(v, 1200)
	v.find("Title") // the link in the notice
	v.fill("Title", "Rye is back\r")
	v.waitForText("Saved.")
	checkPicture(v, 216)
}

// checkPicture waits for the page's picture, which must have the given width in pixels, and checks the page's accessibility.
func checkPicture(v visitor, width int) {
	v.t.Helper()
	waitForCondition(v.t, v.ctx, "the picture is shown", "document.querySelector('img')?.naturalWidth == "+strconv.Itoa(width))
	v.checkAccessibility()
}
