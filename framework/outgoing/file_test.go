package outgoing

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"mime"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// fakeFiles maps file names to contents.
type fakeFiles map[string]string

func (f fakeFiles) open(_ context.Context, name string) (string, io.ReadCloser, error) {
	content, ok := f[name]
	if !ok {
		return "", nil, errs.New(errs.NotFound, "", "no such file")
	}
	return storage.Hash([]byte(content)), io.NopCloser(strings.NewReader(content)), nil
}

func (f fakeFiles) reference(name string) Text {
	return Text{{File: &File{Name: name, Hash: storage.Hash([]byte(f[name])), Size: int64(len(f[name]))}}}
}

func randomBytes(n int) string {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return string(b)
}

// throughJSON encodes v as JSON and decodes it again, as happens to a stored job across a restart.
func throughJSON[T any](t *testing.T, v T) (stored T) {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil || len(text) > 4096 {
		t.Fatalf("the job has %d bytes, %v", len(text), err)
	}
	if err := json.Unmarshal(text, &stored); err != nil {
		t.Fatal(err)
	}
	return stored
}

// describeParts describes a MIME entity, with its parts indented below it. Long content is replaced by its hash.
func describeParts(t *testing.T, header textproto.MIMEHeader, body io.Reader) []string {
	t.Helper()
	media, parameters, err := mime.ParseMediaType(header.Get("Content-Type"))
	if err == nil && strings.HasPrefix(media, "multipart/") {
		lines, r := []string{media}, multipart.NewReader(body, parameters["boundary"])
		for {
			part, err := r.NextPart()
			if errors.Is(err, io.EOF) {
				return lines
			}
			if err != nil {
				return append(lines, err.Error())
			}
			for _, line := range describeParts(t, part.Header, part) {
				lines = append(lines, "  "+line)
			}
		}
	}
	if header.Get("Content-Transfer-Encoding") == "base64" {
		body = base64.NewDecoder(base64.StdEncoding, body)
	}
	content, err := io.ReadAll(body)
	if err != nil {
		t.Error(err)
	}
	if len(content) > 100 {
		content = []byte(storage.Hash(content))
	}
	_, disposition, _ := mime.ParseMediaType(header.Get("Content-Disposition"))
	return []string{fmt.Sprintf("%s|%s|%s|%s", disposition["name"], disposition["filename"], header.Get("Content-Type"), content)}
}

func startMail(t *testing.T) (*fakeSMTP, Settings) {
	p := newFakeSMTP(nil).start(t, false)
	return p, Settings{SMTP: "smtp://" + p.address, MailFrom: "Shop <shop@example.com>"}
}

