package stationtest

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"
)

const mailPassword = "hunter2"

// MailServer is an SMTP server that saves the emails it accepts as 1.eml, 2.eml and so on.
type MailServer struct {
	*smtp.Server
	Folder string
	URL    string // for STATION_SMTP

	mu       sync.Mutex
	refuse   int // number of emails still to reject
	accepted int

	deferred atomic.Bool // see Rcpt
}

// StartMailServer starts an SMTP server that requires mailPassword. The refuse argument is the number of emails that the server
// rejects with a temporary error before it accepts any. The caller must close the server.
func StartMailServer(folder string, refuse int) (*MailServer, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	s := &MailServer{Folder: folder, refuse: refuse, URL: "smtp://shop:" + mailPassword + "@" + l.Addr().String()}
	s.Server = smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) { return &mailSession{s: s}, nil }))
	s.AllowInsecureAuth = true
	go func() { _ = s.Serve(l) }() // runs until the server is closed
	return s, os.MkdirAll(folder, 0o700)
}

type mailSession struct {
	s             *MailServer
	authenticated bool
	to            []string // accepted recipients
}

func (m *mailSession) AuthMechanisms() []string { return []string{sasl.Plain} }

func (m *mailSession) Auth(string) (sasl.Server, error) {
	return sasl.NewPlainServer(func(_, _, password string) error {
		m.authenticated = password == mailPassword
		if !m.authenticated {
			return smtp.ErrAuthFailed
		}
		return nil
	}), nil
}

func (m *mailSession) Mail(string, *smtp.MailOptions) error {
	if !m.authenticated {
		return smtp.ErrAuthRequired
	}
	return nil
}

// Rcpt rejects gone@example.com permanently, and defers full@example.com once.
func (m *mailSession) Rcpt(to string, _ *smtp.RcptOptions) error {
	switch {
	case to == "gone@example.com":
		return &smtp.SMTPError{Code: 550, Message: "No such user"}
	case to == "full@example.com" && !m.s.deferred.Swap(true):
		return &smtp.SMTPError{Code: 452, Message: "Mailbox is full"}
	}
	m.to = append(m.to, to)
	return nil
}

func (m *mailSession) Reset()        { m.to = nil }
func (m *mailSession) Logout() error { return nil }

func (m *mailSession) Data(r io.Reader) error {
	text, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	m.s.mu.Lock()
	defer m.s.mu.Unlock()
	if m.s.refuse > 0 {
		m.s.refuse--
		return &smtp.SMTPError{Code: 451, Message: "Come back later"}
	}
	m.s.accepted++
	text = append([]byte("Envelope-To: "+strings.Join(m.to, " ")+"\r\n"), text...)
	name := filepath.Join(m.s.Folder, fmt.Sprintf("%d.eml", m.s.accepted))
	return errors.Join(os.WriteFile(name+".new", text, 0o600), os.Rename(name+".new", name))
}
