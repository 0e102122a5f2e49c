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
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// readCallBody reads the request body into c.Body and sets c.Type. For a URL-encoded form it also fills c.Form. A
// multipart form fills only c.Form and c.Uploads; its files are staged as they arrive.
func (x invoker) readCallBody(c *model.Call) error {
	if !hasBody(x.req.r) {
		return nil
	}
	sent := x.req.r.Header.Get("Content-Type")
	media, boundary, err := contentType(sent)
	if err != nil {
		media, boundary = bareMediaType(sent), boundaryOf(sent) // be lenient: users often cannot change what a client sends
	}
	if media != "multipart/form-data" {
		return x.req.readContent(c, media)
	}
	if err := x.req.unpackBody(); err != nil {
		return err
	}
	if err := x.req.acquire(uploadSlots, 1); err != nil {
		return err
	}
	return x.readForm(c, boundary)
}

func hasBody(r *http.Request) bool {
	return r.Body != nil && r.Body != http.NoBody && r.ContentLength != 0
}

// readContent implements readCallBody for every media type except a multipart form.
func (x *exchange) readContent(c *model.Call, media string) error {
	if !hasBody(x.r) {
		return nil
	}
	// The transport has already received a small body, unless the client is waiting for "100 Continue".
	streamed := x.r.ContentLength < 0 || x.r.ContentLength > smallBody || x.r.Header["Expect"] != nil
	if err := x.unpackBody(); err != nil {
		return err
	}
	if streamed {
		if err := x.acquire(uploadSlots, 1); err != nil {
			return err
		}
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
	case "", "text/plain": // browsers label a string body as text/plain
		if looksLikeJSON(body) && json.Valid(trimBOM(body)) && utf8.Valid(body) { // a log line may also start with a bracket
			media = "application/json"
		}
	case "text/json", "application/csp-report": // older media types that some clients still send
		media = "application/json"
	}
	c.Type, c.Body = media, body
	if media != formType {
		return nil
	}
	c.Form, err = parseFields(string(body), "form")
	if err != nil {
		return err
	}
	return x.reserveMemory(len(body) + fieldOverhead*len(c.Form))
}

// unpackBody arranges for a gzip body to be decompressed as it is read. The whole body, including the files of a form,
// then counts toward MaxBody, because compressed data can expand a thousandfold.
func (x *exchange) unpackBody() error {
	switch strings.ToLower(x.contentEncoding()) {
	case "gzip", "x-gzip":
		// An endless run of empty blocks would never reach the limit on the decompressed size.
		compressed := http.MaxBytesReader(nil, x.r.Body, 2*x.maxBody())
		x.r.Body, x.r.ContentLength, x.gzipped = &gzipBody{ReadCloser: compressed}, -1, true
		return nil
	}
	return x.requireUncompressed()
}

// gzipBody decompresses a request body.
type gzipBody struct {
	io.ReadCloser
	unpacked *gzip.Reader // created on the first Read, because gzip.NewReader reads immediately
}

// Read implements io.Reader.
func (b *gzipBody) Read(p []byte) (n int, err error) {
	if b.unpacked == nil {
		b.unpacked, err = gzip.NewReader(b.ReadCloser)
		if err != nil {
			return 0, err
		}
	}
	return b.unpacked.Read(p)
}

// contentEncoding returns the whole Content-Encoding header, which may span several lines.
func (x *exchange) contentEncoding() string {
	return strings.Join(x.r.Header["Content-Encoding"], ", ")
}

// requireUncompressed returns errs.Unsupported if the body has a content encoding. It tolerates UTF-8, because some
// clients mistake the header for a charset.
func (x *exchange) requireUncompressed() error {
	switch enc := x.contentEncoding(); strings.ToLower(enc) {
	case "", "identity", "utf-8", "utf8":
		return nil
	default:
		return errs.New(errs.Unsupported, "unsupported_content_encoding",
			"The content encoding %q is not supported. Send the body uncompressed.", clip(enc))
	}
}

const formType = "application/x-www-form-urlencoded"

// contentType returns the lowercase media type and, for a multipart type, the boundary. It ignores the charset: JSON
// has none (RFC 8259), and utf8Text handles forms.
func contentType(s string) (media, boundary string, err error) {
	if s == "" || s == "application/json" || s == formType {
		return s, "", nil
	}
	media, params, err := mime.ParseMediaType(s)
	if err != nil || !strings.Contains(media, "/") {
		return "", "", errs.New(errs.Unsupported, "", "The Content-Type %q is not a valid media type.", clip(s))
	}
	return media, params["boundary"], nil
}

