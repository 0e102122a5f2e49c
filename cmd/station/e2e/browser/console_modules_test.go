//go:build browser

package browser_test

import (
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"
)

// TestConsoleModules finds a module in the sidebar, views its errors, edits it, rolls it back, and creates another module.
func TestConsoleModules(t *testing.T) {
	t.Parallel()
	s := launchSites(t, map[string]string{
		"lib/money": "local money = { fee = 1 }\nfunction money.tax(n) error('no tax for ' .. n) end\nreturn money",
		"till": "local money = require 'money'\nlocal fee = money.fee + 0\n" +
			"function GET() return 'fee ' .. fee end\nfunction POST() return money.tax('tea') end",
	})
	s.Exchange(http.MethodPost, "/objects/till", http.NoBody, http.StatusInternalServerError)
	o := newOperator(t, s.URL)
	o.open("o/till")
	o.press("money")
	o.waitForText("Used by till")
	o.waitForText("no tax for tea") // the error that till logged

	o.write("Module", "local fee = 2\nreturn fee = 2")
	o.waitForText("Error on line 2")
	o.write("Module", "return {}")
	o.waitForText("this change to lib/money.lua would break till.lua")
	o.write("Module", "return { fee = 2 }")
	o.keys("s", chromedp.ModifierCtrl)
	o.waitForText("Version 2 is live in 1 object")
	checkResponse(s, "till", "fee 2")

	o.open("o/till/versions/1")
	o.waitForText("Runs with lib_money version 1")
	o.press("Roll back to version 1")
	o.waitForText("with its older lib/money.lua")
	checkResponse(s, "till", "fee 1")
	o.open("o/till")
	o.waitForText("This object runs with version 1 of lib/money.lua")

	o.open("o/lib_money/versions/1")
	o.waitForText("Used by till (version 1)")
	o.press("Roll back to version 1")
	o.waitForText("Rolled back to version 1 in 1 object")

	o.open("o/lib_dates")
	o.waitForText("This module does not exist yet")
	o.waitForText("return M")
	o.keys("s", chromedp.ModifierCtrl)
	o.waitForText("No object uses this module")
	o.checkAccessibility()
	s.Shutdown()
}
