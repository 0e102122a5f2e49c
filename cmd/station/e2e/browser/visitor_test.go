//go:build browser

package browser_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// visitor uses pages on a phone, with the keyboard alone, and knows fields and buttons by the names that a
// screen reader says.
type visitor struct {
	t   *testing.T
	ctx context.Context
	axe string // the source of axe-core
}

func newVisitor(t *testing.T) visitor {
	t.Helper()
	axe := axeCore(t)
	ctx := browser(t, chromedp.Flag("enable-blink-features", "ComputedAccessibilityInfo")) // element.computedName
	do(t, ctx, phone)
	return visitor{t, ctx, axe}
}

var (
	axeMu     sync.Mutex
	axeSource string
)

// axeCore gives the source of axe-core, which the first test installs for all.
func axeCore(t *testing.T) string {
	t.Helper()
	axeMu.Lock()
	defer axeMu.Unlock()
	if axeSource == "" {
		text, err := os.ReadFile(filepath.Join(npmInstall(t, "axe-core@4.14.1"), "node_modules/axe-core/axe.min.js"))
		if err != nil {
			t.Fatal(err)
		}
		axeSource = string(text)
	}
	return axeSource
}

var phone = chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile)

// in is the visitor in a test of its own.
func (v visitor) in(t *testing.T) visitor {
	v.t = t
	return v
}

func (v visitor) open(url string) {
	v.t.Helper()
	do(v.t, v.ctx, navigate(url))
}

// find presses Tab until a field, a button or a link of this name has the focus.
func (v visitor) find(name string) {
	v.t.Helper()
	var found []string
	for range 50 {
		do(v.t, v.ctx, chromedp.KeyEvent("\t"))
		focused, err := chromedp.Run(v.ctx, chromedp.Evaluate[string](`(() => {
			let element = document.activeElement
			while (element.shadowRoot?.activeElement) element = element.shadowRoot.activeElement
			return element.computedName
		})()`))
		if err != nil {
			v.t.Fatal(err)
		}
		if focused == name {
			return
		}
		found = append(found, focused)
	}
	slices.Sort(found)
	v.t.Fatalf("with Tab there is no %q, but %q", name, slices.Compact(found))
}

func (v visitor) fill(name, text string) {
	v.t.Helper()
	v.find(name)
	do(v.t, v.ctx, chromedp.KeyEvent(text))
}

func (v visitor) press(name string) {
	v.t.Helper()
	v.find(name)
	do(v.t, v.ctx, chromedp.KeyEvent("\r"))
}

// reads waits until the page, or the one that comes after it, says something.
func (v visitor) reads(text string) {
	v.t.Helper()
	var said string
	began := time.Now()
	for !strings.Contains(said, text) {
		if time.Since(began) > stationtest.Patience {
			v.t.Fatalf("the page does not say %q, but %q", text, said)
		}
		stationtest.Backoff(began)
		ctx, cancel := context.WithTimeout(v.ctx, 5*time.Second) // a page that goes away may take the answer with it
		now, err := chromedp.Run(ctx, chromedp.Evaluate[string](`document.readyState != "complete" ? "" : document.body.innerText +
			[...document.querySelectorAll("*")].map(element => element.shadowRoot?.textContent ?? "").join("")`))
		cancel()
		if err == nil {
			said = now
		}
	}
}

// looksGood has axe-core look at the page, on a phone and on a desk, by day and at night. It must not be wider than the
// screen.
func (v visitor) looksGood() {
	v.t.Helper()
	do(v.t, v.ctx, chromedp.Evaluate[chromedp.Void](v.axe))
	for _, width := range []int64{1100, 390} { // the phone last, since it goes on with that
		screen := phone
		if width > 390 {
			screen = chromedp.EmulateViewport(width, 800)
		}
		do(v.t, v.ctx, screen)
		for _, scheme := range []string{"dark", "light"} {
			if _, err := chromedp.Call(v.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
				Features: []*emulation.MediaFeature{
					{Name: "prefers-color-scheme", Value: scheme},
					{Name: "prefers-reduced-motion", Value: "reduce"}, // nothing is halfway between two colours
				},
			}); err != nil {
				v.t.Fatal(err)
			}
			faults, err := chromedp.Run(v.ctx, chromedp.Evaluate[[]string](`axe.run({ runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"] })
				.then(found => found.violations.map(v => v.help + ": " + v.nodes.map(n => n.html + " " + n.failureSummary).join("\n")))`, chromedp.EvalAwaitPromise))
			if err != nil {
				v.t.Fatal(err)
			}
			for _, fault := range faults {
				v.t.Errorf("%d pixels wide, %s: %s", width, scheme, fault)
			}
		}
		if got, err := chromedp.Run(v.ctx, chromedp.Evaluate[int64]("document.documentElement.scrollWidth")); err != nil || got > width {
			v.t.Errorf("the page is %d pixels wide on a screen of %d, %v", got, width, err)
		}
	}
}
