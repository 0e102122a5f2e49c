package api

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// In a cluster each object has one home, the station that runs its calls and has its data. Clients
// may ask any station: it checks who asks and what he may do, and passes the request on as it came.

// forwardingHeader tells the other station what this one has found out. Only the listener for stations
// reads it, so that what a client sends under this name means nothing.
const forwardingHeader = "X-Passed-On"

// forwarded is the value of forwardingHeader, as JSON.
type forwarding struct {
	From    id.Station // that the client asked
	Times   int        // that the request was passed on
	ID      string     // of the request
	Origin  origin
	Serving Serving // of the listener at which the client asked
}

// maxForwards is how often a request is passed on: a station that was the home until a moment ago
// may know the new one.
const maxForwards = 2

// forward has another station answer, until ctx ends.
func (x *exchange) forward(ctx context.Context, to id.Station, object id.Object) error {
	p := forwarding{From: x.station, ID: x.id, Origin: x.origin, Serving: x.Serving}
	if x.forwarded != nil {
		p.From, p.Times = x.forwarded.From, x.forwarded.Times
	}
	if p.Times++; p.Times > maxForwards {
		return errs.New(errs.Unavailable, "home_unknown", "The stations do not agree yet which one runs the object %q; nothing was changed, try again.", object)
	}
	text, err := json.Marshal(p)
	if err != nil {
		return errs.Wrap(errs.Internal, "api.passOn", err, "")
	}
	r := x.r.WithContext(ctx)
	r.Header = maps.Clone(r.Header)
	r.Header[forwardingHeader] = []string{string(text)}
	return x.Cluster.ForwardHTTP(x.w, r, to)
}

// acceptForwarded takes over what another station has found out about a request. One without that is the
// other station's own: it reads a file of this one's copy.
func (x *exchange) acceptForwarded() error {
	x.forwarded = &forwarding{}
	text := x.r.Header.Get(forwardingHeader)
	if text == "" {
		x.id, x.Caller = id.NewRequest(), operator
		return nil
	}
	if err := json.Unmarshal([]byte(text), x.forwarded); err != nil {
		x.id = id.NewRequest()
		return errs.Wrap(errs.Internal, "api.believe", err, "The stations of the cluster do not understand each other; do they run the same version?")
	}
	x.id, x.origin = x.forwarded.ID, x.forwarded.Origin
	x.listener = &listener{shared: x.shared, Serving: x.forwarded.Serving}
	x.w.Header()["X-Routed-From"] = []string{string(x.forwarded.From)}
	return nil
}

// forwardTarget gives the station that must answer an operation; empty where this one does. Who names
// a station looks at its own copy, but a change is made where the object's address without a
// station makes it.
func (x *exchange) forwardTarget(at placement, readOnly bool, object id.Object, station id.Station) id.Station {
	switch {
	case station != "" && readOnly:
		if station != x.station {
			return station
		}
	case at == home || at == syncedHome:
		return x.Cluster.Elsewhere(object)
	}
	return ""
}

// checkStation refuses the address of an object at a station that is not there.
func (x *exchange) checkStation(station id.Station) error {
	if station == "" || station == x.station {
		return nil
	}
	if !slices.ContainsFunc(x.Cluster.Info(x.r.Context()).Members, func(m cluster.Member) bool { return m.Station == station }) {
		return errs.New(errs.NotFound, "no_such_station", "This station knows no station %q.", station)
	}
	return nil
}
