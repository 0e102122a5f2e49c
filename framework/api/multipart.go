package api

import (
	"bytes"
	"errors"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"regexp"
	"strings"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// readForm reads the fields of a multipart form into c.Form. It stages the files as they arrive and lists them in
// c.Uploads. After an error, c.Uploads holds the files staged so far.
func (x invoker) readForm(c *model.Call, boundary string) error {
	if boundary == "" {
		return errs.New(errs.Invalid, "bad_form", "The multipart form's Content-Type has no boundary parameter.")
	}
	if x.req.r.ContentLength > x.req.limits.Files+x.req.maxBody() {
		return formTooLarge(x.req.limits.Files)
	}
	body := &formBody{body: x.req.body(), free: 2 * smallPart, maxFiles: x.req.limits.Files}
	// The final boundary might be missing its line break.
	parts := multipart.NewReader(io.MultiReader(body, strings.NewReader("\r\n"), unexpectedEOF{}), boundary)
	for {
		body.inHeader = true
		part, err := parts.NextPart()
		body.inHeader = false
		if err == io.EOF || err != nil && body.read == 0 { //nolint:errorlint // a wrapped io.EOF means that the form is truncated
			_, err = io.Copy(io.Discard, body) // drain the body, so that net/http can detect a disconnect
			return body.fault(err)
		}
		if err != nil {
			return body.fault(err)
		}
		if len(part.Header.Get("Content-Disposition"))+len(part.Header.Get("Content-Type")) > maxPartHeaders {
			return badForm(errors.New("part headers too long")) // parsing their parameters takes many times their size
		}
		names := namesOf(part.Header.Get("Content-Disposition"))
		field := names["name"]
		if field == "" {
			continue // scripts cannot access an unnamed part
		}
		if name, isFile := names["filename"]; isFile {
			err = x.readFormFile(c, body, part, field, name)
		} else {
			err = readFormField(c, body, part, field)
		}
		if err != nil {
			return err
		}
	}
}

func badForm(err error) error {
	return &errs.Error{Kind: errs.Invalid, Code: "bad_form", Op: "api.readForm", Err: err, Message: "The multipart form is malformed."}
}

// namesOf returns the "name" and "filename" parameters of a Content-Disposition header, if present.
func namesOf(disposition string) map[string]string {
	_, names, err := mime.ParseMediaType(disposition)
	if err != nil { // a malformed header, such as filename=my file.txt
		names = map[string]string{}
		for _, m := range nameParameter.FindAllStringSubmatch(disposition, -1) {
			names[strings.ToLower(m[1])] = strings.Trim(m[2], "\" \t")
		}
	}
	return names
}

var nameParameter = regexp.MustCompile(`(?i);\s*(name|filename)\s*=\s*("[^"]*"|[^;]*)`)

func readFormField(c *model.Call, body *formBody, part *multipart.Part, name string) error {
	value, err := io.ReadAll(part) // formBody limits the size
	if err != nil {
		return body.fault(err)
	}
	c.Form, err = appendField(c.Form, name, string(value), "form")
	return err
}

// readFormFile stages one file and appends it to c.Uploads.
func (x invoker) readFormFile(c *model.Call, body *formBody, part *multipart.Part, field, name string) error {
	if c.Method == http.MethodGet || c.Method == http.MethodHead {
		return errs.New(errs.Invalid, "bad_form", "A %s request cannot upload files. Send the form with POST.", c.Method)
	}
	name = utf8Text(name)
	u := model.Uploaded{Field: utf8Text(field), Name: name[strings.LastIndexAny(name, `/\`)+1:], Type: part.Header.Get("Content-Type")}
	if len(u.Name) > maxName {
		return badForm(errors.New("file name too long"))
	}
	if _, _, err := contentType(u.Type); err != nil || storage.CheckMediaType(u.Type) != nil {
		u.Type = bareMediaType(u.Type) // email gateways relay whatever the email client wrote
	}
	file := &filePart{body: body, part: part}
	first := make([]byte, 1)
	n, _, err := storage.ReadChunk(file, first)
	if err != nil {
		return err
	}
	first = first[:n]
	if n == 0 && name == "" {
		return nil // browsers send an empty part if no file was chosen
	}
	if len(c.Uploads) == maxParts {
		return errs.New(errs.TooLarge, "", "The form has more than %d files.", maxParts)
	}
	ctx, cancel := x.req.detached()
	defer cancel()
	if !x.req.usesDraft { // a draft may have different handlers
		if err := x.Sources.Access.CheckHandler(ctx, c.Object, c.Method, c.Route); err != nil {
			return x.Sources.Access.CallerError(err, *c)
		}
	}
	stored, err := x.stageFile(ctx, c.Object, io.MultiReader(bytes.NewReader(first), file))
	if err != nil {
		return err
	}
	u.Size, u.Upload = stored.Size, stored.ID
	c.Uploads = append(c.Uploads, u)
	return nil
}

func formTooLarge(limit int64) error {
	return errs.New(errs.TooLarge, "", "The files in the form exceed the total limit of %s (limits.total_file_size).", textutil.Size(limit))
}

// filePart reads one file from a form.
type filePart struct {
	body *formBody
	part *multipart.Part
}

// Read implements io.Reader. It returns any error from formBody, errs.TooLarge if the total size of the form's files exceeds the limit,
// or errs.Busy if unfinished uploads take too much space.
func (f *filePart) Read(b []byte) (int, error) {
	n, err := f.part.Read(b)
	f.body.files += int64(n)
	if f.body.files > f.body.maxFiles {
		return 0, formTooLarge(f.body.maxFiles)
	}
	if err := f.body.x.acquire(stagedBytes, int64(n)); err != nil {
		return 0, err
	}
	if err != nil && err != io.EOF { //nolint:errorlint // only io.EOF itself is the end of the part
		err = f.body.fault(err)
	}
	return n, err
}

// formBody reads the body of a multipart form. In addition to enforcing the usual time limit, it limits the size of everything
// except file contents: fields, part headers and boundaries.
type formBody struct {
	*body
	files    int64 // bytes of file contents read so far
	free     int64 // bytes of memory reserved for non-file data
	maxFiles int64 // limit on the bytes of file contents
	inHeader bool  // a part's headers are being parsed
	fields   int64 // upper bound on the header fields so far
}

// Read implements io.Reader. It returns the same errors as readBody.
func (b *formBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if b.inHeader {
		b.fields += int64(bytes.Count(p[:n], []byte(":")))
	}
	if b.err == nil {
		b.err = b.bound()
	}
	if b.err != nil {
		return n, b.err
	}
	return n, err
}

// bound enforces the size limit and reserves memory for the form's non-file data.
func (b *formBody) bound() error {
	other := b.read - b.files
	if other > b.x.maxBody() || b.x.gzipped && b.read > b.x.maxBody() {
		return b.x.tooLarge()
	}
	for other+b.fields*fieldOverhead > b.free {
		if err := b.x.acquire(bodyMemory, b.free); err != nil {
			return err
		}
		b.free *= 2
	}
	return nil
}

// unexpectedEOF is appended to a body to turn truncation into io.ErrUnexpectedEOF. Package multipart would otherwise treat a form
// that is cut off within a part's headers as complete.
type unexpectedEOF struct{}

// Read implements io.Reader.
func (unexpectedEOF) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }

// fault returns the body's read error if there is one. Otherwise it reports a non-nil err as a malformed form.
func (b *formBody) fault(err error) error {
	if err == nil || b.err != nil {
		return b.err
	}
	return badForm(err)
}
