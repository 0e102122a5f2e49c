//go:build browser

package browser_test

import "testing"

// TestConsoleShowsEmail checks that a dry run shows an email's hidden recipients, headers and attachments.
func TestConsoleShowsEmail(t *testing.T) {
	t.Parallel()
	env := []string{"STATION_SMTP=smtp://127.0.0.1:1", "STATION_MAIL_FROM=shop@example.com"} // a dry run does not connect
	s := launchSites(t, map[string]string{"shop": `
		function GET()
		  files.put("7.pdf", "Invoice")
		  return assert(mail.send{
		    bcc = "books@example.com", subject = "Invoice", headers = { ["X-Order"] = 7 },
		    attachments = { { file = "7.pdf" }, { filename = "terms.bin", type = "a/b", content = "\255" } },
		  })
		end`}, env...)
	o := newOperator(t, s.URL)
	o.open("o/shop")
	o.press("Try it")
	o.waitForFocus("Try Ctrl ↵")
	o.press("Try Ctrl ↵")
	o.waitForText("Email to undisclosed recipients: Invoice")
	o.waitForText("Bcc: books@example.com")
	o.waitForText("X-Order: 7")
	o.waitForText("Attachments: 7.pdf (7 B, application/pdf), terms.bin (a/b)")
	s.Shutdown()
}
