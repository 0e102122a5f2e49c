// Package athome runs operations at an object's home. Only that station may change the object, or is sure to have its current data.
package athome

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/dbbasic/station/framework/internal/fanout"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Homes connects the stations of a cluster.
type Homes interface {
	// Route returns an object's home, or "" if that is this station. On shared storage, the object then stays here until done is called.
	Route(ctx context.Context, object id.Object) (elsewhere id.Station, done func(), err error)
	// Handle sets the handler for a path. It must not be called once the station serves its peers.
	Handle(path string, h http.Handler)
	// Post sends a request to another station's handler. The caller must close the response.
	Post(ctx context.Context, to id.Station, path string, body io.Reader) (io.ReadCloser, error)
}

// Operation works on an object, and passes its results to emit. Q and A are encoded as JSON. The body is streamed, and may be nil.
type Operation[Q, A any] func(ctx context.Context, object id.Object, q Q, body io.Reader, emit func(A)) error

// request is the start of a request. The operation's body follows.
type request[Q any] struct {
	Object id.Object
	Query  Q
	Hops   int // how often the request has been sent
}

// maxHops lets two former homes pass a request on. It ends a loop between stations that disagree on the home.
const maxHops = 3

// router runs a request here, or passes it on.
type router[Q, A any] func(ctx context.Context, q request[Q], body io.Reader, emit func(A)) error

// reply is one JSON value in a response. Only the last one can have an error.
type reply[A any] struct {
	Result A `json:",omitzero"`
	Last   bool
	Err    *errs.Error
}

// Register returns an Operation that calls run at the object's home, and keeps the object from moving meanwhile. Besides the errors of run,
// it returns errs.Unavailable if run was not called, and errs.Unknown if the outcome is unknown. If homes is nil, Register returns run.
func Register[Q, A any](homes Homes, path string, run Operation[Q, A]) Operation[Q, A] {
	if homes == nil {
		return run
	}
	route := func(ctx context.Context, q request[Q], body io.Reader, emit func(A)) error {
		home, done, err := homes.Route(ctx, q.Object)
		if err != nil {
			return err
		}
		defer done()
		if home == "" {
			return run(ctx, q.Object, q.Query, body, emit)
		}
		q.Hops++
		if q.Hops > maxHops {
			return errs.New(errs.Unavailable, "home_unknown",
				"The stations do not yet agree on which of them runs %q. Nothing was changed, so you can try again.", q.Object)
		}
		head, err := json.Marshal(q)
		if err != nil {
			return err
		}
		var content io.Reader = bytes.NewReader(head)
		if body != nil {
			content = io.MultiReader(content, body)
		}
		response, err := homes.Post(ctx, home, path, content)
		if err != nil {
			return err
		}
		defer response.Close() //nolint:errcheck // read-only
		return receive(response, home, emit)
	}
	homes.Handle(path, router[Q, A](route)) // the object may have moved on
	return func(ctx context.Context, object id.Object, q Q, body io.Reader, emit func(A)) error {
		return route(ctx, request[Q]{Object: object, Query: q}, body, emit)
	}
}

// Func is an Operation that has no body and one result.
type Func[Q, A any] func(ctx context.Context, object id.Object, q Q) (A, error)

// RegisterFunc is Register for a Func.
func RegisterFunc[Q, A any](homes Homes, path string, run Func[Q, A]) Func[Q, A] {
	op := Register(homes, path, func(ctx context.Context, object id.Object, q Q, _ io.Reader, emit func(A)) error {
		result, err := run(ctx, object, q)
		emit(result)
		return err
	})
	return func(ctx context.Context, object id.Object, q Q) (result A, err error) {
		err = op(ctx, object, q, nil, func(a A) { result = a })
		return result, err
	}
}

// Action is an Operation that has no body and no result.
type Action[Q any] func(ctx context.Context, object id.Object, q Q) error

// RegisterAction is Register for an Action.
func RegisterAction[Q any](homes Homes, path string, run Action[Q]) Action[Q] {
	op := Register(homes, path, func(ctx context.Context, object id.Object, q Q, _ io.Reader, _ func(struct{})) error {
		return run(ctx, object, q)
	})
	return func(ctx context.Context, object id.Object, q Q) error { return op(ctx, object, q, nil, nil) }
}

// receive reads a response to its end, after which the request's body is no longer in use.
func receive[A any](response io.Reader, home id.Station, emit func(A)) error {
	for in := json.NewDecoder(response); ; {
		var r reply[A]
		if err := in.Decode(&r); err != nil {
			return errs.Wrap(errs.Unknown, "athome", err,
				"Lost the connection to station %q. The change may or may not have been made.", home)
		}
		if !r.Last {
			emit(r.Result)
			continue
		}
		_, _ = io.Copy(io.Discard, response) // the outcome is already known
		if r.Err != nil {
			return r.Err
		}
		return nil
	}
}

// ServeHTTP runs the operation for another station.
func (route router[Q, A]) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	send := func(r reply[A]) { // if this fails, the other station reports an unknown outcome
		_ = json.NewEncoder(w).Encode(r)
		_ = http.NewResponseController(w).Flush()
	}
	var q request[Q]
	in := json.NewDecoder(r.Body)
	err := in.Decode(&q)
	if err == nil {
		err = route(r.Context(), q, io.MultiReader(in.Buffered(), r.Body), func(a A) { send(reply[A]{Result: a}) })
	}
	last := reply[A]{Last: true}
	if err != nil {
		last.Err = fanout.WireError(err)
	}
	send(last)
}
