//go:build browser

package browser_test

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestConsoleRunsNoObjectCode checks that content from an object never loads as a document or script in the console's origin.
func TestConsoleRunsNoObjectCode(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"avatars": `
		function GET(request)
		  if request.js then return "export default 1", 200, "text/javascript" end
		  return "<svg xmlns='http://www.w3.org/2000/svg'><script>alert(1)</script></svg>", 200, "image/svg+xml"
		end
		route("GET /dot", function()
		  return crypto.base64_decode("R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7"), 200, "image/gif"
		end)`})
	o := newOperator(t, s.URL, completeChromium(t))
	o.open("o/avatars")
	o.press("Try it")
	o.waitForFocus("Try Ctrl ↵")
	o.press("Try Ctrl ↵")
	o.waitForText("200 OK")
	o.waitForText("<script>alert(1)</script>")
	hasImage, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool](`!!document.querySelector("img[src^='blob:']")`))
	if err != nil || hasImage {
		t.Fatalf("the SVG has a blob URL: %v, %v", hasImage, err)
	}

	const load = `import("/objects/avatars?js=1").then(() => true, () => false)`
	ran, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool](load, chromedp.EvalAwaitPromise))
	if err != nil || ran {
		t.Errorf("the console ran an object's script: %v, %v", ran, err)
	}

	o.write("Path", "/dot")
	o.press("Try Ctrl ↵")
	testenv.Until(t, "the GIF is shown", func() bool {
		shown, err := chromedp.Run(o.ctx, chromedp.Evaluate[bool](`document.querySelector("img[src^='blob:']")?.naturalWidth == 1`))
		return err == nil && shown
	})
	s.Shutdown()
}

// TestConsoleInheritedNames names an object and its folder after a property that every JavaScript object inherits.
func TestConsoleInheritedNames(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{
		"constructor":      `function GET() return "Hello" end`,
		"constructor/cart": `function GET() end`,
	})
	o := newOperator(t, s.URL)
	o.open("o/constructor")
	o.waitForText("Run tests")
	o.waitForNoText("while you were editing")
	o.waitForText("cart") // its folder is not collapsed
	o.press("Try it")
	o.waitForFocus("Try Ctrl ↵")
	o.press("Try Ctrl ↵")
	o.waitForText("200 OK")
	s.Shutdown()
}
