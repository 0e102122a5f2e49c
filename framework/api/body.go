package api

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// readCallBody reads the body of the request into the call: as it came into Body,
// with its Type, and the fields of a form into Form too. A multipart form, whose
// files pass on as they arrive, leaves Form and Uploads alone.
func (x *exchange) readCallBody(c *model.Call) error {
	if x.r.Body == nil || x.r.Body == http.NoBody || x.r.ContentLength == 0 {
		return nil
	}
	// The transport has already received a small body, unless the client waits for "100 Continue".
	streamed := x.r.ContentLength < 0 || x.r.ContentLength > smallBody || x.r.Header["Expect"] != nil
	if err := x.unpackBody(); err != nil {
		return err
	}
	sent := x.r.Header.Get("Content-Type")
	media, boundary, err := contentType(sent)
	if err != nil {
		media, boundary = essence(sent), boundaryOf(sent) // who calls an object often cannot change what is sent
	}
	isMultipart := media == "multipart/form-data"
	if streamed || isMultipart {
		if err := x.acquire(uploadSlots, 1); err != nil {
			return err
		}
	}
	if isMultipart {
		return x.readForm(c, boundary)
	}
	body, err := x.readBody()
	if err != nil || len(body) == 0 {
		return err
	}
	switch media {
	case formType:
		if looksLikeJSON(body) {
			media = "application/json"
		}
	case "", "text/plain": // what browsers call a string that a page sends
		if looksLikeJSON(body) && json.Valid(trimBOM(body)) && utf8.Valid(body) { // a line of a log may begin so, too
			media = "application/json"
		}
	case "text/json", "application/csp-report": // older names that are still sent
		media = "application/json"
	}
	c.Type, c.Body = media, body
	if media == formType {
		c.Form, err = parseFields(string(body), "form")
	}
	return err
}

// unpackBody has a body that is packed read unpacked. All of it counts towards MaxBody then, files
// of a form too: a few bytes may unpack to a thousand times as many.
func (x *exchange) unpackBody() error {
	switch strings.ToLower(x.contentEncoding()) {
	case "gzip", "x-gzip":
		compressed := http.MaxBytesReader(nil, x.r.Body, 2*x.maxBody()) // endless empty blocks would never reach the other limit
		x.r.Body, x.r.ContentLength, x.gzipped = &gzipBody{ReadCloser: compressed}, -1, true
		return nil
	}
	return x.requireUncompressed()
}

// gzipBody unpacks a body.
type gzipBody struct {
	io.ReadCloser
	unpacked *gzip.Reader // nil before the first read, since it begins to read at once
}

// Read implements io.Reader.
func (b *gzipBody) Read(p []byte) (n int, err error) {
	if b.unpacked == nil {
		if b.unpacked, err = gzip.NewReader(b.ReadCloser); err != nil {
			return 0, err
		}
	}
	return b.unpacked.Read(p)
}

// contentEncoding returns the whole Content-Encoding header, which may span several lines.
func (x *exchange) contentEncoding() string {
	return strings.Join(x.r.Header["Content-Encoding"], ", ")
}

// requireUncompressed refuses a body that is packed. Some senders take the header for one of a
// charset.
func (x *exchange) requireUncompressed() error {
	switch enc := x.contentEncoding(); strings.ToLower(enc) {
	case "", "identity", "utf-8", "utf8":
		return nil
	default:
		return errs.New(errs.Unsupported, "unsupported_content_encoding",
			"The content encoding %q is not supported; send the body as it is.", clip(enc))
	}
}

const formType = "application/x-www-form-urlencoded"

// contentType gives the media type in lower case, and the boundary of a multipart one.
// A charset means nothing here: JSON has none (RFC 8259), and of forms see utf8Text.
func contentType(s string) (media, boundary string, err error) {
	if s == "" || s == "application/json" || s == formType {
		return s, "", nil
	}
	media, params, err := mime.ParseMediaType(s)
	if err != nil || !strings.Contains(media, "/") {
		return "", "", errs.New(errs.Unsupported, "", "The Content-Type %q is not a media type.", clip(s))
	}
	return media, params["boundary"], nil
}

// essence gives the media type of a Content-Type whose parameters are malformed, and
// nothing where there is none.
func essence(s string) string {
	if i := strings.IndexAny(s, ";,"); i >= 0 {
		s = s[:i]
	}
	media, _, err := mime.ParseMediaType(s)
	if err != nil || !strings.Contains(media, "/") || storage.CheckMediaType(media) != nil {
		return ""
	}
	return media
}

var boundaryParameter = regexp.MustCompile(`(?i)boundary="?([^";,\s]+)`)

// boundaryOf gives a boundary that should stand in quotes, such as ----=_Part_1.
func boundaryOf(s string) string {
	if m := boundaryParameter.FindStringSubmatch(s); m != nil {
		return m[1]
	}
	return ""
}

// looksLikeJSON reports whether a body whose type says form, or nothing, may be
// meant as JSON: curl -d '{"a":1}' says form. No form encoder writes a bare
// brace or bracket first.
func looksLikeJSON(body []byte) bool {
	body = bytes.TrimLeft(trimBOM(body), " \t\r\n")
	return len(body) > 0 && (body[0] == '{' || body[0] == '[')
}

