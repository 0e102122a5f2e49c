//go:build browser

package browser_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"
)

// TestConsoleTenant shows a tenant's domain and mounted instances, and follows a failed call to its instance.
func TestConsoleTenant(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{
		"team": `object.instances = { max = 9, create = "setup", domain = "domain" }
object.host, object.access, object.mounts = "*.teams.example", "public", { ["/rooms"] = "room" }
function setup() state.set("domain", "www.teams.example") end`, // refused without a DNS query
		"room": `object.instances = { max = 9 }
function POST() state.set("topic", "lunch") end
function GET() error("broken") end`,
	})
	for _, team := range []string{"ada", "bob"} {
		s.Fetch(http.MethodPost, "/api/objects/team:"+team+"/create", http.NoBody, http.StatusCreated)
		s.Fetch(http.MethodPost, "/objects/room:team."+team+".lobby", http.NoBody, http.StatusNoContent)
	}
	s.Fetch(http.MethodGet, "/objects/room:team.bob.lobby", nil, http.StatusInternalServerError)

	o := newOperator(t, s.URL)
	o.open("o/team:ada/state")
	o.press("Tenant")
	o.waitForText("www.teams.example is not served.")
	o.waitForText(`_station.www.teams.example TXT "ada.teams.example"`)
	o.waitForText("room:team.ada.lobby")
	o.waitForNoText("room:team.bob.lobby")
	o.checkAccessibility()

	o.open("o/room/calls")
	o.waitForText("room:team.bob.lobby")
	o.checkAccessibility()
	o.press("room:team.bob.lobby")
	o.waitForText("lunch")
}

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
