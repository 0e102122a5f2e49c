// Package email validates emails and delivers them over SMTP. It is separate from package outgoing so that the kernel, which only stores
// emails, does not depend on an SMTP client.
package email

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/mail"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	gomail "github.com/wneessen/go-mail"
	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/idna"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
)

const (
	maxRecipients = 50
	maxHeaders    = 20  // extra headers per email
	maxExcerpt    = 500 // size limit of the server's reply in bytes, when quoted in an error
	longestName   = 76  // size limit of a header name in bytes
	longestHeader = 900 // size limit of a subject, address or header value in bytes; the limit for a line in an email is 998

	longestWait = time.Minute // time limit for waiting for a free connection
	longestMail = time.Minute // time limit for the delivery itself

	// MaxSendTime is the longest that a call to Send can take.
	MaxSendTime = longestWait + longestMail
)

// Check validates the email. The error text is meant to follow the name of the function that sends the email.
func Check(m *outgoing.Mail) error {
	_, err := compose(m, "station@localhost", "check")
	return err
}

// DropInvalidReplyTo clears ReplyTo if it is not a valid address, and returns the reason. It returns nil if m is unchanged.
func DropInvalidReplyTo(m *outgoing.Mail) error {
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

// compose builds the MIME message without its attachments. The same id always produces the same Message-ID.
func compose(m *outgoing.Mail, from, id string) (*gomail.Msg, error) {
	sender, err := address(from)
	if err != nil {
		return nil, fmt.Errorf("mail_from is %w", err)
	}
	message := gomail.NewMsg(gomail.WithNoDefaultUserAgent())
	if err := cmp.Or(setRecipients(m, message), setHeaders(m, message), m.CheckAttachments()); err != nil {
		return nil, err
	}
	if !utf8.ValidString(m.Subject) {
		return nil, errors.New("subject is not valid UTF-8; to shorten it, use utf8.sub instead of string.sub")
	}
	if textutil.HasControl(m.Subject) || len(m.Subject) > longestHeader {
		return nil, fmt.Errorf("subject must be one line of at most %d bytes", longestHeader)
	}
	if !utf8.ValidString(m.Text) || !utf8.ValidString(m.HTML) {
		return nil, errors.New("text and html must be UTF-8")
	}
	message.FromMailAddress(sender)
	if m.ReplyTo != "" {
		reply, err := address(m.ReplyTo)
		if err != nil {
			return nil, fmt.Errorf("reply_to is %w", err)
		}
		message.ReplyToMailAddress(reply)
	}
	message.Subject(m.Subject)
	message.SetMessageIDWithValue(id + "@" + domainOf(sender))
	if m.Text != "" || m.HTML == "" {
		message.AddAlternativeString(gomail.TypeTextPlain, m.Text)
	}
	if m.HTML != "" {
		message.AddAlternativeString(gomail.TypeTextHTML, m.HTML)
	}
	return message, nil
}

// setRecipients validates the recipients and adds them to the message. The library does not write the Bcc header.
func setRecipients(m *outgoing.Mail, message *gomail.Msg) error {
	if n := len(m.Recipients()); n == 0 || n > maxRecipients {
		return fmt.Errorf("to, cc and bcc together must contain 1 to %d addresses, got %d", maxRecipients, n)
	}
	for _, field := range []struct {
		header gomail.AddrHeader
		texts  []string
	}{{gomail.HeaderTo, m.To}, {gomail.HeaderCc, m.Cc}, {gomail.HeaderBcc, m.Bcc}} {
		var list []*mail.Address
		for _, text := range field.texts {
			a, err := address(text)
			if err != nil {
				return fmt.Errorf("the %q field contains %w", strings.ToLower(string(field.header)), err)
			}
			list = append(list, a)
		}
		if len(list) > 0 {
			message.SetAddrHeaderFromMailAddress(field.header, list...)
		}
	}
	if len(m.To) == 0 { // spam filters distrust an email without this header
		message.SetGenHeaderPreformatted("To", "undisclosed-recipients:;")
	}
	return nil
}

// reservedMailHeader matches the headers that determine an email's sender, recipients, identity or structure.
var reservedMailHeader = regexp.MustCompile(
	`(?i)^(from|sender|to|cc|bcc|reply-to|subject|date|message-id|mime-version|return-path|received|dkim-signature|(content|resent)-.*)$`)

// setHeaders validates the extra headers and adds them to the message.
func setHeaders(m *outgoing.Mail, message *gomail.Msg) error {
	if len(m.Headers) > maxHeaders {
		return fmt.Errorf("headers can have at most %d entries, got %d", maxHeaders, len(m.Headers))
	}
	for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
		value := m.Headers[name]
		switch {
		case !httpguts.ValidHeaderFieldName(name) || len(name) > longestName:
			return fmt.Errorf("%q is not a valid header name", textutil.Clip(name, 100))
		case reservedMailHeader.MatchString(name):
			return fmt.Errorf("the header %s is set by the station and cannot be overridden", name)
		case textutil.HasControl(value) || len(value) > longestHeader:
			return fmt.Errorf("the header %s must be one line of UTF-8 text of at most %d bytes", name, longestHeader)
		case textutil.IsASCII(value): // not folded, because some providers ignore a folded List-Unsubscribe
			message.SetGenHeaderPreformatted(gomail.Header(name), value)
		default:
			message.SetGenHeader(gomail.Header(name), value)
		}
	}
	return nil
}

