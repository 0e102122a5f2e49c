package api

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// In a cluster each object has one home, the station that runs its calls and owns its data. A client can send a request
// to any station. That station identifies the caller, checks the caller's access rights and forwards the request unchanged.

// forwardingHeader tells the target station who the caller is and how the request arrived. Only the station-to-station listener
// reads this header, so clients cannot forge it.
const forwardingHeader = "X-Station-Forwarded"

// forwarding is the JSON value of forwardingHeader.
type forwarding struct {
	From    id.Station // the station that the client contacted
	Times   int        // how many times the request has been forwarded
	ID      string     // the request ID
	Origin  origin
	Serving Serving // configuration of the listener that the client contacted
}

// maxForwards limits how many times a request is forwarded. The second hop lets a former home forward to the new home.
const maxForwards = 2

// forward proxies the request to another station until ctx is canceled.
func (x *exchange) forward(ctx context.Context, via membership.Cluster, to id.Station, object id.Object) error {
	p := forwarding{From: x.station, ID: x.id, Origin: x.origin, Serving: x.Serving}
	if x.forwarded != nil {
		p.From, p.Times = x.forwarded.From, x.forwarded.Times
	}
	p.Times++
	if p.Times > maxForwards {
		return errs.New(errs.Unavailable, "home_unknown",
			"The stations do not yet agree on which of them runs %q. Nothing was changed, so you can try again.", object)
	}
	text, err := json.Marshal(p)
	if err != nil {
		return errs.Wrap(errs.Internal, "api.forward", err, "")
	}
	r := x.r.WithContext(ctx)
	r.Header = maps.Clone(r.Header)
	r.Header[forwardingHeader] = []string{string(text)}
	x.relayed = true // also if ForwardHTTP panics to abort a partial response
	err = via.ForwardHTTP(x.w, r, to)
	x.relayed = err == nil
	return err
}

// acceptForwarded restores the request's ID and origin from forwardingHeader. A request without this header was not forwarded:
// the peer sent it to read a file from this station's replica.
func (x dispatcher) acceptForwarded() error {
	x.forwarded = &forwarding{}
	text := x.r.Header.Get(forwardingHeader)
	if text == "" {
		x.id, x.Caller = id.NewRequest(), operator
		return nil
	}
	if err := json.Unmarshal([]byte(text), x.forwarded); err != nil {
		x.id = id.NewRequest()
		return errs.Wrap(errs.Internal, "api.acceptForwarded", err,
			"A request forwarded by another station could not be decoded. Check that all stations run the same version.")
	}
	x.id, x.origin = x.forwarded.ID, x.forwarded.Origin
	x.listener = &listener{shared: x.shared, Serving: x.forwarded.Serving}
	x.w.Header()["X-Routed-From"] = []string{string(x.forwarded.From)}
	return nil
}

// forwardTarget returns the station that must serve an operation other than an object's home, or "". A read of "id@station"
// uses the named station's replica, but a write ignores the station in the address.
func (x dispatcher) forwardTarget(at placement, readOnly bool, station id.Station) id.Station {
	switch {
	case station != "" && readOnly:
		if station != x.station {
			return station
		}
	case at == backupStation && x.forwarded == nil:
		if to := x.BackupSchedule.Status(x.r.Context()).Station; to != x.station {
			return to
		}
	}
	return ""
}

// checkStation returns errs.NotFound if an address names an unknown station.
func (x dispatcher) checkStation(station id.Station) error {
	if station == "" || station == x.station {
		return nil
	}
	if !slices.ContainsFunc(x.Cluster.Info(x.r.Context()).Members, func(m cluster.Member) bool { return m.Station == station }) {
		return errs.New(errs.NotFound, "no_such_station", "The station %q is not a member of this cluster.", station)
	}
	return nil
}
