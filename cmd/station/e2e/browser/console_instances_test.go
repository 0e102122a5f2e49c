//go:build browser

package browser_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"
)

// TestConsoleInstances pages through a script's instances, searches them, and deletes one.
func TestConsoleInstances(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{"cart": `object.instances = { max = 1000 }
function POST(_, call) state.set("owner", "customer " .. call.instance) end`})
	for n := range 105 {
		s.Fetch(http.MethodPost, fmt.Sprintf("/objects/cart:%03d", n), http.NoBody, http.StatusNoContent)
	}

	o := newOperator(t, s.URL)
	o.open("o/cart/instances")
	o.waitForText("105 of at most 1,000 instances")
	o.waitForText("cart:099")
	o.checkAccessibility()
	o.press("Next page")
	o.waitForText("cart:104")
	o.waitForNoText("cart:099")
	o.write("Search instances", "04")
	o.waitForText("cart:042")
	o.waitForNoText("cart:104")

	o.press("cart:042")
	o.waitForText("customer 042")
	o.checkAccessibility()
	do(t, o.ctx, chromedp.EmulateViewport(1100, 800))
	o.waitForText("An instance of cart")
	o.press("More")
	o.press("Delete…")
	o.press("Delete")
	o.waitForText("104 of at most 1,000 instances")
}
