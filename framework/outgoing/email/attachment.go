package email

import (
	"context"
	"io"
	"mime"
	"net/textproto"
	"strconv"
	"strings"
	"unicode/utf8"

	gomail "github.com/wneessen/go-mail"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/outgoing"
)

// attach reads the attachments and adds them to the message. They are read up front so that, if a file is missing, sending fails before the
// mail server is contacted.
func attach(ctx context.Context, m *outgoing.Mail, message *gomail.Msg) error {
	for _, a := range m.Attachments {
		content, err := a.Content.ReadAll(ctx, m.Open)
		if err != nil {
			return err
		}
		media, parameters, err := mime.ParseMediaType(a.Type)
		if err != nil {
			return err
		}
		switch {
		case media == "text/calendar" && parameters["method"] != "" && utf8.ValidString(content):
			// Calendar programs look for an invitation among the body's alternative parts, while other programs need it as an attachment,
			// so the email includes both. The attachment has a different media type so that the invitation is not displayed twice.
			delete(parameters, "charset") // the library adds it
			invitation := gomail.ContentType(mime.FormatMediaType(media, parameters))
			message.AddAlternativeString(invitation, content, gomail.WithPartEncoding(gomail.EncodingB64))
			media, parameters = "application/ics", nil
		case strings.HasPrefix(media, "multipart/"), strings.HasPrefix(media, "message/"): // MIME forbids Base64 for these types
			media, parameters = "application/octet-stream", nil
		case strings.HasPrefix(media, "text/") && parameters["charset"] == "" && utf8.ValidString(content):
			parameters["charset"] = "utf-8"
		case strings.EqualFold(parameters["charset"], "utf-8") && !utf8.ValidString(content): // the default type assumes UTF-8
			delete(parameters, "charset")
		}
		message.SetAttachments(append(message.GetAttachments(), &gomail.File{
			Header: textproto.MIMEHeader{
				"Content-Type":        {mime.FormatMediaType(media, parameters)},
				"Content-Disposition": {contentDisposition(a.Filename)},
			},
			Writer: func(w io.Writer) (int64, error) { return io.Copy(w, strings.NewReader(content)) },
		}))
	}
	return nil
}

// contentDisposition returns the Content-Disposition header of an attachment. An ASCII name is always quoted because some parsers mistake
// the apostrophe in an unquoted O'Brien.pdf for RFC 2231 syntax and discard the name.
func contentDisposition(filename string) string {
	if textutil.IsASCII(filename) {
		return "attachment; filename=" + strconv.Quote(filename) // the same as MIME quoting for printable ASCII
	}
	return mime.FormatMediaType("attachment", map[string]string{"filename": filename})
}
