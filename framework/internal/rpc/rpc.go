// Package rpc implements remote procedure calls between stations. A feature registers a function under a path on every station, and gets
// back a function of the same type that runs it at a destination. Requests and results are encoded as JSON, except that a []byte is sent
// as is.
//
// A call is never retried. It returns the registered function's own error, errs.Unavailable if that function definitely did not run, and
// errs.Unknown if it may have run. A station that is not in the cluster is errs.NotFound.
package rpc

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"sync"

	"github.com/dbbasic/station/sdk/id"
)

// Endpoint holds one station's registered functions. Register all of them before the first call of Serve. With a nil Endpoint, there are
// no other stations, so registering a function returns that function.
type Endpoint struct {
	// Route returns an object's home, or "" if that is this station. On shared storage, the object then stays here until done is called.
	// Only calls whose destination is an object need it.
	Route func(ctx context.Context, object id.Object) (elsewhere id.Station, done func(), err error)

	station   id.Station
	transport Transport
	handlers  map[string]func(w http.ResponseWriter, r *http.Request, from id.Station)
}

// Transport passes a request to Serve on another station, and writes the response to w. It returns errs.Unavailable if the request was not
// delivered and errs.Unknown if it may have been. It may panic with http.ErrAbortHandler if the response breaks off.
type Transport func(w http.ResponseWriter, r *http.Request, to id.Station) error

// New returns a station's Endpoint.
func New(station id.Station, transport Transport) *Endpoint {
	return &Endpoint{station: station, transport: transport, handlers: map[string]func(http.ResponseWriter, *http.Request, id.Station){}}
}

// Destination says where a function runs.
//
// For an id.Station, the caller passes the station that must run the function, which may be its own. The function receives the caller's
// station in that argument.
//
// For an id.Object, the function runs at the object's home, and the object does not move meanwhile. Only the home may change an object, or
// is sure to have its current data. The function receives the object.
type Destination interface{ id.Station | id.Object }

// Func is a function with one result.
type Func[D Destination, Q, A any] func(ctx context.Context, at D, q Q) (A, error)

// Register returns a Func that calls run at its destination.
func Register[D Destination, Q, A any](e *Endpoint, path string, run Func[D, Q, A]) Func[D, Q, A] {
	call := register(e, path, false, func(ctx context.Context, at D, q Q, _ io.Reader, emit func(A)) error {
		result, err := run(ctx, at, q)
		emit(result)
		return err
	})
	return func(ctx context.Context, at D, q Q) (result A, err error) {
		err = call(ctx, at, q, nil, func(a A) { result = a })
		return result, err
	}
}

// Action is a function without a result.
type Action[D Destination, Q any] func(ctx context.Context, at D, q Q) error

// RegisterAction is Register for an Action.
func RegisterAction[D Destination, Q any](e *Endpoint, path string, run Action[D, Q]) Action[D, Q] {
	call := register(e, path, false, func(ctx context.Context, at D, q Q, _ io.Reader, _ func(struct{})) error { return run(ctx, at, q) })
	return func(ctx context.Context, at D, q Q) error { return call(ctx, at, q, nil, nil) }
}

// Stream is a function that reads a body, which may be nil, and passes any number of results to emit. It must have finished reading before
// it emits a result.
type Stream[D Destination, Q, A any] func(ctx context.Context, at D, q Q, body io.Reader, emit func(A)) error

// RegisterStream is Register for a Stream. The caller receives each result at once, which costs a connection per call.
func RegisterStream[D Destination, Q, A any](e *Endpoint, path string, run Stream[D, Q, A]) Stream[D, Q, A] {
	return register(e, path, true, run)
}

// Download is a function that opens content on a station. The caller must close the content. A read error means that it is incomplete.
type Download[Q any] = Func[id.Station, Q, io.ReadCloser]

// RegisterDownload is Register for a Download.
func RegisterDownload[Q any](e *Endpoint, path string, open Download[Q]) Download[Q] {
	call := register(e, path, false, func(ctx context.Context, from id.Station, q Q, _ io.Reader, emit func([]byte)) error {
		content, err := open(ctx, from, q)
		if err != nil {
			return err
		}
		defer content.Close() //nolint:errcheck // read-only
		return emitAll(ctx, content, emit)
	})
	return func(ctx context.Context, to id.Station, q Q) (io.ReadCloser, error) {
		if e == nil || to == e.station {
			return open(ctx, to, q)
		}
		ctx, cancel := context.WithCancel(ctx)
		r, w := io.Pipe()
		go func() {
			err := call(ctx, to, q, nil, func(piece []byte) { _, _ = w.Write(piece) }) // a write fails only after Close
			_ = w.CloseWithError(err)                                                  // never fails
		}()
		content := download{bufio.NewReader(r), r, cancel}
		if _, err := content.Peek(1); err != nil && err != io.EOF { //nolint:errorlint // a wrapped io.EOF is a broken connection
			cancel()
			return nil, err
		}
		return content, nil
	}
}

// emitAll emits content in pieces, until it ends or the caller has canceled the call.
func emitAll(ctx context.Context, content io.Reader, emit func([]byte)) error {
	for piece := make([]byte, 32<<10); ctx.Err() == nil; {
		n, err := content.Read(piece)
		if n > 0 {
			emit(piece[:n])
		}
		if err == io.EOF { // a wrapped io.EOF is not a clean end
			return nil
		} else if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// download is content from another station. Closing it cancels the call.
type download struct {
	*bufio.Reader
	pipe   io.Closer
	cancel context.CancelFunc
}

func (d download) Close() error {
	d.cancel()
	return d.pipe.Close()
}

// Gather calls request for all stations concurrently, and returns the responses for which request returned true.
func Gather[Response any](stations []id.Station, request func(id.Station) (Response, bool)) map[id.Station]Response {
	var mu sync.Mutex
	var wg sync.WaitGroup
	all := map[id.Station]Response{}
	for _, station := range stations {
		wg.Go(func() {
			if response, ok := request(station); ok {
				mu.Lock()
				defer mu.Unlock()
				all[station] = response
			}
		})
	}
	wg.Wait()
	return all
}
