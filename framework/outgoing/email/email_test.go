package email

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"io"
	"log"
	"mime"
	"mime/multipart"
	"mime/quotedprintable"
	"net"
	"net/http/httptest"
	"net/mail"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/outgoing/internal/sendtest"
	"github.com/dbbasic/station/sdk/errs"
)

const password = "hunter2 / @%"

// fakeSMTP is a mail server. Set its fields before starting it.
type fakeSMTP struct {
	*smtp.Server
	address string
	refuse  func(recipient string) error
	secret  bool // sending requires the password

	mu  sync.Mutex
	got []receivedEmail
}

// receivedEmail is an email that the server has accepted.
type receivedEmail struct {
	from, to string
	helo     string
	utf8     bool
	tls      bool
	text     []byte
}

// smtpSession is a connection to a fakeSMTP.
type smtpSession struct {
	*fakeSMTP
	conn  *smtp.Conn
	known bool
	now   receivedEmail
}

// start runs the server until the test ends. secured selects implicit TLS.
func (p *fakeSMTP) start(t *testing.T, secured bool) *fakeSMTP {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p.address = l.Addr().String()
	if secured {
		l = tls.NewListener(l, p.TLSConfig)
	}
	ended := make(chan error, 1)
	go func() { ended <- p.Serve(l) }()
	t.Cleanup(func() {
		closeErr := p.Close()
		_ = l.Close() // p.Close misses the listener if Serve has not started yet
		if err := errors.Join(closeErr, <-ended); err != nil {
			t.Error(err)
		}
	})
	return p
}

func newFakeSMTP(certificate *tls.Certificate) *fakeSMTP {
	p := &fakeSMTP{refuse: func(string) error { return nil }}
	p.Server = smtp.NewServer(smtp.BackendFunc(func(c *smtp.Conn) (smtp.Session, error) { return &smtpSession{fakeSMTP: p, conn: c}, nil }))
	p.AllowInsecureAuth, p.EnableSMTPUTF8 = true, true
	p.ErrorLog = log.New(io.Discard, "", 0)
	if certificate != nil {
		p.TLSConfig = &tls.Config{Certificates: []tls.Certificate{*certificate}}
	}
	return p
}

func (v *smtpSession) AuthMechanisms() []string { return []string{sasl.Plain} }

func (v *smtpSession) Auth(string) (sasl.Server, error) {
	return sasl.NewPlainServer(func(_, user, given string) error {
		v.known = user == "me" && given == password
		if v.known {
			return nil
		}
		encoded := base64.StdEncoding.EncodeToString([]byte("\x00" + user + "\x00" + given)) // some servers echo rejected credentials
		return &smtp.SMTPError{Code: 535, Message: "Wrong: AUTH PLAIN " + encoded + " is " + given}
	}), nil
}

func (v *smtpSession) Mail(from string, o *smtp.MailOptions) error {
	if v.secret && !v.known {
		return smtp.ErrAuthRequired
	}
	_, secured := v.conn.TLSConnectionState()
	v.now = receivedEmail{helo: v.conn.Hostname(), from: from, utf8: o.UTF8, tls: secured}
	return nil
}

func (v *smtpSession) Rcpt(to string, _ *smtp.RcptOptions) error {
	v.now.to += " " + to
	return v.refuse(to)
}

func (v *smtpSession) Data(r io.Reader) (err error) {
	v.now.text, err = io.ReadAll(r)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.got = append(v.got, v.now)
	return err
}

func (v *smtpSession) Reset()        {}
func (v *smtpSession) Logout() error { return nil }

// emails parses the emails that the server has received.
func (p *fakeSMTP) emails(t *testing.T) (all []*mail.Message) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range p.got {
		m, err := mail.ReadMessage(bytes.NewReader(l.text))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, m)
	}
	return all
}

// certificate returns a certificate for example.com and 127.0.0.1, and a pool that contains the certificate's issuer.
func certificate(t *testing.T) (*tls.Certificate, *x509.CertPool) {
	t.Helper()
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	return &s.TLS.Certificates[0], roots
}

