//go:build browser

package browser_test

import (
	"strings"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// becomeMember chooses a password at a link of the operator.
func (v visitor) becomeMember(own string) {
	v.t.Helper()
	page := stationtest.Send(v.t, stationtest.LoopbackClient(), "POST", own+"/login/accounts", "action=add&name=ada", nil)
	link := stationtest.MemberLink.FindStringSubmatch(page.Body)
	if link == nil {
		v.t.Fatalf("the operator gets no link: %s", page)
	}
	v.open(own + link[1])
	v.fill("New password, of at least 8 characters", "correct horse")
	v.press("Save and log in")
}

func useBooking(v visitor, own, public string) {
	v.open(public)
	v.looksGood()
	v.open(public + "/?at=" + stationtest.FreeTime(v.t, public))
	v.looksGood()
	v.fill("Name", "Ada")
	v.fill("Phone", "030 1234")
	v.fill("E-mail, if you want a reminder", "ada@example.com")
	v.press("Book")
	v.reads("See you on")
	v.looksGood()

	v.becomeMember(own)
	v.reads("Book a haircut")
	v.open(own + "/bookings")
	v.reads("Ada, 030 1234")
	v.looksGood()
	v.press("Cancel")
	v.reads("Nobody has booked yet.")
	v.looksGood()
}

func useInventory(v visitor, own, _ string) {
	v.becomeMember(own)
	v.reads("There are no such articles.")
	v.looksGood()
	v.press("New article")
	v.reads("Price")
	v.looksGood()
	v.press("Save")
	v.reads("Give the article a number of its own.")
	v.looksGood()
	v.fill("Number", "T1")
	v.fill("Name", "Green "+strings.Repeat("tea", 40))
	v.press("Save")
	v.reads("Green tea")
	v.looksGood()

	v.fill("Search", "coffee") // the page follows while somebody types
	v.reads("There are no such articles.")
	v.fill("Search", "gre")
	v.reads("Green tea")
	v.press("T1")
	v.reads("Article T1")
	v.looksGood()
	v.press("Remove")
	v.reads("There are no such articles.")
}