// bareMediaType returns the media type of a Content-Type whose parameters are malformed, or "" if there is no media type.
func bareMediaType(s string) string {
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

// boundaryOf extracts a multipart boundary, such as ----=_Part_1, even if the required quotes are missing.
func boundaryOf(s string) string {
	if m := boundaryParameter.FindStringSubmatch(s); m != nil {
		return m[1]
	}
	return ""
}

// looksLikeJSON reports whether a body that is labeled as a form, or not labeled, may be JSON. For example, curl -d
// '{"a":1}' labels its body as a form. A URL-encoded form never starts with an unescaped brace or bracket.
func looksLikeJSON(body []byte) bool {
	body = bytes.TrimLeft(trimBOM(body), " \t\r\n")
	return len(body) > 0 && (body[0] == '{' || body[0] == '[')
}

// trimBOM removes the byte order mark that .NET and PowerShell write before JSON.
func trimBOM(body []byte) []byte { return bytes.TrimPrefix(body, []byte("\ufeff")) }

// body reads a request body and enforces a minimum transfer rate.
type body struct {
	x     *exchange
	rc    *http.ResponseController
	read  int64         // bytes
	took  time.Duration // time spent waiting for the client; excludes the station's work between reads
	ended bool
	err   error // the error that stopped the body from being read further
}

func (x *exchange) body() *body {
	return &body{x: x, rc: http.NewResponseController(x.w)}
}

// Read implements io.Reader. It returns errs.BodyTimeout or errs.Invalid if the body cannot be read.
func (b *body) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}
	if b.ended {
		return 0, io.EOF // setting a deadline now would affect reads after the body
	}
	began := time.Now()
	wait := min(allowance(b.read)-b.took, maxSilence)
	_ = b.rc.SetReadDeadline(began.Add(wait)) // a test recorder does not support deadlines
	n, err := b.x.r.Body.Read(p)
	b.took += time.Since(began)
	b.read += int64(n)
	b.ended = err == io.EOF
	if err != nil && !b.ended {
		b.err = bodyError(err)
		return n, b.err
	}
	return n, err
}

// allowance returns how long a client may take to send n bytes.
func allowance(n int64) time.Duration {
	// Divide first to avoid overflow: n may be several GiB.
	return bodyGracePeriod + time.Duration(n/minRate)*time.Second + time.Duration(n%minRate)*time.Second/minRate
}

func bodyError(err error) error {
	if errs.Is(err, errs.Unauthorized) || errors.Is(err, errRevoked) { // see revocableBody
		return err
	}
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return errs.New(errs.TooLarge, "", "The request body exceeds the limit of %s.", textutil.Size(large.Limit))
	}
	if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
		return &errs.Error{Kind: errs.BodyTimeout, Op: "api.body", Err: err}
	}
	message := "The request body is incomplete or malformed."
	if errors.Is(err, gzip.ErrHeader) {
		message = "The Content-Encoding is gzip, but the body is not in gzip format."
	}
	return &errs.Error{Kind: errs.Invalid, Code: "bad_body", Op: "api.body", Err: err, Message: message}
}

const smallBody = 64 << 10 // size in bytes up to which a body is received in memory; larger ones are spooled to disk

// readBody reads the whole body. It can fail with errs.TooLarge, errs.BodyTimeout, errs.Busy or errs.Invalid.
func (x *exchange) readBody() ([]byte, error) {
	if x.r.ContentLength > x.maxBody() {
		return nil, x.tooLarge()
	}
	in := io.LimitReader(x.body(), x.maxBody()+1)
	size := int64(smallBody)
	if n := x.r.ContentLength; 0 <= n && n < size {
		size = n + 1 // the extra byte detects the end
	}
	buf := make([]byte, size)
	n, end, err := storage.ReadChunk(in, buf)
	if err != nil {
		return nil, err
	}
	if end {
		return buf[:n], x.reserveMemory(len(buf))
	}
	return x.largeBody(buf, in)
}

// largeBody spools a body to a temporary file and loads the body into memory only when it is complete, so that many
// slow clients cannot exhaust memory. b holds the first bytes, and is reused as the buffer for the rest.
func (x *exchange) largeBody(b []byte, in io.Reader) ([]byte, error) {
	f, err := scratchFile()
	if err != nil {
		return nil, errs.Wrap(errs.Unavailable, "api.largeBody", err, "The station cannot buffer the request body. Try again later.")
	}
	defer f.Close() //nolint:errcheck // the file is discarded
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
		if err := spool(f, b[:n]); err != nil {
			return nil, errs.Wrap(errs.Unavailable, "api.largeBody", err, "The station cannot buffer the request body. Try again later.")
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
		return nil, errs.Wrap(errs.Unavailable, "api.largeBody", err, "The station could not read the buffered request body. Try again.")
	}
	return whole, nil
}

// scratchFile returns an unlinked temporary file, which disappears when it is closed or the process exits.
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

// spoolReserve is the free space in bytes that temporary files leave, because they may share a disk with the data. On a small disk, they
// leave a twentieth.
const spoolReserve = 128 << 20

// spool appends b to a temporary file. It returns syscall.ENOSPC rather than use the last of the disk.
func spool(f *os.File, b []byte) error {
	var disk syscall.Statfs_t
	if err := syscall.Fstatfs(int(f.Fd()), &disk); err != nil {
		return err
	}
	free, total := disk.Bavail*uint64(disk.Bsize), disk.Blocks*uint64(disk.Bsize)
	if total > 0 && free < uint64(len(b))+min(spoolReserve, total/20) {
		return syscall.ENOSPC
	}
	_, err := f.Write(b)
	return err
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
	return errs.New(errs.TooLarge, "", "The request body exceeds the limit of %s%s. Send less data, or have the operator raise max_body.",
		textutil.Size(x.maxBody()), when)
}
