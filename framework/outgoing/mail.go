package outgoing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/mail"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	gomail "github.com/wneessen/go-mail"
	"golang.org/x/net/idna"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/errs"
)

const (
	maxRecipients = 50
	longestHeader = 900 // size limit of a subject or address in bytes; the limit for a line in an email is 998

	longestMail = time.Minute
)

// Check validates the email. The error text is meant to follow the name of the function that sends the email.
func (m *Mail) Check() error {
	_, err := m.message("station@localhost", "check")
	return err
}

// DropInvalidReplyTo clears ReplyTo if it is not a valid address, and returns the reason. It returns nil if m is unchanged.
func (m *Mail) DropInvalidReplyTo() error {
	if m.ReplyTo == "" {
		return nil
	}
	_, err := address(m.ReplyTo)
	if err != nil {
		m.ReplyTo = ""
		return fmt.Errorf("reply_to is %w", err)
	}
	return nil
}

// message builds the MIME message. The same id always produces the same Message-ID.
func (m *Mail) message(from, id string) (*gomail.Msg, error) {
	sender, err := address(from)
	if err != nil {
		return nil, fmt.Errorf("mail_from is %w", err)
	}
	if n := len(m.To); n == 0 || n > maxRecipients {
		return nil, fmt.Errorf("the \"to\" field must contain 1 to %d addresses, got %d", maxRecipients, n)
	}
	to := make([]*mail.Address, len(m.To))
	for i, text := range m.To {
		to[i], err = address(text)
		if err != nil {
			return nil, fmt.Errorf("the \"to\" field contains %w", err)
		}
	}
	if !utf8.ValidString(m.Subject) {
		return nil, errors.New("subject is not valid UTF-8; to shorten it, use utf8.sub instead of string.sub")
	}
	if hasControl(m.Subject) || len(m.Subject) > longestHeader {
		return nil, fmt.Errorf("subject must be one line of at most %d bytes", longestHeader)
	}
	if !utf8.ValidString(m.Text) || !utf8.ValidString(m.HTML) {
		return nil, errors.New("text and html must be UTF-8")
	}
	message := gomail.NewMsg(gomail.WithNoDefaultUserAgent())
	message.FromMailAddress(sender)
	message.ToMailAddress(to...)
	if m.ReplyTo != "" {
		reply, err := address(m.ReplyTo)
		if err != nil {
			return nil, fmt.Errorf("reply_to is %w", err)
		}
		message.ReplyToMailAddress(reply)
	}
	message.Subject(m.Subject)
	message.SetMessageIDWithValue(id + sender.Address[strings.LastIndexByte(sender.Address, '@'):])
	if m.Text != "" || m.HTML == "" {
		message.AddAlternativeString(gomail.TypeTextPlain, m.Text)
	}
	if m.HTML != "" {
		message.AddAlternativeString(gomail.TypeTextHTML, m.HTML)
	}
	return message, nil
}

// CheckSender validates Settings.MailFrom. The error text completes the sentence "mail_from is …".
func CheckSender(text string) error {
	_, err := address(text)
	return err
}

// address parses an email address with an optional name. It converts an internationalized domain to ASCII, so müller.de
// becomes xn--mller-kva.de.
func address(text string) (*mail.Address, error) {
	a, err := mail.ParseAddress(text)
	if err == nil && !hasControl(text) && len(text) <= longestHeader {
		at := strings.LastIndexByte(a.Address, '@') + 1
		if domain := a.Address[at:]; !isASCII(domain) {
			domain, err = idna.Lookup.ToASCII(domain)
			a.Address = a.Address[:at] + domain
		}
		if err == nil {
			return a, nil
		}
	}
	return nil, fmt.Errorf("%q, which is not a valid address; use the form ann@example.com or Ann <ann@example.com>",
		textutil.Clip(text, 100))
}

func hasControl(s string) bool {
	return strings.ContainsFunc(s, unicode.IsControl) || !utf8.ValidString(s)
}

func isASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r > unicode.MaxASCII })
}

// connections is a semaphore for connections to the mail server. Providers allow only a few at a time.
var connections = make(chan struct{}, 4)

// Mail sends an email. id determines the Message-ID, so that duplicates can be recognized. Mail gives up when ctx is
// done, or after one minute.
//
// Mail returns errs.Invalid if the email is invalid or the server rejects it permanently, and errs.Unavailable if sending can
// be retried. In the latter case, the server might already have the email if the connection broke at the very end. Each
// recipient succeeds or fails separately. The error is errs.Unavailable as long as any recipient can be retried, and is a
// *RecipientError if the attempt has changed m's progress.
func (s Settings) Mail(ctx context.Context, m *Mail, id string) error {
	if s.SMTP == "" {
		return errs.New(errs.Unavailable, "",
			"No mail server is configured. Set smtp in station.hcl, or the environment variable STATION_SMTP.")
	}
	to, err := readServer(s.SMTP)
	if err != nil {
		return errs.New(errs.Unavailable, "", "The smtp setting %s.", err)
	}
	ctx, cancel := context.WithTimeout(ctx, longestMail)
	defer cancel()
	select {
	case connections <- struct{}{}:
		defer func() { <-connections }()
	case <-ctx.Done():
		return errs.New(errs.Unavailable, "", "The mail server %s is busy with other emails.", to.host)
	}
	return to.deliver(ctx, m, s.MailFrom, id)
}

// deliver implements Settings.Mail for one server.
func (s server) deliver(ctx context.Context, m *Mail, from, id string) error {
	message, err := m.message(from, id)
	if err != nil {
		return errs.New(errs.Invalid, "", "The email cannot be sent: %s", err)
	}
	var options []gomail.Option
	if isASCII(message.GetFrom()[0].Address + strings.Join(message.GetToString(), "")) {
		options = append(options, gomail.WithoutSMTPUTF8()) // so that servers without SMTPUTF8 can relay the email
	}
	recipients, err := message.GetRecipients() // in the order of m.To
	if err != nil {
		return errs.New(errs.Invalid, "", "The email cannot be sent: %s", err)
	}
	envelope := map[string]string{}
	var unique []string
	for _, to := range m.pending() {
		envelope[to] = recipients[slices.Index(m.To, to)]
		if !slices.Contains(unique, envelope[to]) {
			unique = append(unique, envelope[to])
		}
	}
	refused, err := s.send(ctx, message, unique, options...)
	return s.outcome(*m, func(to string) error { return cmp.Or(refused[envelope[to]], err) })
}
