package rpc

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net/http"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// maxHops lets two former homes pass a request on. It ends a loop between stations that disagree on the home.
const maxHops = 3

// procedure is a registered function.
type procedure[D Destination, Q, A any] struct {
	*Endpoint
	path  string
	run   Stream[D, Q, A]
	flush bool // send each result at once; otherwise, a small response needs no connection of its own
}

func register[D Destination, Q, A any](e *Endpoint, path string, flush bool, run Stream[D, Q, A]) Stream[D, Q, A] {
	if e == nil {
		return run
	}
	if e.Has(path) {
		panic("rpc: " + path + " is already registered")
	}
	p := &procedure[D, Q, A]{e, path, run, flush}
	e.handlers[path] = p.serve
	return p.call
}

func (p *procedure[D, Q, A]) call(ctx context.Context, at D, q Q, body io.Reader, emit func(A)) error {
	if object, isObject := any(at).(id.Object); isObject {
		return p.route(ctx, header{Object: object}, q, body, emit)
	}
	if id.Station(at) == p.station {
		return p.run(ctx, at, q, body, emit)
	}
	return p.send(ctx, id.Station(at), header{}, q, body, emit)
}

// route runs a call here if this station is the object's home, and sends it to the home otherwise.
func (p *procedure[D, Q, A]) route(ctx context.Context, h header, q Q, body io.Reader, emit func(A)) error {
	home, done, err := p.Route(ctx, h.Object)
	if err != nil {
		return err
	}
	defer done()
	if home == "" {
		return p.run(ctx, D(h.Object), q, body, emit)
	}
	h.Hops++
	if h.Hops > maxHops {
		return errs.New(errs.Unavailable, "home_unknown",
			"The stations do not yet agree on which of them runs %q. Nothing was changed, so you can try again.", h.Object)
	}
	return p.send(ctx, home, h, q, body, emit)
}

// send runs a call on another station. When it returns, the body is no longer in use.
func (p *procedure[D, Q, A]) send(ctx context.Context, to id.Station, h header, q Q, body io.Reader, emit func(A)) error {
	h.Body = body != nil
	frames := new(bytes.Buffer)
	if err := cmp.Or(writeFrame(frames, headerFrame, h), writeFrame(frames, valueFrame, q)); err != nil {
		return err
	}
	var content io.Reader = frames
	if h.Body {
		content = io.MultiReader(frames, body)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, p.path, content)
	if err != nil {
		return err
	}
	r.ContentLength = cmp.Or(r.ContentLength, -1)
	w := &receiver[A]{header: http.Header{}, emit: emit}
	err = p.deliver(w, r, to)
	switch {
	case w.failure != nil:
		return w.failure
	case w.ended: // even if the connection broke afterward
		return nil
	case err != nil:
		return err
	}
	return Lost(to, w.err)
}

// deliver calls the transport. It returns nil if the response breaks off, which the caller detects by the missing end frame.
func (e *Endpoint) deliver(w http.ResponseWriter, r *http.Request, to id.Station) error {
	defer func() {
		if p := recover(); p != nil && p != http.ErrAbortHandler { //nolint:errorlint // the panic value is never wrapped
			panic(p)
		}
	}()
	return e.transport(w, r, to)
}

// Lost returns the errs.Unknown error for a request whose response did not arrive.
func Lost(station id.Station, cause error) error {
	return errs.Wrap(errs.Unknown, "rpc", cause, "Lost the connection to station %q. The call may or may not have run.", station)
}

// Has reports whether a function is registered under a path.
func (e *Endpoint) Has(path string) bool { return e.handlers[path] != nil }

// Serve runs a call from another station.
func (e *Endpoint) Serve(w http.ResponseWriter, r *http.Request, from id.Station) {
	if !e.Has(r.URL.Path) {
		End(w, errs.New(errs.Unavailable, "unsupported_request",
			"Station %q does not support %s: it runs an older version, or belongs to another cluster generation.", e.station, r.URL.Path))
		return
	}
	e.handlers[r.URL.Path](w, r, from)
}

func (p *procedure[D, Q, A]) serve(w http.ResponseWriter, r *http.Request, from id.Station) {
	var h header
	var q Q
	var body io.Reader
	err := cmp.Or(readFrame(r.Body, &h), readFrame(r.Body, &q))
	if h.Body {
		body = r.Body
	} else if err == nil {
		_, err = io.Copy(io.Discard, r.Body) // the transport interrupts an upload that was not read to its end
	}
	if err != nil {
		End(w, errs.Wrap(errs.Unavailable, "rpc", err,
			"Station %q could not read a request from station %q. Check that all stations run the same version.", p.station, from))
		return
	}
	var unsent error
	emit := func(result A) {
		unsent = cmp.Or(unsent, sendFrame(w, valueFrame, result))
		if p.flush {
			_ = http.NewResponseController(w).Flush() // if this fails, so does End
		}
	}
	if h.Hops > 0 { // the destination is an object, which may have moved on
		err = p.route(r.Context(), h, q, body, emit)
	} else {
		err = p.run(r.Context(), D(from), q, body, emit)
	}
	if err == nil && unsent != nil {
		err = errs.Wrap(errs.Unknown, "rpc", unsent, "Station %q ran the call, but could not send its result.", p.station)
	}
	End(w, err)
}
