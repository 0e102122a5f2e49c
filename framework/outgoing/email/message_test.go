package email

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"mime"
	"net/mail"
	"net/textproto"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/outgoing/internal/sendtest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

func reference(f sendtest.Files, name string) outgoing.Text {
	return outgoing.Text{{File: &outgoing.File{Name: name, Hash: storage.Hash([]byte(f[name])), Size: int64(len(f[name]))}}}
}

func startMail(t *testing.T) (*fakeSMTP, outgoing.Settings) {
	p := newFakeSMTP(nil).start(t, false)
	return p, outgoing.Settings{SMTP: "smtp://" + p.address, MailFrom: "Shop <shop@example.com>"}
}

// TestAttachments sends attachments close to the maximum size and reads them back from an SMTP server.
func TestAttachments(t *testing.T) {
	p, settings := startMail(t)
	files := sendtest.Files{"invoices/7.pdf": sendtest.RandomBytes(outgoing.MaxAttached - 100)}
	longName := strings.Repeat("ü", 125) + ".bin"
	m := hello
	m.Attachments = []outgoing.Attachment{
		{Filename: `Rechnung "März" 請求書.pdf`, Type: "application/pdf", Content: reference(files, "invoices/7.pdf")},
		{Filename: longName, Type: "multipart/mixed", Content: outgoing.Plain("\xff\x00\n.\n")},
		{Filename: "O'Brien.csv", Type: "text/csv"},
		{Filename: `"latin\1".csv`, Type: outgoing.TypeOf("a.csv", ""), Content: outgoing.Plain("M\xfcller")},
		{Filename: "invite.ics", Type: "text/calendar; method=REQUEST", Content: outgoing.Plain("BEGIN:VCALENDAR\r\n")},
	}
	m = sendtest.ThroughJSON(t, m)
	m.Open = files.Open
	if err := Send(t.Context(), settings, &m, "1"); err != nil {
		t.Fatal(err)
	}
	got := p.emails(t)[0]
	want := []string{
		"multipart/mixed",
		"  multipart/alternative",
		"    ||text/plain; charset=UTF-8|Hello!",
		"    ||text/calendar; method=REQUEST; charset=UTF-8|BEGIN:VCALENDAR\r\n",
		`  |Rechnung "März" 請求書.pdf|application/pdf|` + storage.Hash([]byte(files["invoices/7.pdf"])),
		"  |" + longName + "|application/octet-stream|\xff\x00\n.\n",
		"  |O'Brien.csv|text/csv; charset=utf-8|",
		`  |"latin\1".csv|text/csv|` + "M\xfcller",
		"  |invite.ics|application/ics|BEGIN:VCALENDAR\r\n",
	}
	if d := cmp.Diff(want, sendtest.DescribeParts(t, textproto.MIMEHeader(got.Header), got.Body)); d != "" {
		t.Error(d)
	}
	if !bytes.Contains(p.got[0].text, []byte(`filename="O'Brien.csv"`)) {
		t.Error("a file name with an apostrophe is not quoted")
	}
	for line := range bytes.Lines(p.got[0].text) {
		if len(line) > 1000 || !textutil.IsASCII(string(line)) {
			t.Errorf("SMTP does not allow the line %q", line)
		}
	}
}

func TestCopiesAndHeaders(t *testing.T) {
	p, settings := startMail(t)
	unsubscribe := "<https://example.com/unsubscribe/" + strings.Repeat("a", 100) + ">, <mailto:leave@example.com>"
	m := hello
	m.Cc, m.Bcc = []string{"Bob <bob@example.org>"}, []string{"hidden@example.org", "ann@Example.ORG", "隐藏@example.org"}
	m.Headers = map[string]string{"List-Unsubscribe": unsubscribe, "X-Note": "Grüße"}
	onlyHidden := outgoing.Mail{Bcc: []string{"hidden@example.org"}}
	if err := errors.Join(Send(t.Context(), settings, &m, "1"), Send(t.Context(), settings, &onlyHidden, "2")); err != nil {
		t.Fatal(err)
	}
	all := p.emails(t)
	if got := p.got[0].to; got != " ann@example.org bob@example.org hidden@example.org 隐藏@example.org" {
		t.Errorf("the envelope has %q", got)
	}
	note, err := new(mime.WordDecoder).DecodeHeader(all[0].Header.Get("X-Note"))
	if err != nil || note != "Grüße" || all[0].Header.Get("Cc") != `"Bob" <bob@example.org>` ||
		!bytes.Contains(p.got[0].text, []byte("\r\nList-Unsubscribe: "+unsubscribe+"\r\n")) {
		t.Errorf("%v; got\n%s", err, p.got[0].text)
	}
	if got := all[1].Header["To"]; !slices.Equal(got, []string{"undisclosed-recipients:;"}) {
		t.Errorf("without visible recipients, To is %q", got)
	}
	for _, email := range p.got {
		if bytes.Contains(email.text, []byte("hidden")) || bytes.Contains(email.text, []byte("Bcc")) {
			t.Errorf("the email reveals a hidden recipient:\n%s", email.text)
		}
	}
}