// serverAt parses an smtp setting and redirects connections for example.com to address.
func serverAt(t *testing.T, setting, address string, roots *x509.CertPool) server {
	t.Helper()
	s, err := readServer(setting)
	if err != nil {
		t.Fatal(err)
	}
	s.roots = roots
	s.dial = func(ctx context.Context, network, to string) (net.Conn, error) {
		if !strings.HasPrefix(to, "example.com:") {
			t.Errorf("dialed %s, want example.com", to)
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	return s
}

var hello = outgoing.Mail{To: []string{"ann@example.org"}, Subject: "Hello", Text: "Hello!"}

// TestMail checks that addresses, subject and body arrive unchanged in any language.
func TestMail(t *testing.T) {
	p := newFakeSMTP(nil).start(t, false)
	s, err := readServer("smtp://" + p.address)
	if err != nil {
		t.Fatal(err)
	}
	m := outgoing.Mail{
		To: []string{"Zoë <zoe@müller.example>", "用户@example.org"}, ReplyTo: `"Ann, of Sales" <ann@example.org>`,
		Subject: "Grüße, 世界! " + strings.Repeat("long ", 50), Text: "Hello 世界\n.\nA line with a dot", HTML: "<p>Hello 世界</p>",
	}
	for range 2 { // simulates a retry after an attempt with an unknown outcome
		if err := s.deliver(t.Context(), &m, "Shöp <shop@example.com>", "job-7"); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.deliver(t.Context(), &hello, "shop@example.com", "job-8"); err != nil {
		t.Fatal(err)
	}
	all := p.emails(t)
	if l := p.got[0]; l.from != "shop@example.com" || l.to != " zoe@xn--mller-kva.example 用户@example.org" || !l.utf8 || p.got[2].utf8 {
		t.Errorf("got envelope %q %q with SMTPUTF8 %v, and SMTPUTF8 %v for ASCII addresses", l.from, l.to, l.utf8, p.got[2].utf8)
	}
	h := all[0].Header
	subject, err := new(mime.WordDecoder).DecodeHeader(h.Get("Subject"))
	if err != nil || subject != m.Subject {
		t.Errorf("subject %q, %v", subject, err)
	}
	for name, want := range map[string]string{
		"From":     `"Shöp" <shop@example.com>`,
		"Reply-To": `"Ann, of Sales" <ann@example.org>`,
		"To":       `"Zoë" <zoe@xn--mller-kva.example>`,
	} {
		list, err := h.AddressList(name)
		if err != nil || (&mail.Address{Name: list[0].Name, Address: list[0].Address}).String() != mustAddress(t, want) {
			t.Errorf("%s is %v, %v; want %s", name, list, err, want)
		}
	}
	if a, b := h.Get("Message-Id"), all[1].Header.Get("Message-Id"); a != "<job-7@example.com>" || a != b {
		t.Errorf("an email that was sent twice has the Message-IDs %s and %s", a, b)
	}
	_, parameters, err := mime.ParseMediaType(h.Get("Content-Type"))
	if err != nil {
		t.Fatal(err)
	}
	parts := multipart.NewReader(all[0].Body, parameters["boundary"])
	for _, want := range []string{
		"text/plain; charset=UTF-8|" + strings.ReplaceAll(m.Text, "\n", "\r\n"),
		"text/html; charset=UTF-8|" + m.HTML,
	} {
		part, err := parts.NextRawPart()
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(quotedprintable.NewReader(part))
		if got := part.Header.Get("Content-Type") + "|" + string(text); err != nil || got != want {
			t.Errorf("a part is %q, %v; want %q", got, err, want)
		}
	}
}

func mustAddress(t *testing.T, text string) string {
	t.Helper()
	a, err := mail.ParseAddress(text)
	if err != nil {
		t.Fatal(err)
	}
	return a.String()
}

// TestMailTLS checks that the password is sent only to a server with a valid certificate, or to this machine.
func TestMailTLS(t *testing.T) {
	own, roots := certificate(t)
	const user = "me:hunter2%20%2F%20%40%25@"
	for _, c := range []struct {
		name, setting      string
		certificate        *tls.Certificate
		secured, trusted   bool
		arrives, encrypted bool
	}{
		{"STARTTLS", "smtp://" + user + "example.com", own, false, true, true, true},
		{"implicit TLS", "smtps://" + user + "example.com", own, true, true, true, true},
		{"no TLS", "smtp://" + user + "example.com", nil, false, true, false, false},
		{"untrusted certificate", "smtp://" + user + "example.com", own, false, false, false, false},
		{"untrusted certificate with implicit TLS", "smtps://example.com", own, true, false, false, false},
		{"no password and no TLS", "smtp://example.com", nil, false, true, true, false},
		{"no password and an untrusted certificate", "smtp://example.com", own, false, false, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newFakeSMTP(c.certificate)
			p.secret = strings.Contains(c.setting, user)
			p.start(t, c.secured)
			signers := x509.NewCertPool()
			if c.trusted {
				signers = roots
			}
			err := serverAt(t, c.setting, p.address, signers).deliver(t.Context(), &hello, "shop@example.com", "1")
			if (err == nil) != c.arrives || len(p.got) == 1 != c.arrives || c.arrives && p.got[0].tls != c.encrypted {
				t.Errorf("%v; the server has %+v", err, p.got)
			}
			if err != nil && !errs.Is(err, errs.Unavailable) {
				t.Errorf("got %v, want a retryable error", err)
			}
		})
	}
	p := newFakeSMTP(nil)
	p.secret = true
	s, err := readServer("smtp://" + user + p.start(t, false).address)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.deliver(t.Context(), &hello, "shop@example.com", "1"); err != nil {
		t.Errorf("a local server should not need TLS: %v", err)
	}
}

// TestMailPassword checks that no error reveals the password, even if the server echoes it.
func TestMailPassword(t *testing.T) {
	p := newFakeSMTP(nil).start(t, false)
	s, err := readServer("smtp://you:hunter2%20%2F@" + p.address)
	if err != nil {
		t.Fatal(err)
	}
	err = s.deliver(t.Context(), &hello, "shop@example.com", "1")
	encoded := base64.StdEncoding.EncodeToString([]byte("\x00you\x00hunter2 /"))
	if !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "Wrong: AUTH PLAIN (hidden) is (hidden)") ||
		strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), encoded) {
		t.Errorf("got %v", err)
	}
	for _, setting := range []string{
		"smtp://me:hunter2/x@example.com", "smtp://me:hunter2%@example.com", "http://me:hunter2@example.com", "smtp://me:hunter2@",
		"smtp://me:hunter2@example.com:0", "smtp://me:12#hunter2@example.com", "hunter2",
	} {
		if err := CheckServer(setting); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("CheckServer(%q) = %v, want an error without the password", setting, err)
		}
	}
}

