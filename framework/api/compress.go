package api

import (
	"bytes"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// This file decides which responses are compressed with gzip. Event streams, exports and ranges never reach these rules.

const (
	// minCompressed is the size in bytes up to which a body is sent unchanged, because it fits in one packet anyway.
	minCompressed = 1 << 10
	// gzipSuffix is added inside the quotes of a compressed response's ETag. Scripts never see it; see trimGzipTags.
	gzipSuffix = "-gzipped"
)

// negotiate reports whether a body of the given size may be compressed, judging by the response headers and Accept-Encoding. It sets Vary
// if the result depends on the request.
func (x *exchange) negotiate(size int64) bool {
	header := x.w.Header()
	if x.NoCompression || size <= minCompressed || !isText(header.Get("Content-Type")) {
		return false
	}
	if header["Content-Encoding"] != nil || header["Content-Range"] != nil || listed(header["Cache-Control"], "no-transform") {
		return false
	}
	for _, digest := range [...]string{"Content-Digest", "Repr-Digest", "Digest", "Content-Md5"} { // these describe the encoded bytes
		if header[digest] != nil {
			return false
		}
	}
	varyByEncoding(header)
	return !x.simulated && accepts(x.r.Header["Accept-Encoding"], "gzip")
}

// compress returns the body to send for a generated response, and updates the headers if it compresses the body.
func (x *exchange) compress(status int, body []byte) []byte {
	header := x.w.Header()
	switch {
	case status == http.StatusNotModified:
		x.describeUnmodified()
		return body
	case status == http.StatusPartialContent:
		return body
	case header["Etag"] != nil && !x.invoked: // clients of the API compare this ETag with the hash of the content
		return body
	case !x.negotiate(int64(len(body))) || x.mayLeakByLength():
		return body
	}
	packed := gzipBytes(body)
	if len(packed) >= len(body) {
		return body
	}
	markGzipped(header)
	return packed
}

// mayLeakByLength reports whether another site could have sent the request with the user's credentials. That site could then guess a secret
// in the response from its compressed length (BREACH: Gluck, Harris and Prado, 2013).
func (x *exchange) mayLeakByLength() bool {
	if isFromOwnPage(x.r) { // "none" is not enough, because another site can redirect a request that the user started
		return false
	}
	return x.Token != nil || x.r.Header["Cookie"] != nil || x.r.Header["Authorization"] != nil
}

// markGzipped changes the headers of a response to describe its compressed form.
func markGzipped(header http.Header) {
	header["Content-Encoding"] = []string{"gzip"}
	delete(header, "Accept-Ranges") // a range refers to the uncompressed bytes
	addGzipSuffix(header)
}

func addGzipSuffix(header http.Header) {
	if header["Etag"] == nil {
		return
	}
	tag, quoted := strings.CutSuffix(header["Etag"][0], `"`)
	tag += gzipSuffix
	if quoted {
		tag += `"`
	}
	header["Etag"] = []string{tag}
}

// trimGzipTags removes gzipSuffix from the request's conditions, so that they can be compared with the ETag that the script set. The
// conditions of a range keep the suffix and therefore fail, because a compressed body cannot be continued with uncompressed bytes.
func (x *exchange) trimGzipTags() {
	trim := func(name string) (found bool) {
		for i, tags := range x.r.Header[name] {
			x.r.Header[name][i] = strings.TrimSuffix(strings.ReplaceAll(tags, gzipSuffix+`"`, `"`), gzipSuffix)
			found = found || len(x.r.Header[name][i]) < len(tags)
		}
		return found
	}
	if x.r.Header["Range"] == nil {
		trim("If-Match")
	}
	if x.r.Header["If-None-Match"] != nil && accepts(x.r.Header["Accept-Encoding"], "gzip") {
		x.hasGzipped = trim("If-None-Match")
	}
}

// describeUnmodified sets the ETag and Vary of a 304 response to those of the response that the client has stored.
func (x *exchange) describeUnmodified() {
	header := x.w.Header()
	if x.hasGzipped {
		addGzipSuffix(header)
	}
	if x.hasGzipped || !x.NoCompression && header["Vary"] != nil { // the client replaces its stored Vary
		varyByEncoding(header)
	}
}

func varyByEncoding(header http.Header) {
	if !listed(header["Vary"], "Accept-Encoding") {
		header["Vary"] = append(slices.Clip(header["Vary"]), "Accept-Encoding")
	}
}

// listed reports whether a comma-separated header contains a token.
func listed(values []string, token string) bool {
	for _, value := range values {
		for item := range strings.SplitSeq(value, ",") {
			if strings.EqualFold(strings.TrimSpace(item), token) {
				return true
			}
		}
	}
	return false
}

// isText reports whether content of this type is worth compressing.
func isText(contentType string) bool {
	media, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	switch media = strings.TrimSpace(media); media {
	case "text/event-stream":
		return false
	case "application/json", "application/javascript", "application/x-javascript", "application/xml", "application/x-ndjson",
		"application/wasm":
		return true
	}
	return strings.HasPrefix(media, "text/") || strings.HasSuffix(media, "+json") || strings.HasSuffix(media, "+xml")
}

var (
	// compressing limits the number of gzip writers in use, each of which takes about 1 MiB.
	compressing = make(chan struct{}, 2*runtime.NumCPU())
	gzipWriters = sync.Pool{New: func() any {
		w, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // fails only for an invalid level
		return w
	}}
)

// gzipBytes compresses body at the fastest level.
func gzipBytes(body []byte) []byte {
	compressing <- struct{}{}
	defer func() { <-compressing }()
	w := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(w)
	packed := bytes.NewBuffer(make([]byte, 0, len(body)/3))
	w.Reset(packed)
	_, _ = w.Write(body) // a bytes.Buffer cannot fail
	_ = w.Close()
	w.Reset(nil) // the pool must not retain the buffer
	return packed.Bytes()
}
