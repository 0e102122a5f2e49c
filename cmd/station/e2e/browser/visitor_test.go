//go:build browser

package browser_test

import (
	"context"
	"fmt"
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
	"github.com/dbbasic/station/sdk/testenv"
)

// visitor browses pages on a phone-sized screen with only the keyboard. It finds fields and buttons by their accessible names.
type visitor struct {
	t   *testing.T
	ctx context.Context
	axe string // the source of axe-core
}

func newVisitor(t *testing.T, more ...chromedp.ExecAllocatorOption) visitor {
	t.Helper()
	axe := axeCore(t)
	more = append(more, chromedp.Flag("enable-blink-features", "ComputedAccessibilityInfo")) // element.computedName
	ctx := startBrowser(t, more...)
	do(t, ctx, phone)
	return visitor{t, ctx, axe}
}

var (
	axeMu     sync.Mutex
	axeSource string
)

// axeCore returns the source of axe-core, installing the package on first use.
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

// in returns a copy of the visitor for a subtest.
func (v visitor) in(t *testing.T) visitor {
	v.t = t
	return v
}

func (v visitor) open(url string) {
	v.t.Helper()
	do(v.t, v.ctx, navigate(url))
}

// find presses Tab until the field, button or link with the given name has focus.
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
			commandFailed(v.t, err)
		}
		if focused == name {
			return
		}
		found = append(found, focused)
	}
	slices.Sort(found)
	v.t.Fatalf("Tab does not reach %q; it reaches %q", name, slices.Compact(found))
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

// waitForText waits until the page has loaded and contains the given text. The page may navigate in the meantime.
func (v visitor) waitForText(text string) {
	v.t.Helper()
	var content string
	began := time.Now()
	for !strings.Contains(content, text) {
		if time.Since(began) > stationtest.Patience {
			v.t.Fatalf("the page does not contain %q; got %q", text, content)
		}
		testenv.Backoff(began)
		ctx, cancel := context.WithTimeout(v.ctx, 5*time.Second) // a document that is being replaced may never respond
		now, err := chromedp.Run(ctx, chromedp.Evaluate[string](`document.readyState != "complete" ? "" : document.body.innerText +
			[...document.querySelectorAll("*")].map(element => element.shadowRoot?.textContent ?? "").join("")`))
		cancel()
		if err == nil {
			content = now
		}
	}
}

// axeRules selects the rules for each color scheme. A scheme changes only colors, so the other rules run once for each width.
var axeRules = map[string]string{
	"light": `["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"]`,
	"dark":  `["color-contrast", "link-in-text-block"]`,
}

// runAxe returns the page's accessibility violations. Without resultTypes, axe would also describe every element that passes.
const runAxe = `axe.run({ runOnly: %s, resultTypes: ["violations"] })
	.then(found => found.violations.map(v => v.help + ": " + v.nodes.map(n => n.html + " " + n.failureSummary).join("\n")))`

// checkAccessibility runs axe-core on the page at phone and desktop widths, in light and dark mode. It also checks that the page is
// no wider than the screen.
func (v visitor) checkAccessibility() {
	v.t.Helper()
	if loaded, err := chromedp.Run(v.ctx, chromedp.Evaluate[bool](`"axe" in window`)); err != nil || !loaded {
		do(v.t, v.ctx, chromedp.Evaluate[chromedp.Void](v.axe))
	}
	for _, width := range []int64{1100, 390} { // the phone width comes last, because the test continues at that width
		screen := phone
		if width > 390 {
			screen = chromedp.EmulateViewport(width, 800)
		}
		do(v.t, v.ctx, screen)
		for _, scheme := range []string{"dark", "light"} {
			if _, err := chromedp.Call(v.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
				Features: []*emulation.MediaFeature{
					{Name: "prefers-color-scheme", Value: scheme},
					{Name: "prefers-reduced-motion", Value: "reduce"}, // avoids measuring colors in mid-transition
				},
			}); err != nil {
				commandFailed(v.t, err)
			}
			script := fmt.Sprintf(runAxe, axeRules[scheme])
			faults, err := chromedp.Run(v.ctx, chromedp.Evaluate[[]string](script, chromedp.EvalAwaitPromise))
			if err != nil {
				commandFailed(v.t, err)
			}
			for _, fault := range faults {
				v.t.Errorf("%d pixels wide, %s: %s", width, scheme, fault)
			}
		}
		got, err := chromedp.Run(v.ctx, chromedp.Evaluate[int64]("document.documentElement.scrollWidth"))
		if err != nil || got > width {
			v.t.Errorf("the page is %d pixels wide on a %d-pixel screen, %v", got, width, err)
		}
	}
}