// trimBOM takes off the byte order mark that .NET and PowerShell write before JSON.
func trimBOM(body []byte) []byte { return bytes.TrimPrefix(body, []byte("\ufeff")) }

// body is what the client sends, as it arrives. It bounds how slow that may be.
type body struct {
	x     *exchange
	rc    *http.ResponseController
	read  int64         // bytes
	took  time.Duration // to wait for them; what the station does between is not the client's time
	ended bool
	err   error // that ended it
}

func (x *exchange) body() *body {
	return &body{x: x, rc: http.NewResponseController(x.w)}
}

// Read implements io.Reader. Errors: errs.BodyTimeout, errs.Invalid.
func (b *body) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	if b.ended {
		return 0, io.EOF // a deadline now would end what follows the body
	}
	began := time.Now()
	_ = b.rc.SetReadDeadline(began.Add(allowance(b.read) - b.took)) // a recorder in a test has none
	n, err := b.x.r.Body.Read(p)
	b.took += time.Since(began)
	b.read += int64(n)
	if b.ended = err == io.EOF; err != nil && !b.ended {
		b.err = bodyError(err)
		return n, b.err
	}
	return n, err
}

// allowance is how long n bytes may take.
func allowance(n int64) time.Duration {
	return bodyGracePeriod + time.Duration(n/minRate)*time.Second + time.Duration(n%minRate)*time.Second/minRate // n may be some GiB
}

func bodyError(err error) error {
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return errs.New(errs.TooLarge, "", "The body is larger than %d bytes.", large.Limit)
	}
	if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
		return &errs.Error{Kind: errs.BodyTimeout, Op: "api.body", Err: err}
	}
	message := "The body ended early or is malformed."
	if errors.Is(err, gzip.ErrHeader) {
		message = "The Content-Encoding says gzip, but the body is not gzip."
	}
	return &errs.Error{Kind: errs.Invalid, Code: "bad_body", Op: "api.body", Err: err, Message: message}
}

const smallBody = 64 << 10 // bytes of a body that arrive in memory; larger ones wait on disk

// readBody reads the whole body. Errors: errs.TooLarge, errs.BodyTimeout, errs.Busy,
// errs.Invalid.
func (x *exchange) readBody() ([]byte, error) {
	if x.r.ContentLength > x.maxBody() {
		return nil, x.tooLarge()
	}
	in := io.LimitReader(x.body(), x.maxBody()+1)
	size := int64(smallBody)
	if n := x.r.ContentLength; 0 <= n && n < size {
		size = n + 1 // one more byte tells that it has ended
	}
	buf := make([]byte, size)
	n, end, err := storage.ReadChunk(in, buf)
	if err != nil || end {
		return buf[:n], err
	}
	return x.largeBody(buf, in)
}

// largeBody collects a body in a file, since its client may be slow and there may be many
// such, and reads that once it is whole. The first bytes are in b, which it uses for the others.
func (x *exchange) largeBody(b []byte, in io.Reader) ([]byte, error) {
	f, err := scratchFile()
	if err != nil {
		return nil, errs.Wrap(errs.Unavailable, "api.largeBody", err, "There is no place for a large body now; try again later.")
	}
	defer f.Close() //nolint:errcheck // nobody needs it any more
	var size int64
	defer x.releaseOnly(bodyDisk)
	for n, end := len(b), false; ; {
		size += int64(n)
		if err := x.acquire(bodyDisk, int64(n)); err != nil {
			return nil, err
		}
		if size > x.maxBody() {
			return nil, x.tooLarge()
		}
		if _, err := f.Write(b[:n]); err != nil {
			return nil, errs.Wrap(errs.Unavailable, "api.largeBody", err, "There is no place for a large body now; try again later.")
		}
		if end {
			break
		}
		if n, end, err = storage.ReadChunk(in, b); err != nil {
			return nil, err
		}
	}
	if err := x.acquire(bodyMemory, size); err != nil {
		return nil, err
	}
	whole := make([]byte, size)
	if _, err := f.ReadAt(whole, 0); err != nil {
		return nil, errs.Wrap(errs.Unavailable, "api.largeBody", err, "A large body was lost; try again.")
	}
	return whole, nil
}

// scratchFile gives a file without a name, which is gone once it is closed, however the
// process ends.
func scratchFile() (*os.File, error) {
	f, err := os.CreateTemp("", "station-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// maxBody returns the size limit for the request body after decompression.
func (x *exchange) maxBody() int64 {
	if x.Caller.Has(id.RoleOperator) {
		return x.MaxBody
	}
	return cmp.Or(x.MaxVisitorBody, x.MaxBody)
}

func (x *exchange) tooLarge() error {
	when := ""
	if x.gzipped {
		when = " after decompression"
	}
	return errs.New(errs.TooLarge, "", "The body is larger than %d bytes%s. Send less, or ask the operator to raise max_body.",
		x.maxBody(), when)
}
