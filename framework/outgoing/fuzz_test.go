package outgoing

import (
	"bytes"
	"io"
	"maps"
	"mime"
	"mime/multipart"
	"net/mail"
	"slices"
	"strings"
	"testing"
)

// FuzzMail checks that text from a visitor cannot add a header, a recipient or a part to an email.
func FuzzMail(f *testing.F) {
	f.Add("Ann <ann@müller.de>", "Héllo", `O'Brien "é".pdf`, "application/pdf", "%PDF")
	f.Add(`"a>,<b"@c.d`, "=?utf-8?q?a=0D=0ABcc:_e@f.g?=", `a\";.txt`, `text/plain; a="b;c"`, "\r\n--\r\n")
	f.Add("=?utf-8?q?a=22,_e@f.g?= <a@b.c>", "", "a", "message/rfc822", "")
	f.Add("a@b.c\r\nBcc: e@f.g", "a\r\nBcc: e@f.g", "a\r\n", "a/b\r\n", "")
	f.Fuzz(func(t *testing.T, to, subject, filename, media, content string) {
		m := Mail{To: []string{to}, ReplyTo: to, Subject: subject, Attachments: []Attachment{
			{Filename: filename, Type: media, Content: Plain(content)},
		}}
		message, err := m.message("station@example.com", "id")
		if err != nil || strings.Contains(strings.ToLower(media), "calendar") { // an invitation adds a part
			return
		}
		var text bytes.Buffer
		if err := m.attach(t.Context(), message); err != nil {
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
		parts := readParts(t, sent.Header.Get("Content-Type"), sent.Body)
		if len(parts) != 2 || parts[1].parameters["filename"] != filename {
			t.Errorf("got the parts %q in:\n%s", parts, &text)
		}
	})
}

// FuzzMultipart checks that mime/multipart can parse a form built by Multipart and recover the original parts.
func FuzzMultipart(f *testing.F) {
	f.Add("name", "\r\n--\r\n", "é.txt", "text/plain", "\xff")
	f.Add(`a"; filename="b`, "", `c\`, "a/b; c=d", "")
	f.Add("a\r\nX: y", "", "a", "a/b", "")
	f.Fuzz(func(t *testing.T, name, value, filename, media, content string) {
		if hasControl(formEscaper.Replace(name)) { // browsers also send these characters unchanged, but package multipart refuses them
			return
		}
		file := Attachment{Field: name, Filename: filename, Type: media, Content: Plain(content)}
		body, formType, err := Multipart([]Field{{Name: name, Value: Plain(value)}}, []Attachment{file})
		if err != nil {
			return
		}
		text, err := body.ReadAll(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		parts := readParts(t, formType, strings.NewReader(text))
		if len(parts) != 2 || parts[0].content != value || parts[1].content != content ||
			!maps.Equal(parts[0].parameters, map[string]string{"name": formEscaper.Replace(name)}) ||
			parts[1].parameters["filename"] != formEscaper.Replace(filename) {
			t.Errorf("got the parts %q in:\n%s", parts, text)
		}
	})
}

type mimePart struct {
	parameters map[string]string // of the Content-Disposition header
	content    string
}

func readParts(t *testing.T, contentType string, body io.Reader) (parts []mimePart) {
	t.Helper()
	_, parameters, err := mime.ParseMediaType(contentType)
	if err != nil {
		t.Fatal(err)
	}
	for r := multipart.NewReader(body, parameters["boundary"]); ; {
		part, err := r.NextRawPart()
		if err == io.EOF { //nolint:errorlint // a wrapped io.EOF means that the body is truncated
			return parts
		}
		if err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(part)
		if err != nil {
			t.Fatal(err)
		}
		_, parameters, _ := mime.ParseMediaType(part.Header.Get("Content-Disposition")) // the text of an email has none
		parts = append(parts, mimePart{parameters, string(content)})
	}
}
