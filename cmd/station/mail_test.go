package main_test

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"
	"github.com/rogpeppe/go-internal/testscript"
)

const mailPassword = "hunter2"

// mailServer writes each mail that it takes into a file of its folder: 1.eml, 2.eml and so on.
type mailServer struct {
	*smtp.Server
	folder string
	url    string // for STATION_SMTP

	mu     sync.Mutex
	refuse int // so many more mails
	taken  int

	deferred atomic.Bool // see Rcpt
}

// startMailServer runs a server for a user with mailPassword. The caller closes it.
func startMailServer(folder string, refuse int) (*mailServer, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	s := &mailServer{folder: folder, refuse: refuse, url: "smtp://shop:" + mailPassword + "@" + l.Addr().String()}
	s.Server = smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) { return &mailSession{s: s}, nil }))
	s.AllowInsecureAuth = true
	go func() { _ = s.Serve(l) }() // until it is closed
	return s, os.MkdirAll(folder, 0o700)
}

type mailSession struct {
	s     *mailServer
	known bool
	to    []string // accepted recipients
}

func (m *mailSession) AuthMechanisms() []string { return []string{sasl.Plain} }

func (m *mailSession) Auth(string) (sasl.Server, error) {
	return sasl.NewPlainServer(func(_, _, password string) error {
		if m.known = password == mailPassword; !m.known {
			return smtp.ErrAuthFailed
		}
		return nil
	}), nil
}

func (m *mailSession) Mail(string, *smtp.MailOptions) error {
	if !m.known {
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
	m.s.taken++
	text = append([]byte("Envelope-To: "+strings.Join(m.to, " ")+"\r\n"), text...)
	name := filepath.Join(m.s.folder, fmt.Sprintf("%d.eml", m.s.taken))
	return errors.Join(os.WriteFile(name+".new", text, 0o600), os.Rename(name+".new", name))
}

// TestDeployMail: a station takes the settings that DEPLOY.md has for mails and alerts.
func TestDeployMail(t *testing.T) {
	path, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "config", "show", "-o", "tsv")
	cmd.Dir = t.TempDir()
	if err := writeNew(filepath.Join(cmd.Dir, "station.hcl"), deployBlock(t, "hcl", "mail_from")); err != nil {
		t.Fatal(err)
	}
	cmd.Env = append(os.Environ(), strings.TrimSpace(deployBlock(t, "sh", "STATION_SMTP=")), strings.TrimSpace(deployBlock(t, "sh", "STATION_ALERTS=")))
	out, err := cmd.CombinedOutput()
	text := string(out)
	if !strings.Contains(text, `alerts	["ann@example.com","https://hooks.slack.com/(hidden)"]	STATION_ALERTS`) {
		t.Errorf("the alerts are not as DEPLOY.md has them:\n%s", text)
	}
	if err != nil || !strings.Contains(text, "smtp\t\"(hidden)\"\tSTATION_SMTP\n") || !strings.Contains(text, "\"Shop <shop@example.com>\"\tstation.hcl:1\n") {
		t.Errorf("%v\n%s", err, text)
	}
}

// setMailServer gives the stations of a test a mail server.
func setMailServer(t *testing.T) *mailServer {
	t.Helper()
	s, err := startMailServer(t.TempDir(), 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	t.Setenv("STATION_SMTP", s.url)
	t.Setenv("STATION_MAIL_FROM", "Shop <shop@example.com>")
	return s
}

// scriptMailServer is the command mailserver.
func scriptMailServer(ts *testscript.TestScript, _ bool, args []string) {
	refuse, err := strconv.Atoi(cmp.Or(append(args, "0")...))
	ts.Check(err)
	s, err := startMailServer(ts.MkAbs("mails"), refuse)
	ts.Check(err)
	ts.Defer(func() { ts.Check(s.Close()) })
	ts.Setenv("STATION_SMTP", s.url)
	ts.Setenv("STATION_MAIL_FROM", "Shop <shop@example.com>")
}