// TestMailRetry checks that the error's kind indicates whether a retry may succeed.
func TestMailRetry(t *testing.T) {
	codes := []int{550, 451, 421}
	p := newFakeSMTP(nil)
	p.refuse = func(string) error {
		if len(codes) == 0 {
			return nil
		}
		code := codes[0]
		codes = codes[1:]
		return &smtp.SMTPError{Code: code, EnhancedCode: smtp.EnhancedCode{code / 100, 1, 1}, Message: "Not now"}
	}
	s, err := readServer("smtp://" + p.start(t, false).address)
	if err != nil {
		t.Fatal(err)
	}
	reason := regexp.MustCompile(`to ann@example.org: \d+ .*Not now`)
	for _, kind := range []errs.Kind{errs.Invalid, errs.Unavailable, errs.Unavailable} {
		if err := s.deliver(t.Context(), &hello, "shop@example.com", "1"); !errs.Is(err, kind) || !reason.MatchString(err.Error()) {
			t.Errorf("got %v; want the kind %v", err, kind)
		}
	}
	if err := s.deliver(t.Context(), &hello, "shop@example.com", "1"); err != nil || len(p.got) != 1 {
		t.Errorf("%v; the server has %d emails", err, len(p.got))
	}
	s.dial = func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		return near, far.Close()
	}
	if err := s.deliver(t.Context(), &hello, "shop@example.com", "1"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("broken connection: got %v, want Unavailable", err)
	}
}

