//go:build browser

package browser_test

import (
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestDocsInBrowser reads and searches the documentation with the keyboard, and checks the accessibility of each kind of page.
func TestDocsInBrowser(t *testing.T) {
	t.Parallel()
	v := newVisitor(t)
	s := stationtest.LaunchIn(t, t.TempDir())
	v.open(s.URL + "/console/account") // on a phone, this page has the link
	v.waitForText("Docs")
	do(t, v.ctx, navigateBy(`document.querySelector('[aria-label="More pages"] a[href="/console/docs/"]').click()`))
	v.waitForText("Getting started")
	v.checkAccessibility()

	v.fill("Search the documentation", "link shortener\r")
	v.waitForText("Best matches for")
	v.checkAccessibility()
	v.press("Link shortener")
	v.waitForText("-- scripts/go.lua")
	v.checkAccessibility()

	// Wide tables must scroll inside the page.
	v.open(s.URL + "/console/docs/reference/lua/state")
	v.checkAccessibility()

	// Typing in the sticky header must not scroll the page.
	do(t, v.ctx, chromedp.Evaluate[chromedp.Void](`scrollTo(0, 600); document.querySelector("input").focus()`), chromedp.KeyEvent("cron"))
	if y, err := chromedp.Run(v.ctx, chromedp.Evaluate[int]("scrollY")); err != nil || y != 600 {
		t.Errorf("after typing, the page is scrolled to %d, want 600 (%v)", y, err)
	}

	// Code blocks must not be cut off when the page is printed.
	v.open(s.URL + "/console/docs/recipes/webhook")
	if _, err := chromedp.Call(v.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Media: "print"}); err != nil {
		commandFailed(t, err)
	}
	const clipped = `[...document.querySelectorAll("pre")].filter(pre => pre.scrollWidth > pre.clientWidth).length`
	if n, err := chromedp.Run(v.ctx, chromedp.Evaluate[int](clipped)); err != nil || n != 0 {
		t.Errorf("%d code blocks are clipped in print (%v)", n, err)
	}
	s.Shutdown()
}

// TestDocsHighlighting checks on every page that the code is highlighted without being changed, and that nothing overflows on a phone.
func TestDocsHighlighting(t *testing.T) {
	t.Parallel()
	v := newVisitor(t)
	s := stationtest.LaunchIn(t, t.TempDir())
	for _, page := range stationtest.Pages(t, "docs") {
		v.open(s.URL + page.URL())
		got, err := chromedp.Run(v.ctx, chromedp.Evaluate[struct {
			Width int
			Code  []string
			Plain int
		}](`({
			Width: document.documentElement.scrollWidth,
			Code: [...document.querySelectorAll("article > pre > code")].map(code => code.textContent),
			Plain: document.querySelectorAll("code.language-lua:not(:has(span))").length,
		})`))
		if err != nil {
			commandFailed(t, err)
		}
		if got.Width > 390 {
			t.Errorf("%s is %d pixels wide on a screen of 390", page.Path, got.Width)
		}
		if got.Plain > 0 {
			t.Errorf("%s has %d Lua blocks without highlighting", page.Path, got.Plain)
		}
		for i, block := range stationtest.ParseCodeBlocks(page.Markdown) {
			if i >= len(got.Code) || got.Code[i] != block.Text {
				t.Errorf("%s does not show this block as written:\n%s", page.Path, block.Text)
			}
		}
	}
	s.Shutdown()
}
