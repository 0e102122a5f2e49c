package outgoing

import (
	"maps"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/outgoing/internal/sendtest"
)

// FuzzMultipart checks that mime/multipart can parse a form built by Multipart and recover the original parts.
func FuzzMultipart(f *testing.F) {
	f.Add("name", "\r\n--\r\n", "é.txt", "text/plain", "\xff")
	f.Add(`a"; filename="b`, "", `c\`, "a/b; c=d", "")
	f.Add("a\r\nX: y", "", "a", "a/b", "")
	f.Fuzz(func(t *testing.T, name, value, filename, media, content string) {
		if textutil.HasControl(formEscaper.Replace(name)) { // browsers also send these unchanged, but package multipart refuses them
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
		parts := sendtest.ReadParts(t, formType, strings.NewReader(text))
		if len(parts) != 2 || parts[0].Content != value || parts[1].Content != content ||
			!maps.Equal(parts[0].Parameters, map[string]string{"name": formEscaper.Replace(name)}) ||
			parts[1].Parameters["filename"] != formEscaper.Replace(filename) {
			t.Errorf("got the parts %q in:\n%s", parts, text)
		}
	})
}
