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

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// readForm reads a multipart form into the call: its fields into Form, and its
// files, which pass to the kernel as they arrive, into Uploads. After an error
// Uploads holds those that the kernel has.
func (x *exchange) readForm(c *model.Call, boundary string) error {
	if boundary == "" {
		return errs.New(errs.Invalid, "bad_form", "The Content-Type of the multipart form names no boundary.")
	}
	if x.r.ContentLength > maxFiles+x.maxBody() {
		return x.tooLarge()
	}
	body := &formBody{body: x.body(), free: smallBody}
	parts := multipart.NewReader(io.MultiReader(body, strings.NewReader("\r\n"), cut{}), boundary) // the last boundary may lack the line break
	for {
		part, err := parts.NextPart()
		if err == io.EOF || err != nil && body.read == 0 { //nolint:errorlint // one that is wrapped says that the form was cut
			_, err = io.Copy(io.Discard, body) // to its end, so that net/http sees the client go
			return body.fault(err)
		}
		if err != nil {
			return body.fault(err)
		}
		names := namesOf(part.Header.Get("Content-Disposition"))
		field := names["name"]
		if field == "" {
			continue // no script could ask for it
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
	return &errs.Error{Kind: errs.Invalid, Code: "bad_form", Op: "api.takeForm", Err: err, Message: "The multipart form is malformed."}
}

// namesOf gives the name of a part and the filename of its file, as far as its Content-Disposition has them.
func namesOf(disposition string) map[string]string {
	_, names, err := mime.ParseMediaType(disposition)
	if err != nil { // such as filename=my file.txt
		names = map[string]string{}
		for _, m := range nameParameter.FindAllStringSubmatch(disposition, -1) {
			names[strings.ToLower(m[1])] = strings.Trim(m[2], "\" \t")
		}
	}
	return names
}

var nameParameter = regexp.MustCompile(`(?i);\s*(name|filename)\s*=\s*("[^"]*"|[^;]*)`)

func readFormField(c *model.Call, body *formBody, part *multipart.Part, name string) error {
	value, err := io.ReadAll(part) // body bounds it
	if err != nil {
		return body.fault(err)
	}
	c.Form, err = appendField(c.Form, name, string(value), "form")
	return err
}

// readFormFile hands one file to the kernel.
func (x *exchange) readFormFile(c *model.Call, body *formBody, part *multipart.Part, field, name string) error {
	if c.Method == http.MethodGet || c.Method == http.MethodHead {
		return errs.New(errs.Invalid, "bad_form", "A %s request cannot upload files; send the form with POST.", c.Method)
	}
	name = utf8Text(name)
	u := model.Uploaded{Field: utf8Text(field), Name: name[strings.LastIndexAny(name, `/\`)+1:], Type: part.Header.Get("Content-Type")}
	if len(u.Name) > maxName {
		return badForm(errors.New("the name of a file is too long"))
	}
	if _, _, err := contentType(u.Type); err != nil || storage.CheckMediaType(u.Type) != nil {
		u.Type = essence(u.Type) // mail gateways pass on what somebody's mail program wrote
	}
	file := &filePart{body: body, part: part}
	first := make([]byte, 1)
	if n, _, err := storage.ReadChunk(file, first); err != nil {
		return err
	} else if first = first[:n]; n == 0 && name == "" {
		return nil // what a browser sends where no file was chosen
	}
	if len(c.Uploads) == maxParts {
		return errs.New(errs.TooLarge, "", "The form has more than %d files.", maxParts)
	}
	ctx, cancel := x.detached()
	defer cancel()
	if !x.usesDraft { // a draft may have other handlers than the object
		if err := x.Sources.CheckHandler(ctx, c.Object, c.Method, c.Route); err != nil {
			return err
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

// filePart is the bytes of one file of a form.
type filePart struct {
	body *formBody
	part *multipart.Part
}

// Read implements io.Reader. Errors: those of formBody, and errs.TooLarge for
// files that are too large together.
func (f *filePart) Read(b []byte) (int, error) {
	n, err := f.part.Read(b)
	if f.body.files += int64(n); f.body.files > maxFiles {
		return 0, errs.New(errs.TooLarge, "", "The files of the form are larger than %d bytes together.", maxFiles)
	}
	if err != nil && err != io.EOF { //nolint:errorlint // only io.EOF itself is the end of the part
		err = f.body.fault(err)
	}
	return n, err
}

// formBody is the body of a form as it arrives. Beside its time it bounds its bytes, but
// for those of files: fields, headers of parts and what stands between them.
type formBody struct {
	*body
	files int64 // bytes that went to files
	free  int64 // bytes beside files for which memory has been taken
}

// Read implements io.Reader. Errors: as readBody.
func (b *formBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if b.err == nil {
		b.err = b.bound()
	}
	if b.err != nil {
		return n, b.err
	}
	return n, err
}

// bound takes memory for what is no file's, as far as there is any.
func (b *formBody) bound() error {
	other := b.read - b.files
	if other > b.x.maxBody() || b.x.gzipped && b.read > b.x.maxBody() {
		return b.x.tooLarge()
	}
	for other > b.free {
		if err := b.x.acquire(formMemory, b.free); err != nil {
			return err
		}
		b.free *= 2
	}
	return nil
}

// cut ends a form that does not end by itself, with its last boundary: multipart takes a form that is cut in the headers
// of a part for one that is whole.
type cut struct{}

// Read implements io.Reader.
func (cut) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }

// fault gives the error of a form, nil for none: the body's own, or else that
// it is malformed.
func (b *formBody) fault(err error) error {
	if err == nil || b.err != nil {
		return b.err
	}
	return badForm(err)
}
