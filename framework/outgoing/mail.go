package outgoing

import (
	"slices"
	"strings"
)

// Progress records which recipients the next delivery attempt should skip.
type Progress struct {
	Delivered []string          `json:"delivered,omitempty"`
	Rejected  map[string]string `json:"rejected,omitempty"` // the server's reply for each recipient that it refused permanently
}

// Recipients returns the addresses in To, Cc and Bcc, in that order.
func (m *Mail) Recipients() []string { return slices.Concat(m.To, m.Cc, m.Bcc) }

// undelivered returns the recipients that have not received the email.
func (m *Mail) undelivered() []string {
	return slices.DeleteFunc(m.Recipients(), func(to string) bool { return slices.Contains(m.Progress.Delivered, to) })
}

// Summary returns a description that lists the recipients that have not yet received the email, followed by the attachment names.
func (m *Mail) Summary() string {
	recipients := m.undelivered()
	for i, to := range recipients {
		switch {
		case slices.Contains(m.To, to):
		case slices.Contains(m.Cc, to):
			recipients[i] += " (cc)"
		default:
			recipients[i] += " (bcc)"
		}
	}
	var names []string
	for _, a := range m.Attachments {
		names = append(names, a.Filename)
	}
	return "mail to " + strings.Join(recipients, ", ") + withFiles(names)
}

// Pending returns the recipients of the next attempt.
func (m *Mail) Pending() []string {
	return slices.DeleteFunc(m.undelivered(), func(to string) bool { return m.Progress.Rejected[to] != "" })
}
