//go:build browser

package browser_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// navigate opens a URL and waits until the page has loaded.
//
// Use it instead of chromedp.Navigate, which tracks the first navigation that it sees. If the previous page still has a navigation
// in flight, the new navigation cancels the old one, and chromedp.Navigate wrongly fails with net::ERR_ABORTED.
func navigate(url string) chromedp.Action[chromedp.Void] {
	return chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
		result, err := cdp.Call(ctx, tab, page.Navigate, page.NavigateParams{URL: url})
		for retries := 3; retries > 0 && err == nil && result.ErrorText == "net::ERR_ABORTED"; retries-- {
			// The previous page started a navigation just after ours began, which canceled ours.
			result, err = cdp.Call(ctx, tab, page.Navigate, page.NavigateParams{URL: url})
		}
		if err != nil {
			return fmt.Errorf("opening %s: %w", url, err)
		}
		if result.ErrorText != "" {
			return fmt.Errorf("opening %s: %s", url, result.ErrorText)
		}
		if result.LoaderID == "" { // only the fragment changed
			return nil
		}
		began := time.Now()
		for !hasLoaded(ctx, tab, result.LoaderID) {
			if ctx.Err() != nil || time.Since(began) > stationtest.Patience {
				return fmt.Errorf("%s did not finish loading", url)
			}
			testenv.Backoff(began)
		}
		return nil
	})
}

// navigateBy runs a script that may leave the page. The caller must wait for its effect.
//
// Use it instead of chromedp.Evaluate, which fails if the page is replaced before Chromium has sent the script's result.
func navigateBy(script string) chromedp.Action[chromedp.Void] {
	return chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
		_, err := chromedp.Evaluate[chromedp.Void](script)(ctx, tab)
		if err != nil && strings.Contains(err.Error(), "Inspected target navigated or closed") {
			return nil
		}
		return err
	})
}

// hasLoaded reports whether the tab has finished loading the document for the given navigation.
func hasLoaded(ctx context.Context, tab *chromedp.Target, loader cdp.LoaderID) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // a document that is being replaced may never respond
	defer cancel()
	tree, err := cdp.Call(ctx, tab, page.GetFrameTree, cdp.Empty{})
	if err != nil || tree.FrameTree.Frame.LoaderID != loader {
		return false
	}
	state, err := chromedp.Evaluate[string]("document.readyState")(ctx, tab)
	return err == nil && state == "complete"
}

// awaitPage waits until a new tab, which starts at about:blank, has loaded its page.
func awaitPage(t *testing.T, ctx context.Context) {
	t.Helper()
	waitForCondition(t, ctx, "the new tab has loaded its page", "location.protocol == 'http:' && document.readyState == 'complete'")
}