// TestMailConnections checks that connections are limited, and that an email that cannot get a connection can be retried.
func TestMailConnections(t *testing.T) {
	p := newFakeSMTP(nil).start(t, false)
	s := outgoing.Settings{SMTP: "smtp://" + p.address, MailFrom: "shop@example.com"}
	for range cap(connections) {
		connections <- struct{}{}
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if err := Send(ended, s, &hello, "1"); !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "busy") {
		t.Errorf("without a free connection: %v", err)
	}
	for range cap(connections) {
		<-connections
	}
	if err := Send(t.Context(), s, &hello, "1"); err != nil || len(p.got) != 1 {
		t.Errorf("%v; the server has %d emails", err, len(p.got))
	}
	err := Send(t.Context(), outgoing.Settings{}, &hello, "1")
	if !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "STATION_SMTP") {
		t.Errorf("without a server: %v", err)
	}
}

// TestMailWaitDoesNotShortenDelivery checks that time spent in the queue does not count toward an email's delivery timeout. An email that
// times out during delivery might be sent twice.
func TestMailWaitDoesNotShortenDelivery(t *testing.T) {
	_, s := startMail(t)
	files := sendtest.Files{"a.txt": "a"}
	var deadline time.Time
	m := hello
	m.Attachments = []outgoing.Attachment{{Filename: "a.txt", Type: "text/plain", Content: reference(files, "a.txt")}}
	m.Open = func(ctx context.Context, name string) (string, io.ReadCloser, error) {
		deadline, _ = ctx.Deadline()
		return files.Open(ctx, name)
	}
	for range cap(connections) {
		connections <- struct{}{}
	}
	done := make(chan error)
	go func() { done <- Send(t.Context(), s, &m, "1") }()
	time.Sleep(20 * time.Millisecond) // any duration passes
	freed := time.Now()
	for range cap(connections) {
		<-connections
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if left := deadline.Sub(freed); left < longestMail {
		t.Errorf("the delivery had %v, want %v", left, longestMail)
	}
}

// TestMailTimeout checks that the error for a slow server names the time limit.
func TestMailTimeout(t *testing.T) {
	s, err := readServer("smtp://localhost")
	if err != nil {
		t.Fatal(err)
	}
	s.dial = func(context.Context, string, string) (net.Conn, error) {
		silent, _ := net.Pipe()
		return silent, nil
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	err = s.deliver(ctx, &hello, "shop@example.com", "1")
	if !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "did not finish within") {
		t.Errorf("got %v", err)
	}
}

// TestMailCancellation checks that an unresponsive server does not delay a shutdown.
func TestMailCancellation(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	ctx, stop := context.WithCancel(t.Context())
	go func() {
		if c, err := l.Accept(); err == nil {
			defer func() { _ = c.Close() }()
			stop()
			_, _ = io.Copy(io.Discard, c) // until the client disconnects
		}
	}()
	s, err := readServer("smtp://" + l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	begun := time.Now()
	if err := s.deliver(ctx, &hello, "shop@example.com", "1"); !errs.Is(err, errs.Unavailable) || time.Since(begun) > longestMail/2 {
		t.Errorf("after %v: %v", time.Since(begun), err)
	}
}

// TestMailCheck checks that form input cannot inject headers or add recipients.
func TestMailCheck(t *testing.T) {
	good := hello
	if err := Check(&good); err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(m *outgoing.Mail){
		"1 to 50 addresses, got 0":                      func(m *outgoing.Mail) { m.To = nil },
		"1 to 50 addresses, got 51":                     func(m *outgoing.Mail) { m.To = slices.Repeat(m.To, 51) },
		`the "to" field contains "ann"`:                 func(m *outgoing.Mail) { m.To = []string{"ann"} },
		`the "to" field contains "a@b.c, d@e.f"`:        func(m *outgoing.Mail) { m.To = []string{"a@b.c, d@e.f"} },
		`the "to" field contains "a@b.c\r\nBcc: d@e.f"`: func(m *outgoing.Mail) { m.To = []string{"a@b.c\r\nBcc: d@e.f"} },
		`the "to" field contains "a@-bäd-.c"`:           func(m *outgoing.Mail) { m.To = []string{"a@-bäd-.c"} },
		`reply_to is "A\r\n B <a@b.c>"`:                 func(m *outgoing.Mail) { m.ReplyTo = "A\r\n B <a@b.c>" },
		`reply_to is "=?utf-8?q?A=0D=0AB?= <a@b.c>"`:    func(m *outgoing.Mail) { m.ReplyTo = "=?utf-8?q?A=0D=0AB?= <a@b.c>" },
		"subject must be one line":                      func(m *outgoing.Mail) { m.Subject = "Hello\nBcc: d@e.f" },
		"subject must be one line of at":                func(m *outgoing.Mail) { m.Subject = strings.Repeat("x", 901) },
		"subject must be one line of at mo":             func(m *outgoing.Mail) { m.Subject = "a\x00b" },
		`the "bcc" field contains "bob"`:                func(m *outgoing.Mail) { m.Bcc = []string{"bob"} },
		"1 to 50 addresses, got 61": func(m *outgoing.Mail) {
			m.Cc, m.Bcc = slices.Repeat(m.To, 30), slices.Repeat(m.To, 30)
		},
		"header X-A must be one line":       func(m *outgoing.Mail) { m.Headers = map[string]string{"X-A": "a\r\nBcc: d@e.f"} },
		`"To: d@e.f" is not a valid header`: func(m *outgoing.Mail) { m.Headers = map[string]string{"To: d@e.f": "a"} },
		"header fROM is set by the station": func(m *outgoing.Mail) { m.Headers = map[string]string{"fROM": "d@e.f"} },
		"header Content-Type is set by":     func(m *outgoing.Mail) { m.Headers = map[string]string{"Content-Type": "a/b"} },
		"header Resent-To is set by":        func(m *outgoing.Mail) { m.Headers = map[string]string{"Resent-To": "d@e.f"} },
		"attachment 1: the filename must be": func(m *outgoing.Mail) {
			m.Attachments = []outgoing.Attachment{{Filename: "a\r\nb", Type: "a/b"}}
		},
		"attachment 1: the type must be": func(m *outgoing.Mail) {
			m.Attachments = []outgoing.Attachment{{Filename: "a", Type: "a/b;\r\n c=d"}}
		},
		"total 10485761 bytes, which exceeds": func(m *outgoing.Mail) {
			m.Attachments = []outgoing.Attachment{
				{Filename: "a", Type: "a/b", Content: outgoing.Text{{File: &outgoing.File{Size: 10 << 20}}}},
				{Filename: "b", Type: "a/b", Content: outgoing.Plain("x")},
			}
		},
		"subject is not valid UTF-8":  func(m *outgoing.Mail) { m.Subject = "Grüße"[:3] },
		"text and html must be UTF-8": func(m *outgoing.Mail) { m.Text = "\xff" },
	} {
		m := hello
		change(&m)
		if err := Check(&m); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v; want %q", err, want)
		}
	}
}

func TestServerPorts(t *testing.T) {
	for setting, want := range map[string]int{
		"smtp://example.com": 587, "smtps://example.com/": 465, "smtps://[::1]:" + strconv.Itoa(25): 25,
	} {
		if s, err := readServer(setting); err != nil || s.port != want {
			t.Errorf("%s has the port %d, %v", setting, s.port, err)
		}
	}
}
