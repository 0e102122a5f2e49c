package email

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"net"
	"net/textproto"
	"net/url"
	"slices"
	"strconv"
	"strings"

	gomail "github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"
)

// server is a mail server.
type server struct {
	host     string
	port     int
	user     string
	password string
	tls      bool // use implicit TLS instead of STARTTLS

	dial  func(ctx context.Context, network, address string) (net.Conn, error)
	roots *x509.CertPool // trusted certificate authorities; nil for the system defaults
}

// readServer parses Settings.SMTP. The error does not quote the setting, which may contain a password.
func readServer(text string) (server, error) {
	wrong := errors.New("must be a URL such as smtp://user:password@smtp.example.com:587, or smtps:// for implicit TLS; " +
		"escape characters such as @, / and % in the password as %40, %2F and %25")
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.Fragment != "" {
		return server{}, wrong
	}
	s := server{host: u.Hostname(), user: u.User.Username(), dial: new(net.Dialer).DialContext}
	s.password, _ = u.User.Password()
	switch u.Scheme {
	case "smtp":
		s.port = 587
	case "smtps":
		s.port, s.tls = 465, true
	default:
		return server{}, wrong
	}
	if u.Port() != "" {
		port, err := strconv.ParseUint(u.Port(), 10, 16)
		if err != nil || port == 0 {
			return server{}, wrong
		}
		s.port = int(port)
	}
	return s, nil
}

// CheckServer validates Settings.SMTP. The error text is meant to follow the name of the setting.
func CheckServer(text string) error {
	_, err := readServer(text)
	return err
}

// isLocal reports whether the server is on this machine, where the connection cannot be intercepted.
func (s server) isLocal() bool {
	return slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, s.host)
}

// send delivers a message to those recipients that the server accepts. It gives up when ctx is done. refused holds the
// server's reply for each rejected recipient, and err applies to all recipients that are not in refused.
func (s server) send(ctx context.Context, m *gomail.Msg, to []string, options ...gomail.Option) (refused map[string]error, err error) {
	conn, err := s.dial(ctx, "tcp", net.JoinHostPort(s.host, strconv.Itoa(s.port)))
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // the outcome is already known
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	verify := !s.isLocal() && (s.tls || s.password != "")
	config := &tls.Config{
		ServerName:         s.host,
		RootCAs:            s.roots,
		InsecureSkipVerify: !verify, //nolint:gosec // only where TLS is optional anyway: a local server, or no password is sent
	}
	policy := gomail.TLSOpportunistic
	if verify {
		policy = gomail.TLSMandatory
	}
	if s.tls {
		secured := tls.Client(conn, config)
		if err := secured.HandshakeContext(ctx); err != nil {
			return nil, err
		}
		conn = secured
		options = append(options, gomail.WithSSL())
	}
	if s.password != "" {
		options = append(options, gomail.WithUsername(s.user), gomail.WithPassword(s.password),
			gomail.WithOpportunisticSMTPAuth(gomail.SMTPAuthPlain, gomail.SMTPAuthLogin))
	}
	options = append(options, gomail.WithTimeout(longestMail), gomail.WithTLSConfig(config), gomail.WithTLSPolicy(policy),
		gomail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) { return conn, nil }))
	c, err := gomail.NewClient(s.host, options...)
	if err != nil {
		return nil, err
	}
	client, err := c.DialToSMTPClientWithContext(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.Quit() }() // the outcome is already known
	refused, err = transact(client, m, to)
	return refused, classify(err)
}

// transact runs one SMTP mail transaction. The library's own Send abandons the message if any recipient is refused.
func transact(client *smtp.Client, m *gomail.Msg, to []string) (refused map[string]error, err error) {
	from, err := m.GetSender(false)
	if err != nil {
		return nil, err
	}
	err = client.Mail(from)
	if err != nil {
		return nil, err
	}
	refused = map[string]error{}
	for _, recipient := range to {
		err = client.Rcpt(recipient)
		if errors.As(err, new(*textproto.Error)) {
			refused[recipient] = classify(err)
		} else if err != nil {
			return refused, err
		}
	}
	if len(refused) == len(to) {
		return refused, nil
	}
	data, err := client.Data()
	if err != nil {
		return refused, err
	}
	_, err = m.WriteTo(data)
	if err != nil {
		// QUIT would end the data first, and the server would deliver a truncated message.
		return refused, errors.Join(err, client.Close())
	}
	return refused, data.Close()
}

// redact removes the password from text, in case the server echoed it.
func (s server) redact(text string) string {
	if s.password == "" {
		return text
	}
	base64 := base64.StdEncoding.EncodeToString
	return strings.NewReplacer(
		base64([]byte("\x00"+s.user+"\x00"+s.password)), "(hidden)",
		base64([]byte(s.password)), "(hidden)",
		s.password, "(hidden)",
	).Replace(text)
}