// Sender returns the entry of MailFrom or MailSenders that matches from, which may be either a complete entry or just its address. An empty
// from selects MailFrom.
func Sender(s outgoing.Settings, from string) (string, error) {
	if from == "" {
		return s.MailFrom, nil
	}
	wanted, err := address(from)
	if err != nil {
		return "", fmt.Errorf("from is %w", err)
	}
	for _, entry := range slices.Concat([]string{s.MailFrom}, s.MailSenders) {
		allowed, err := address(entry)
		if err == nil && strings.EqualFold(allowed.Address, wanted.Address) && (wanted.Name == "" || wanted.Name == allowed.Name) {
			return entry, nil
		}
	}
	return "", fmt.Errorf("%q is not an allowed sender: add it to mail_senders in station.hcl, or use reply_to", textutil.Clip(from, 100))
}

func domainOf(a *mail.Address) string { return a.Address[strings.LastIndexByte(a.Address, '@')+1:] }

// heloName returns the name with which the station greets the mail server. Strict servers require a fully qualified name, so
// a machine without one uses the sender's domain.
func heloName(hostname string, sender *mail.Address) string {
	if strings.Contains(hostname, ".") {
		return hostname
	}
	return domainOf(sender)
}

// CheckSender validates a sender address. The error text completes the sentence "mail_from is …".
func CheckSender(text string) error {
	_, err := address(text)
	return err
}

// ParseSenders validates and normalizes Settings.MailSenders. The value of an environment variable is split at every comma, even within a
// quoted name, so one sender may be spread over several items. ParseSenders therefore rejoins the items and parses them as one list. The
// error text is meant to follow the name of the setting.
func ParseSenders(items []string) (senders []string, err error) {
	text := strings.Join(items, ",")
	if text == "" {
		return nil, nil
	}
	list, err := mail.ParseAddressList(text)
	if err != nil {
		return nil, errors.New("contains an invalid address; use the form ann@example.com or Ann <ann@example.com>")
	}
	for _, a := range list {
		if err := CheckSender(a.String()); err != nil {
			return nil, fmt.Errorf("contains %w", err)
		}
		senders = append(senders, a.String())
	}
	return senders, nil
}

