package outgoing

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"mime"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// MaxAttachments is the maximum number of attachments in an email or files in a multipart form.
	MaxAttachments = 20
	// MaxAttached is the maximum total size of an email's attachments in bytes.
	MaxAttached = 10 << 20

	maxUploaded = 100 << 20 // total size of the stored files in a request in bytes
	maxFilename = 255       // size limit of a file name or media type in bytes

	unknownType = "application/octet-stream"
)

// Attachment is a file in an email or a multipart form.
type Attachment struct {
	Field    string `json:"-"` // the form field; unused in an email
	Filename string `json:"filename"`
	Type     string `json:"type"`
	Content  Text   `json:"content"` // a string, or a reference to a stored file
}

// TypeOf returns the default media type for sending a file: the stored type if it is known, and otherwise the type that the
// file name's extension indicates. stored may be empty.
func TypeOf(filename, stored string) string {
	if stored != unknownType && checkType(stored) == nil {
		return stored
	}
	return cmp.Or(storage.MediaType(filename), unknownType)
}

func checkType(text string) error {
	media, _, err := mime.ParseMediaType(text)
	if err != nil || !strings.Contains(media, "/") || textutil.HasControl(text) || !textutil.IsASCII(text) || len(text) > maxFilename {
		return fmt.Errorf("the type must be a media type such as application/pdf, not %q", textutil.Clip(text, 64))
	}
	return nil
}

func (a *Attachment) check() error {
	if a.Filename == "" || textutil.HasControl(a.Filename) || len(a.Filename) > maxFilename {
		return fmt.Errorf("the filename must be one line of UTF-8 text of 1 to %d bytes, not %q",
			maxFilename, textutil.Clip(a.Filename, 64))
	}
	return checkType(a.Type)
}

// CheckAttachments validates the attachments of an email without reading them.
func (m *Mail) CheckAttachments() error {
	var size int64
	for i := range m.Attachments {
		a := &m.Attachments[i]
		if err := a.check(); err != nil {
			return fmt.Errorf("attachment %d: %w", i+1, err)
		}
		size += a.Content.length()
	}
	if size > MaxAttached {
		return fmt.Errorf("the attachments total %d bytes, which exceeds the limit of %s; send a link instead",
			size, textutil.Size(MaxAttached))
	}
	return nil
}

// formEscaper escapes a name in a multipart form as browsers do. It also escapes backslashes because parsers handle them inconsistently.
var formEscaper = strings.NewReplacer(`"`, "%22", "\r", "%0D", "\n", "%0A", `\`, "%5C")

// Multipart returns the body and the media type of a multipart form. The fields precede the files, as some servers require.
//
// The boundary is a hash of the parts. This ensures that the boundary does not occur in any part and that a rerun of the call builds an
// identical request. The body cannot be built with mime/multipart because secrets and file contents are not filled in until the request is
// sent.
func Multipart(fields []Field, files []Attachment) (body Text, media string, err error) {
	var parts []Text
	const disposition = "\r\nContent-Disposition: form-data; name=\"%s\""
	for _, f := range fields {
		header := fmt.Sprintf(disposition+"\r\n\r\n", formEscaper.Replace(f.Name))
		parts = append(parts, slices.Concat(Plain(header), f.Value))
	}
	for i, a := range files {
		if err := a.check(); err != nil {
			return nil, "", fmt.Errorf("file %d: %w", i+1, err)
		}
		header := fmt.Sprintf(disposition+"; filename=\"%s\"\r\nContent-Type: %s\r\n\r\n",
			formEscaper.Replace(a.Field), formEscaper.Replace(a.Filename), a.Type)
		parts = append(parts, slices.Concat(Plain(header), a.Content))
	}
	sum := sha256.New()
	if err := json.NewEncoder(sum).Encode(parts); err != nil {
		return nil, "", err
	}
	boundary := fmt.Sprintf("%x", sum.Sum(nil)[:20])
	for _, part := range parts {
		body = append(body, Piece{Bytes: "--" + boundary})
		body = append(body, part...)
		body = append(body, Piece{Bytes: "\r\n"})
	}
	return Join(body, Plain("--"+boundary+"--\r\n")), "multipart/form-data; boundary=" + boundary, nil
}
