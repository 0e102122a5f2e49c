// Package fanout provides generic helpers for requests between stations.
package fanout

import (
	"context"
	"encoding/json"
	"sync"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Handler serves a request from a peer. A []byte response is sent as is; any other response is encoded as JSON.
type Handler = func(ctx context.Context, from id.Station, request []byte) (response any, err error)

// Typed returns a Handler whose request and response are encoded as JSON.
func Typed[Q, A any](do func(context.Context, id.Station, Q) (A, error)) Handler {
	return func(ctx context.Context, from id.Station, request []byte) (any, error) {
		var q Q
		if err := json.Unmarshal(request, &q); err != nil {
			return nil, errs.Wrap(errs.Invalid, "fanout", err,
				"A request from the station %q could not be decoded. Check that all stations run the same version.", from)
		}
		return do(ctx, from, q)
	}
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

// WireError prepares an error for JSON encoding by flattening its cause into text.
func WireError(err error) *errs.Error {
	e := *errs.From(err)
	if e.Err != nil {
		e.Op, e.Err = e.Error(), nil
	}
	return &e
}