func TestSenders(t *testing.T) {
	p, settings := startMail(t)
	var err error
	settings.MailSenders, err = ParseSenders(strings.Split(`"Club, Inc." <club@example.net>,Zoë <club@example.net>`, ","))
	if err != nil {
		t.Fatal(err)
	}
	for from, want := range map[string]string{
		"":                        "Shop <shop@example.com>",
		"shop@example.com":        "Shop <shop@example.com>",
		"CLUB@example.net":        `"Club, Inc." <club@example.net>`,
		"Zoë <club@example.net>":  "Zoë <club@example.net>",
		"Bank <club@example.net>": "",
		"ceo@example.com":         "",
	} {
		m := hello
		m.From = from
		err := Send(t.Context(), settings, &m, "1")
		if want == "" {
			if !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "add it to mail_senders") {
				t.Errorf("from %q: got %v, want a refusal", from, err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		all := p.emails(t)
		last := len(all) - 1
		if got := all[last].Header.Get("From"); got != mustAddress(t, want) || !strings.Contains(want, p.got[last].from) {
			t.Errorf("from %q: got %s and the envelope sender %s, want %s", from, got, p.got[last].from, want)
		}
		if !strings.Contains(p.got[last].helo, ".") {
			t.Errorf("EHLO %s is not fully qualified", p.got[last].helo)
		}
	}
}

func TestHeloName(t *testing.T) {
	for hostname, want := range map[string]string{"vm": "example.com", "": "example.com", "mx.example.net": "mx.example.net"} {
		if got := heloName(hostname, &mail.Address{Address: "shop@example.com"}); got != want {
			t.Errorf("heloName(%q) = %q, want %q", hostname, got, want)
		}
	}
}

// TestUnreadableFile checks that nothing is sent if a file cannot be read and that only storage failures are retried.
func TestUnreadableFile(t *testing.T) {
	p, settings := startMail(t)
	content := reference(sendtest.Files{"a.pdf": "one"}, "a.pdf")
	down := func(context.Context, string) (string, io.ReadCloser, error) {
		return "", nil, errors.New("storage is down")
	}
	for _, test := range []struct {
		open  outgoing.FileSource
		want  string
		again bool
	}{
		{sendtest.Files{"a.pdf": "two"}.Open, `the file "a.pdf" was changed before it could be sent`, false},
		{sendtest.Files{}.Open, `the file "a.pdf" was deleted before it could be sent`, false},
		{down, `cannot read the file "a.pdf": storage is down`, true},
	} {
		m := hello
		m.Attachments, m.Open = []outgoing.Attachment{{Filename: "a.pdf", Type: "a/b", Content: content}}, test.open
		err := Send(t.Context(), settings, &m, "1")
		if err == nil || !strings.Contains(err.Error(), test.want) || errs.Is(err, errs.Unavailable) != test.again {
			t.Errorf("email: got %v, want %q", err, test.want)
		}
	}
	if len(p.emails(t)) > 0 {
		t.Error("something was sent without its file")
	}
}

// FuzzMail checks that text from a visitor cannot add a header, a recipient or a part to an email.
func FuzzMail(f *testing.F) {
	f.Add("Ann <ann@müller.de>", "Héllo", `O'Brien "é".pdf`, "application/pdf", "%PDF")
	f.Add(`"a>,<b"@c.d`, "=?utf-8?q?a=0D=0ABcc:_e@f.g?=", `a\";.txt`, `text/plain; a="b;c"`, "\r\n--\r\n")
	f.Add("=?utf-8?q?a=22,_e@f.g?= <a@b.c>", "", "a", "message/rfc822", "")
	f.Add("a@b.c\r\nBcc: e@f.g", "a\r\nBcc: e@f.g", "a\r\n", "a/b\r\n", "")
	f.Fuzz(func(t *testing.T, to, subject, filename, media, content string) {
		m := outgoing.Mail{To: []string{to}, ReplyTo: to, Subject: subject, Attachments: []outgoing.Attachment{
			{Filename: filename, Type: media, Content: outgoing.Plain(content)},
		}}
		message, err := compose(&m, "station@example.com", "id")
		if err != nil || strings.Contains(strings.ToLower(media), "calendar") { // an invitation adds a part
			return
		}
		var text bytes.Buffer
		if err := attach(t.Context(), &m, message); err != nil {
			t.Fatal(err)
		}
		if _, err := message.WriteTo(&text); err != nil {
			t.Fatal(err)
		}
		sent, err := mail.ReadMessage(bytes.NewReader(text.Bytes()))
		if err != nil {
			t.Fatalf("%v in:\n%s", err, &text)
		}
		headers := strings.Join(slices.Sorted(maps.Keys(sent.Header)), " ")
		want, _ := address(to)
		got, err := sent.Header.AddressList("To")
		if headers != "Content-Type Date From Message-Id Mime-Version Reply-To Subject To" ||
			err != nil || len(got) != 1 || got[0].Address != want.Address {
			t.Fatalf("got the headers %s and the recipients %v (%v) in:\n%s", headers, got, err, &text)
		}
		parts := sendtest.ReadParts(t, sent.Header.Get("Content-Type"), sent.Body)
		if len(parts) != 2 || parts[1].Parameters["filename"] != filename {
			t.Errorf("got the parts %q in:\n%s", parts, &text)
		}
	})
}
