// Package fanout provides generic helpers for requests between stations.
package fanout

import (
	"context"
	"encoding/json"
	"sync"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Handler serves a request from a peer. Its response is encoded as JSON unless it is a []byte.
type Handler = func(ctx context.Context, from id.Station, request []byte) (response any, err error)

// Typed returns a Handler whose request and response are encoded as JSON.
func Typed[Q, A any](do func(context.Context, id.Station, Q) (A, error)) Handler {
	return func(ctx context.Context, from id.Station, request []byte) (any, error) {
		var q Q
		if err := json.Unmarshal(request, &q); err != nil {
			return nil, errs.Wrap(errs.Invalid, "fanout", err,
				"The station does not understand what %q asks; do they run the same version?", from)
		}
		return do(ctx, from, q)
	}
}

// Gather calls ask for all stations concurrently, and returns the responses for which it reported true.
func Gather[Answer any](stations []id.Station, ask func(id.Station) (Answer, bool)) map[id.Station]Answer {
	var mu sync.Mutex
	var asked sync.WaitGroup
	all := map[id.Station]Answer{}
	for _, station := range stations {
		asked.Go(func() {
			if response, has := ask(station); has {
				mu.Lock()
				defer mu.Unlock()
				all[station] = response
			}
		})
	}
	asked.Wait()
	return all
}
