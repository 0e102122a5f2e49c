//go:build browser

package browser_test

import (
	"strings"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// becomeMember creates an invitation link as the operator, opens it, and chooses a password.
func (v visitor) becomeMember(own string) {
	v.t.Helper()
	page := stationtest.Send(v.t, stationtest.LoopbackClient(), "POST", own+"/login/accounts", "action=add&name=ada", nil)
	link := stationtest.MemberLink.FindStringSubmatch(page.Body)
	if link == nil {
		v.t.Fatalf("the page has no invitation link: %s", page)
	}
	v.open(own + link[1])
	v.fill("New password (at least 8 characters)", "correct horse")
	v.press("Save and log in")
}

func useBooking(v visitor, own, public string) {
	v.open(public)
	v.checkAccessibility()
	v.open(public + "/?at=" + stationtest.FreeTime(v.t, public))
	v.checkAccessibility()
	v.fill("Name", "Ada")
	v.fill("Phone", "030 1234")
	v.fill("Email for a reminder (optional)", "ada@example.com")
	v.press("Book")
	v.waitForText("See you on")
	v.checkAccessibility()

	v.becomeMember(own)
	v.waitForText("Book a haircut")
	v.open(own + "/bookings")
	v.waitForText("Ada, 030 1234")
	v.checkAccessibility()
	v.press("Cancel booking")
	v.waitForText("There are no upcoming bookings.")
	v.checkAccessibility()
}

func useInventory(v visitor, own, _ string) {
	v.becomeMember(own)
	v.waitForText("No items found.")
	v.checkAccessibility()
	v.press("New item")
	v.waitForText("Price")
	v.checkAccessibility()
	v.press("Save")
	v.waitForText("Please enter a unique item number.")
	v.checkAccessibility()
	v.fill("Number", "T1")
	v.fill("Name", "Green "+strings.Repeat("tea", 40))
	v.press("Save")
	v.waitForText("Green tea")
	v.checkAccessibility()

	v.fill("Search", "coffee") // the results update as the user types
	v.waitForText("No items found.")
	v.fill("Search", "gre")
	v.waitForText("Green tea")
	v.press("T1")
	v.waitForText("Item T1")
	v.checkAccessibility()
	v.press("Remove")
	v.waitForText("No items found.")
}