// address parses an email address with an optional name. It converts the domain to lowercase ASCII, so Müller.de
// becomes xn--mller-kva.de.
func address(text string) (*mail.Address, error) {
	a, err := mail.ParseAddress(text)
	if err == nil && !textutil.HasControl(text+a.Name) && len(text) <= longestHeader { // the parser decodes the name
		at := strings.LastIndexByte(a.Address, '@') + 1
		domain := a.Address[at:]
		if !textutil.IsASCII(domain) {
			domain, err = idna.Lookup.ToASCII(domain)
		}
		a.Address = a.Address[:at] + strings.ToLower(domain)
		if err == nil {
			return a, nil
		}
	}
	return nil, fmt.Errorf("%q, which is not a valid address; use the form ann@example.com or Ann <ann@example.com>",
		textutil.Clip(text, 100))
}

// connections is a semaphore for connections to the mail server. Providers allow only a few at a time.
var connections = make(chan struct{}, 4)

// Send sends an email. id determines the Message-ID so that duplicates can be recognized. Send returns when ctx is done, and
// times out after MaxSendTime.
//
// Send returns errs.Invalid if the email is invalid, an attached file has changed, or the server rejects the email permanently. It returns
// errs.Unavailable if sending can be retried. In that case, the server might already have the email if the connection broke at the very
// end. Delivery succeeds or fails separately for each recipient. The error is errs.Unavailable as long as delivery to any recipient can be
// retried, and it is a *RecipientError if the attempt changed m's progress.
func Send(ctx context.Context, s outgoing.Settings, m *outgoing.Mail, id string) error {
	if s.SMTP == "" {
		return errs.New(errs.Unavailable, "",
			"No mail server is configured. Set smtp in station.hcl, or the environment variable STATION_SMTP.")
	}
	to, err := readServer(s.SMTP)
	if err != nil {
		return errs.New(errs.Unavailable, "", "The smtp setting %s.", err)
	}
	from, err := Sender(s, m.From)
	if err != nil {
		return unsendable(errs.Invalid, err)
	}
	waiting, stop := context.WithTimeout(ctx, longestWait)
	defer stop()
	select {
	case connections <- struct{}{}:
		defer func() { <-connections }()
	case <-waiting.Done():
		return errs.New(errs.Unavailable, "", "The mail server %s is busy with other emails.", to.host)
	}
	// Start the delivery timeout only after the wait. Otherwise, a long wait could cause a timeout just as the server accepts the email,
	// and the retry would deliver it a second time.
	ctx, cancel := context.WithTimeout(ctx, longestMail)
	defer cancel()
	return to.deliver(ctx, m, from, id)
}

func unsendable(kind errs.Kind, cause error) error {
	return errs.New(kind, "", "The email cannot be sent: %s.", cause)
}

// deliver implements Send for one server.
func (s server) deliver(ctx context.Context, m *outgoing.Mail, from, id string) error {
	message, err := compose(m, from, id)
	if err != nil {
		return unsendable(errs.Invalid, err)
	}
	err = attach(ctx, m, message)
	if outgoing.IsPermanent(err) {
		return unsendable(errs.Invalid, err)
	}
	if err != nil {
		return unsendable(errs.Unavailable, err)
	}
	recipients, err := message.GetRecipients() // in the order of m.Recipients
	if err != nil {
		return unsendable(errs.Invalid, err)
	}
	sender := message.GetFrom()[0]
	hostname, _ := os.Hostname() // heloName accepts an empty name
	options := []gomail.Option{gomail.WithHELO(heloName(hostname, sender))}
	if textutil.IsASCII(sender.Address + strings.Join(recipients, "")) {
		options = append(options, gomail.WithoutSMTPUTF8()) // so that servers without SMTPUTF8 can relay the email
	}
	envelope := map[string]string{}
	var unique []string
	for _, to := range m.Pending() {
		envelope[to] = recipients[slices.Index(m.Recipients(), to)]
		if !slices.Contains(unique, envelope[to]) {
			unique = append(unique, envelope[to])
		}
	}
	refused, err := s.send(ctx, message, unique, options...)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) && !errors.As(err, new(rejection)) {
		err = errors.New("the delivery did not finish within one minute") // instead of "use of closed network connection"
	}
	return s.outcome(*m, func(to string) error { return cmp.Or(refused[envelope[to]], err) })
}
