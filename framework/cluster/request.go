package cluster

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"hash"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Request calls one of a peer's Service.Handlers, without retries. The request and the response are encoded as JSON, except that a
// []byte is sent as is and received into a *[]byte. Errors: those of the Handler; errs.NotFound if the station is not in the
// cluster; errs.Unavailable if the station is starting or definitely did not receive the request; errs.Unknown if the station may
// have received it.
func (n *Node) Request(ctx context.Context, to id.Station, path string, request, response any) error {
	o, err := n.find(to)
	if err != nil {
		return err
	}
	return o.request(ctx, path, request, response)
}

// encode encodes a request or a response.
func encode(v any) ([]byte, error) {
	if b, as := v.([]byte); as {
		return b, nil
	}
	return json.Marshal(v)
}

func decode(b []byte, v any) error {
	if to, as := v.(*[]byte); as {
		*to = b
		return nil
	}
	return json.Unmarshal(b, v)
}

// Active returns the peers that currently respond, sorted by ID.
func (n *Node) Active() []id.Station {
	others := *n.peers.Load()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(others)), func(name id.Station) bool { return !others[name].state().active() })
}

// Fetch reads a file from a peer's replica of an object. Reading ends with an error instead of io.EOF if the content does not match
// the hash. Errors: errs.NotFound if the peer has no such file; any error that ForwardHTTP can return.
func (n *Node) Fetch(ctx context.Context, to id.Station, object id.Object, file, hash string) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(ctx)
	at := "/api/objects/" + string(object) + "@" + string(to) + "/files/" + url.PathEscape(file)
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
	if err != nil {
		cancel()
		return nil, err
	}
	from, into := io.Pipe()
	w := &download{header: http.Header{}, into: into, status: make(chan int, 1)}
	go func() { // cannot leak: the goroutine exits once the connection is closed
		defer cancel()
		err := recoverAbort(to, func() error { return n.ForwardHTTP(w, r, to) })
		_ = into.CloseWithError(err) // never fails
		close(w.status)
	}()
	f := &verifiedBody{from: from, cancel: cancel, hash: sha256.New(), want: hash}
	switch status := <-w.status; status {
	case http.StatusOK:
		return f, nil
	case http.StatusNotFound:
		err = errs.New(errs.NotFound, "", "Station %q does not have the file %q in the object %q.", to, file, object)
	case 0: // no response
		_, err = from.Read(nil)
	default:
		err = errs.New(errs.Unavailable, "",
			"Station %q responded with status %d for the file %q in the object %q.", to, status, file, object)
	}
	_ = f.Close()
	return nil, err
}

// recoverAbort calls do and converts the panic that an aborted response raises into an error.
func recoverAbort(station id.Station, do func() error) (err error) {
	defer func() {
		if broken := recover(); broken != nil {
			if broken != http.ErrAbortHandler { //nolint:errorlint // the panic value is never wrapped
				panic(broken)
			}
			err = unknown(station, nil)
		}
	}()
	return do()
}

// download is an http.ResponseWriter that streams the body into a pipe.
type download struct {
	header  http.Header
	into    *io.PipeWriter
	status  chan int // receives at most one value
	started bool
}

func (d *download) Header() http.Header { return d.header }
func (d *download) Flush()              {}

func (d *download) WriteHeader(status int) {
	if !d.started {
		d.started = true
		d.status <- status
	}
}

func (d *download) Write(b []byte) (int, error) {
	d.WriteHeader(http.StatusOK)
	return d.into.Write(b)
}

// verifiedBody reads a file and checks its hash at the end.
type verifiedBody struct {
	from   *io.PipeReader
	cancel context.CancelFunc
	hash   hash.Hash
	want   string
}

func (f *verifiedBody) Read(b []byte) (int, error) {
	n, err := f.from.Read(b)
	_, _ = f.hash.Write(b[:n]) // never fails
	if errors.Is(err, io.EOF) && hex.EncodeToString(f.hash.Sum(nil)) != f.want {
		err = errs.New(errs.Unavailable, "hash_mismatch", "The file has changed on the other station.")
	}
	return n, err
}

func (f *verifiedBody) Close() error {
	f.cancel()
	return f.from.Close()
}

// responseBuffer is an http.ResponseWriter that buffers the response.
type responseBuffer struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (a *responseBuffer) Header() http.Header         { return a.header }
func (a *responseBuffer) WriteHeader(status int)      { a.status = status }
func (a *responseBuffer) Write(b []byte) (int, error) { return a.body.Write(b) }
func (a *responseBuffer) Flush()                      {} // kernelside.Peer aborts a response that it cannot flush