// TestAttachments sends attachments close to the maximum size and reads them back from an SMTP server.
func TestAttachments(t *testing.T) {
	p, settings := startMail(t)
	files := fakeFiles{"invoices/7.pdf": randomBytes(maxAttached - 100)}
	longName := strings.Repeat("ü", 125) + ".bin"
	m := hello
	m.Attachments = []Attachment{
		{Filename: `Rechnung "März" 請求書.pdf`, Type: "application/pdf", Content: files.reference("invoices/7.pdf")},
		{Filename: longName, Type: "multipart/mixed", Content: Plain("\xff\x00\n.\n")},
		{Filename: "O'Brien.csv", Type: "text/csv"},
		{Filename: `"latin\1".csv`, Type: TypeOf("a.csv", ""), Content: Plain("M\xfcller")},
		{Filename: "invite.ics", Type: "text/calendar; method=REQUEST", Content: Plain("BEGIN:VCALENDAR\r\n")},
	}
	m = throughJSON(t, m)
	m.Open = files.open
	if err := settings.Mail(t.Context(), &m, "1"); err != nil {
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
	if d := cmp.Diff(want, describeParts(t, textproto.MIMEHeader(got.Header), got.Body)); d != "" {
		t.Error(d)
	}
	if !bytes.Contains(p.got[0].text, []byte(`filename="O'Brien.csv"`)) {
		t.Error("a file name with an apostrophe is not quoted")
	}
	for line := range bytes.Lines(p.got[0].text) {
		if len(line) > 1000 || !isASCII(string(line)) {
			t.Errorf("SMTP does not allow the line %q", line)
		}
	}
}

// TestUnreadableFile checks that nothing is sent if a file cannot be read and that only storage failures are retried.
func TestUnreadableFile(t *testing.T) {
	p, settings := startMail(t)
	var requests atomic.Int32
	c, url := startClient(t, func(http.ResponseWriter, *http.Request) { requests.Add(1) })
	content := fakeFiles{"a.pdf": "one"}.reference("a.pdf")
	down := func(context.Context, string) (string, io.ReadCloser, error) {
		return "", nil, errors.New("storage is down")
	}
	for _, test := range []struct {
		open  FileSource
		want  string
		again bool
	}{
		{fakeFiles{"a.pdf": "two"}.open, `the file "a.pdf" was changed before it could be sent`, false},
		{fakeFiles{}.open, `the file "a.pdf" was deleted before it could be sent`, false},
		{down, `cannot read the file "a.pdf": storage is down`, true},
	} {
		m := hello
		m.Attachments, m.Open = []Attachment{{Filename: "a.pdf", Type: "a/b", Content: content}}, test.open
		err := settings.Mail(t.Context(), &m, "1")
		if err == nil || !strings.Contains(err.Error(), test.want) || errs.Is(err, errs.Unavailable) != test.again {
			t.Errorf("email: got %v, want %q", err, test.want)
		}
		response := c.Do(t.Context(), &Request{Method: "PUT", URL: Plain(url), Body: content, Open: test.open})
		if again, _ := response.Again(); !strings.Contains(response.Error, test.want) || again != test.again {
			t.Errorf("request: got %+v, want %q", response, test.want)
		}
	}
	if len(p.emails(t)) > 0 || requests.Load() > 0 {
		t.Error("something was sent without its file")
	}
}

func TestCopiesAndHeaders(t *testing.T) {
	p, settings := startMail(t)
	unsubscribe := "<https://example.com/unsubscribe/" + strings.Repeat("a", 100) + ">, <mailto:leave@example.com>"
	m := hello
	m.Cc, m.Bcc = []string{"Bob <bob@example.org>"}, []string{"hidden@example.org", "ann@Example.ORG", "隐藏@example.org"}
	m.Headers = map[string]string{"List-Unsubscribe": unsubscribe, "X-Note": "Grüße"}
	onlyHidden := Mail{Bcc: []string{"hidden@example.org"}}
	if err := errors.Join(settings.Mail(t.Context(), &m, "1"), settings.Mail(t.Context(), &onlyHidden, "2")); err != nil {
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
		err := settings.Mail(t.Context(), &m, "1")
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

// startClient returns a client that has a secret named KEY, and the URL of a server that the client is allowed to contact.
func startClient(t *testing.T, handler http.HandlerFunc) (*Client, string) {
	t.Helper()
	s := httptest.NewServer(handler)
	t.Cleanup(s.Close)
	c, err := New(Settings{Allow: []string{"127.0.0.0/8"}, Secrets: map[string]string{"KEY": "s3cret:&"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c, s.URL
}

// TestMultipart checks that a form arrives with its secrets and files filled in, even after a redirect.
func TestMultipart(t *testing.T) {
	c, url := startClient(t, func(w http.ResponseWriter, r *http.Request) {
		parts := describeParts(t, textproto.MIMEHeader(r.Header), r.Body)
		if r.ContentLength < 0 {
			t.Error("the request has no Content-Length")
		}
		if r.URL.Path == "/old" {
			http.Redirect(w, r, "/new", http.StatusTemporaryRedirect)
			return
		}
		fmt.Fprint(w, strings.Join(parts, "\n"))
	})
	files := fakeFiles{"big": randomBytes(2 << 20), "empty": ""}
	body, media, err := Multipart([]Field{{"key", Text{{Secret: "KEY"}}}, {"a\"\r\nb\\", Plain("1")}}, []Attachment{
		{Field: "photo", Filename: "Zoë.jpg", Type: "image/jpeg", Content: files.reference("big")},
		{Field: "photo", Filename: "empty", Type: "a/b", Content: files.reference("empty")},
		{Field: "note", Filename: "a.txt", Type: "text/plain", Content: Plain("\r\n--")},
	})
	if err != nil {
		t.Fatal(err)
	}
	r := throughJSON(t, Request{Method: "POST", URL: Plain(url + "/old"), Header: []Field{{"Content-Type", Plain(media)}}, Body: body})
	r.Open = files.open
	response := c.Do(t.Context(), &r)
	want := "multipart/form-data\n  key|||s3cret:&\n  a%22%0D%0Ab%5C|||1\n" +
		"  photo|Zoë.jpg|image/jpeg|" + storage.Hash([]byte(files["big"])) + "\n  photo|empty|a/b|\n  note|a.txt|text/plain|\r\n--"
	if d := cmp.Diff(want, response.Body.String()); d != "" {
		t.Error(response.Error, d)
	}
}

// TestFileIsStreamed checks that the server receives the start of a file before the rest has been read, and that a storage failure aborts
// the request.
func TestFileIsStreamed(t *testing.T) {
	rest, storageSide := io.Pipe()
	c, url := startClient(t, func(_ http.ResponseWriter, r *http.Request) {
		_, err := io.CopyN(io.Discard, r.Body, 1024)
		storageSide.CloseWithError(errors.Join(errors.New("storage is down"), err))
		if _, err := io.Copy(io.Discard, r.Body); err == nil {
			t.Error("a truncated body looks complete")
		}
	})
	r := Request{Method: "PUT", URL: Plain(url), Body: Text{{File: &File{Name: "a", Hash: "h", Size: maxUploaded}}}}
	r.Open = func(context.Context, string) (string, io.ReadCloser, error) {
		return "h", io.NopCloser(io.MultiReader(strings.NewReader(randomBytes(1<<20)), rest)), nil
	}
	response := c.Do(t.Context(), &r)
	if again, _ := response.Again(); !strings.Contains(response.Error, "storage is down") || !again {
		t.Errorf("got %+v, want a retryable error", response)
	}
	r.Body[0].File.Size++
	if err := r.Check(); err == nil || !strings.Contains(err.Error(), "exceeds the limit of 100 MiB") {
		t.Errorf("oversized file: got %v", err)
	}
}

func TestTextReader(t *testing.T) {
	files := fakeFiles{"a": "file", "empty": ""}
	text := Join(Plain("<"), files.reference("a"), files.reference("empty"), files.reference("a"), Plain(">"))
	if err := iotest.TestReader(&textReader{ctx: t.Context(), open: files.open, rest: text}, []byte("<filefile>")); err != nil {
		t.Error(err)
	}
}

// TestBasicAuth checks that Base64-encoded credentials that contain a secret are redacted, just as the secret itself is.
func TestBasicAuth(t *testing.T) {
	c, url := startClient(t, func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "client" || password != "s3cret:&" {
			t.Errorf("got the credentials %q and %q", user, password)
		}
		http.Error(w, "refused "+r.Header.Get("Authorization"), http.StatusUnauthorized)
	})
	r := throughJSON(t, Request{Method: "GET", URL: Plain(url), BasicAuth: Text{{Bytes: "client:"}, {Secret: "KEY"}}})
	response := c.Do(t.Context(), &r)
	if got := response.Failure(); !strings.HasSuffix(got, "refused Basic [secret KEY]") {
		t.Errorf("the failure is %q", got)
	}
	response.Seal()
	if response.Sealed == nil {
		t.Error("the response that echoes the credentials is not sealed")
	}
	if got := r.ShownHeader()[0].Value.String(); got != "Basic client:[secret KEY]" {
		t.Errorf("the header is shown as %q", got)
	}
}
