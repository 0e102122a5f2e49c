//go:build browser

package browser_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// browsers limits the number of tests that run a browser at once, because each browser keeps several processes busy.
var (
	browsers   = make(chan struct{}, 2)
	hasBrowser sync.Map // names of tests that hold a slot
)

// browser starts the complete Chromium and returns its chromedp context. Tests of pages use newVisitor instead.
func browser(t *testing.T, more ...chromedp.ExecAllocatorOption) context.Context {
	t.Helper()
	return startBrowser(t, append(more, completeChromium(t))...)
}

// completeChromium selects Chromium instead of its headless shell, which is much cheaper. Use it if a test depends on
// the browser's own behavior, such as its caches, history, tabs, profile or isolation of sites.
func completeChromium(t *testing.T) chromedp.ExecAllocatorOption {
	t.Helper()
	return chromedp.ExecPath(testenv.Program(t, "chromium"))
}

// startBrowser starts Chromium's headless shell, unless an option selects another program.
func startBrowser(t *testing.T, more ...chromedp.ExecAllocatorOption) context.Context {
	t.Helper()
	path := testenv.Program(t, "chromium-headless-shell")
	if _, has := hasBrowser.LoadOrStore(t.Name(), true); !has {
		browsers <- struct{}{}
		t.Cleanup(func() {
			hasBrowser.Delete(t.Name())
			<-browsers
		})
	}
	ctx := t.Context()
	if end, has := t.Deadline(); has { // expire just before the test binary does, so that the failure shows where the test hung
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, end.Add(-30*time.Second))
		t.Cleanup(cancel)
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.NoSandbox, chromedp.DisableGPU, chromedp.Flag("disable-background-networking", true),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-sync", true), chromedp.Flag("disable-quic", true),
		chromedp.WSURLReadTimeout(stationtest.Patience))
	ctx, cancel := chromedp.NewExecAllocator(ctx, append(options, more...)...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	return ctx
}

// TestHomeInBrowser opens the URL printed by serve, on a phone screen in light and dark mode. It then opens an object's own page.
func TestHomeInBrowser(t *testing.T) {
	t.Parallel()
	s := stationtest.Start(t, t.TempDir())
	o := newOperator(t, s.URL)
	do(t, o.ctx, phone)
	for scheme, want := range map[string]string{"light": "rgb(255, 255, 255)", "dark": "rgb(18, 20, 23)"} {
		if _, err := chromedp.Call(o.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
		}); err != nil {
			commandFailed(t, err)
		}
		o.visitor.open(s.URL)
		o.waitForURL("/console/")
		o.focus("Overview")
		width, err := chromedp.Run(o.ctx, chromedp.Evaluate[int]("document.documentElement.scrollWidth"))
		if err != nil || width != 390 {
			t.Errorf("the page is %d pixels wide on a 390-pixel screen, %v", width, err)
		}
		color, err := chromedp.Run(o.ctx, chromedp.Evaluate[string]("getComputedStyle(document.body).backgroundColor"))
		if err != nil || color != want {
			t.Errorf("got background %s in %s mode, %v; want %s", color, scheme, err, want)
		}
	}
	o.open("o/tutorial_03_counter")
	waitForElementText(t, o.pressForNewTab("Open"), "pre", `{"count":1,"message":"Counter is at 1","status":"ok"}`)
	s.Shutdown()
}

func do(t *testing.T, ctx context.Context, actions ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	if err := chromedp.Do(ctx, actions...); err != nil {
		commandFailed(t, err)
	}
}

// newTab runs actions and returns the tab that they open, even if that tab has no opener.
func newTab(t *testing.T, ctx context.Context, actions ...chromedp.Action[chromedp.Void]) context.Context {
	t.Helper()
	tabs := func() (ids []target.ID) {
		all, err := chromedp.Targets(ctx)
		if err != nil {
			commandFailed(t, err)
		}
		for _, tab := range all {
			if tab.Type == "page" {
				ids = append(ids, tab.TargetID)
			}
		}
		return ids
	}
	before := tabs()
	do(t, ctx, actions...)
	var opened []target.ID
	testenv.Until(t, "a tab opens", func() bool {
		opened = slices.DeleteFunc(tabs(), func(id target.ID) bool { return slices.Contains(before, id) })
		return len(opened) > 0
	})
	// Attaching evaluates a script, which fails if the tab navigates meanwhile, and leaves the context unusable.
	var tab context.Context
	testenv.Until(t, "the new tab is attached", func() bool {
		var cancel context.CancelFunc
		tab, cancel = chromedp.NewContext(ctx, chromedp.WithTargetID(opened[0]))
		t.Cleanup(cancel)       // closes the tab, even after a failure
		err := chromedp.Do(tab) // the context of the first call determines the tab's lifetime
		if err != nil {
			t.Logf("attaching to the new tab: %v", err)
		}
		return err == nil
	})
	return tab
}

// waitForElementText waits until the page has loaded and an element has the given text. The page may navigate in the meantime.
func waitForElementText(t *testing.T, ctx context.Context, element, want string) {
	t.Helper()
	condition := fmt.Sprintf("document.readyState == 'complete' && (document.querySelector(%q)?.textContent ?? '') == %q", element, want)
	waitForCondition(t, ctx, element+" shows "+want, condition)
}

// waitForCondition waits until a JavaScript expression is true. The page may navigate in the meantime.
func waitForCondition(t *testing.T, ctx context.Context, what, condition string) {
	t.Helper()
	testenv.Until(t, what, func() bool {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // a document that is being replaced may never respond
		defer cancel()
		ok, err := chromedp.Run(ctx, chromedp.Evaluate[bool](condition))
		return err == nil && ok
	})
}
