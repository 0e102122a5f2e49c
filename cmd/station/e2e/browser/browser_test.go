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

// browsers has as many places as tests may have browsers at the same time. Each browser keeps several processes busy.
var (
	browsers   = make(chan struct{}, 2)
	hasBrowser sync.Map // names of tests that have a place
)

// browser starts one for chromedp.
func browser(t *testing.T, more ...chromedp.ExecAllocatorOption) context.Context {
	t.Helper()
	path := testenv.Program(t, "chromium")
	if _, has := hasBrowser.LoadOrStore(t.Name(), true); !has {
		browsers <- struct{}{}
		t.Cleanup(func() {
			hasBrowser.Delete(t.Name())
			<-browsers
		})
	}
	ctx := t.Context()
	if end, has := t.Deadline(); has { // many pages take long on a busy machine, but a test that hangs should say where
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

// TestHomeInBrowser opens the address that serve prints on a phone, by day and in the dark, and from there an object's own page.
func TestHomeInBrowser(t *testing.T) {
	t.Parallel()
	s := stationtest.Start(t, t.TempDir())
	o := newOperator(t, s.URL)
	do(t, o.ctx, phone)
	for scheme, want := range map[string]string{"light": "rgb(255, 255, 255)", "dark": "rgb(18, 20, 23)"} {
		if _, err := chromedp.Call(o.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
		}); err != nil {
			t.Fatal(err)
		}
		o.visitor.open(s.URL)
		o.at("/console/")
		o.focus("Overview")
		width, err := chromedp.Run(o.ctx, chromedp.Evaluate[int]("document.documentElement.scrollWidth"))
		if err != nil || width != 390 {
			t.Errorf("the page is %d pixels wide on a phone of 390, %v", width, err)
		}
		color, err := chromedp.Run(o.ctx, chromedp.Evaluate[string]("getComputedStyle(document.body).backgroundColor"))
		if err != nil || color != want {
			t.Errorf("the background is %s where the user likes it %s, %v; want %s", color, scheme, err, want)
		}
	}
	o.open("o/tutorial_03_counter")
	shows(t, o.presses("Open"), "pre", `{"count":1,"message":"Counter is at 1","status":"ok"}`)
	s.Shutdown()
}

func do(t *testing.T, ctx context.Context, actions ...chromedp.Action[chromedp.Void]) {
	t.Helper()
	if err := chromedp.Do(ctx, actions...); err != nil {
		t.Fatal(err)
	}
}

// newTab gives the tab that actions open, also where it does not know its opener.
func newTab(t *testing.T, ctx context.Context, actions ...chromedp.Action[chromedp.Void]) context.Context {
	t.Helper()
	tabs := func() (ids []target.ID) {
		all, err := chromedp.Targets(ctx)
		if err != nil {
			t.Fatal(err)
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
	stationtest.Until(t, "a tab opens", func() bool {
		opened = slices.DeleteFunc(tabs(), func(id target.ID) bool { return slices.Contains(before, id) })
		return len(opened) > 0
	})
	ctx, cancel := chromedp.NewContext(ctx, chromedp.WithTargetID(opened[0]))
	t.Cleanup(cancel)
	do(t, ctx) // the first use decides how long it can be used
	return ctx
}

// shows waits until the page, or the one that comes after it, has a text in an element.
func shows(t *testing.T, ctx context.Context, element, want string) {
	t.Helper()
	stationtest.Until(t, element+" shows "+want, func() bool {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // a page that goes away may take the answer with it
		defer cancel()
		text, err := chromedp.Run(ctx, chromedp.Evaluate[string](fmt.Sprintf("document.querySelector(%q)?.textContent ?? ''", element)))
		return err == nil && text == want
	})
}
