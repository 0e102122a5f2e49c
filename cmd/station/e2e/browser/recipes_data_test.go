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
	v.waitForText("Items: 0")
	v.checkAccessibility()
	v.press("New item")
	v.waitForText("Back")
	v.checkAccessibility()
	v.press("Save")
	v.waitForText("The item number can't be blank.")
	v.checkAccessibility()
	v.fill("Number", "T1")
	v.fill("Name", "Thé vert "+strings.Repeat("long", 30))
	v.fill("Category", "T")
	v.fill("Price", "4,5")
	v.fill("Stock", "12")
	v.press("Save")
	v.waitForText("Tea\t4.50\t12")
	v.checkAccessibility()

	// The results update as the user types. Always wait for the results of the complete query, because a response that arrived later could
	// move the keyboard focus.
	v.fill("Search", "coffee")
	v.waitForText("Items matching “coffee”: 0")
	v.fill("Search", "the")
	v.waitForText("Items matching “the”: 1")
	v.fill("Category", "C")
	v.waitForText("Items matching “the”: 0")
	v.open(own)
	v.press("T1")
	v.waitForText("Edit item")
	v.checkAccessibility()
	v.press("Remove")
	v.waitForText("Items: 0")
}
