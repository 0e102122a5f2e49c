package transportrpc

import (
	"net/http"

	"github.com/dbbasic/station/sdk/internal/pluginrpc"
)

// request is the wire form of an HTTP request.
type request struct {
	method string
	target string // as sent by the client: a path and query, or an absolute URL
	host   string
	remote string // the client's address
	old    bool   // HTTP/1.0
	secure bool   // the client used TLS
	header http.Header
	body   []byte
	broken uint64 // how the body ended: whole, tooSlow or cutOff
	length int64  // the body length, or -1 if unknown
	stream uint64 // the ID of the stream for the request or response body, if one is needed
	upload bool   // the body is sent over the stream
	files  bool   // the sender can read a response body from a local file
}

// Values of request.broken.
const (
	whole = iota
	tooSlow
	cutOff
)

// response is the wire form of an HTTP response.
type response struct {
	status int // 0 if the response was aborted
	header http.Header
	body   []byte
	file   fileRange
	more   bool   // the body is sent over the stream instead of in this message
	unread bool   // the handler did not read the request body to the end
	path   string // the request path in a form that is safe to log; see transport.Transport
}

// exchange is the link method for HTTP requests.
var exchange = pluginrpc.Method[request, response]{
	Name:   "http",
	Req:    pluginrpc.Format[request]{Size: sizeOfRequest, Append: appendRequest, Parse: parseRequest},
	Result: pluginrpc.Format[response]{Size: sizeOfResponse, Append: appendResponse, Parse: parseResponse},
}

// perField is the maximum encoding overhead of a field, in bytes.
const perField = 12

// Field numbers shared by requests and responses.
const (
	fieldBody  = 1
	fieldName  = 2 // a header name, followed by its values
	fieldValue = 3
)

func sizeOfHeader(h http.Header) int {
	n := 0
	for name, values := range h {
		n += len(name) + perField
		for _, v := range values {
			n += len(v) + perField
		}
	}
	return n
}

func appendHeader(b []byte, h http.Header) []byte {
	for name, values := range h {
		if name == "" || len(values) == 0 { // AppendText omits an empty name, so its values would join the preceding header
			continue
		}
		b = pluginrpc.AppendText(b, fieldName, name)
		b = pluginrpc.AppendTexts(b, fieldValue, values)
	}
	return b
}

// reader reads the fields of a message. All string fields that follow the body share one allocation.
type reader struct {
	pluginrpc.Reader
	text string // a copy of the message from the first string to the end
}

// String reads a string field.
func (r *reader) String() string {
	if r.text == "" {
		r.text = string(r.B)
	}
	n := len(r.Bytes())
	end := len(r.text) - len(r.B)
	return r.text[end-n : end]
}

// headerReader builds an http.Header. Most headers have a single value, and those values share a backing array.
type headerReader struct {
	header http.Header
	name   string
	space  []string
}

func (r *headerReader) add(value string) {
	if old := r.header[r.name]; old != nil {
		r.header[r.name] = append(old, value)
		return
	}
	if len(r.space) == cap(r.space) {
		r.space = make([]string, 0, 12)
	}
	r.space = append(r.space, value)
	n := len(r.space)
	r.header[r.name] = r.space[n-1 : n : n]
}

func sizeOfRequest(q *request) int {
	return 12*perField + len(q.method) + len(q.target) + len(q.host) + len(q.remote) + len(q.body) + sizeOfHeader(q.header)
}

func appendRequest(b []byte, q *request) ([]byte, error) {
	b = pluginrpc.AppendText(b, fieldBody, q.body)
	b = pluginrpc.AppendText(b, 4, q.method)
	b = pluginrpc.AppendText(b, 5, q.target)
	b = pluginrpc.AppendText(b, 6, q.host)
	b = pluginrpc.AppendText(b, 7, q.remote)
	b = pluginrpc.AppendNumber(b, 8, bit(q.old))
	b = pluginrpc.AppendNumber(b, 9, q.broken)
	b = pluginrpc.AppendNumber(b, 10, uint64(q.length))
	b = pluginrpc.AppendNumber(b, 11, q.stream)
	b = pluginrpc.AppendNumber(b, 12, bit(q.upload))
	b = pluginrpc.AppendNumber(b, 13, bit(q.secure))
	b = pluginrpc.AppendNumber(b, 14, bit(q.files))
	return appendHeader(b, q.header), nil
}

func parseRequest(b []byte) (q request, err error) {
	r, h := reader{Reader: pluginrpc.Reader{B: b}}, headerReader{header: make(http.Header, 8)}
	for field := r.Next(); field != 0; field = r.Next() {
		switch field {
		case fieldBody:
			q.body = r.Copy()
		case fieldName:
			h.name = r.String()
		case fieldValue:
			h.add(r.String())
		case 4:
			q.method = r.String()
		case 5:
			q.target = r.String()
		case 6:
			q.host = r.String()
		case 7:
			q.remote = r.String()
		case 8:
			q.old = r.Number() != 0
		case 9:
			q.broken = r.Number()
		case 10:
			q.length = int64(r.Number())
		case 11:
			q.stream = r.Number()
		case 12:
			q.upload = r.Number() != 0
		case 13:
			q.secure = r.Number() != 0
		case 14:
			q.files = r.Number() != 0
		default:
			r.Skip()
		}
	}
	q.header = h.header
	return q, r.Err()
}

func sizeOfResponse(a *response) int {
	return 10*perField + len(a.body) + len(a.file.path) + len(a.path) + sizeOfHeader(a.header)
}

func appendResponse(b []byte, a *response) ([]byte, error) {
	b = pluginrpc.AppendText(b, fieldBody, a.body)
	b = pluginrpc.AppendNumber(b, 4, uint64(a.status))
	b = pluginrpc.AppendNumber(b, 5, bit(a.more))
	b = pluginrpc.AppendNumber(b, 6, bit(a.unread))
	b = pluginrpc.AppendText(b, 7, a.path)
	b = pluginrpc.AppendText(b, 8, a.file.path)
	b = pluginrpc.AppendNumber(b, 9, uint64(a.file.from))
	b = pluginrpc.AppendNumber(b, 10, uint64(a.file.size))
	b = pluginrpc.AppendNumber(b, 11, a.file.call)
	return appendHeader(b, a.header), nil
}

func parseResponse(b []byte) (a response, err error) {
	r, h := reader{Reader: pluginrpc.Reader{B: b}}, headerReader{header: make(http.Header, 8)}
	for field := r.Next(); field != 0; field = r.Next() {
		switch field {
		case fieldBody:
			a.body = r.Copy()
		case fieldName:
			h.name = r.String()
		case fieldValue:
			h.add(r.String())
		case 4:
			a.status = int(r.Number())
		case 5:
			a.more = r.Number() != 0
		case 6:
			a.unread = r.Number() != 0
		case 7:
			a.path = r.String()
		case 8:
			a.file.path = r.String()
		case 9:
			a.file.from = int64(r.Number())
		case 10:
			a.file.size = int64(r.Number())
		case 11:
			a.file.call = r.Number()
		default:
			r.Skip()
		}
	}
	a.header = h.header
	return a, r.Err()
}

func bit(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}
