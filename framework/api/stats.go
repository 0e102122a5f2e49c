package api

import (
	"cmp"
	"context"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/id"
)

// statsPage is the default number of objects in /api/stats.
const statsPage = 100

// stats serves GET /api/stats.
func (x monitorHandler) stats(ctx context.Context, _ id.Object, p args) (*apitypes.StatsResponse, error) {
	q := stats.Query{Sort: cmp.Or(stats.Order(p["sort"]), stats.ByErrors), Only: x.req.scope()}
	q.Limit, q.Since = p.number("limit", statsPage), parseTime(p["since"])
	if object, ok := p["object"]; ok {
		var err error
		q.Object, err = id.ParseObject(object)
		if err == nil {
			err = x.req.allow(read, q.Object)
		}
		if err != nil {
			return nil, err
		}
	}
	f, err := x.Views.Stats(ctx, q)
	if err != nil {
		return nil, err
	}
	response := &apitypes.StatsResponse{Stats: toStats(&f)}
	if !p.is("sizes") {
		return response, nil
	}
	names := convertAll(f.Objects, func(o *stats.ObjectStats) id.Object { return o.Object })
	usage, disk, err := x.req.diskUsage(ctx, x.Store, x.Views, names)
	for i := range usage {
		response.Objects[i].Size = &usage[i]
	}
	response.Disk = disk
	return response, err
}

// latencyPrecision is the precision of the estimated latencies in a response.
const latencyPrecision = 10 * time.Microsecond

func toStats(s *stats.Report) apitypes.Stats {
	return apitypes.Stats{
		Since: apitypes.Time(s.Since),
		Total: apitypes.TotalStats{
			CallStats:     toCallStats(&s.Total),
			P95MSByMinute: convertAll(s.P95, func(d *time.Duration) float64 { return milliseconds(*d, latencyPrecision) }),
		},
		Objects: convertAll(s.Objects, func(o *stats.ObjectStats) apitypes.ObjectStats {
			return apitypes.ObjectStats{ObjectID: o.Object, Home: o.Home, Queued: o.Queued, CallStats: toCallStats(&o.CallStats)}
		}),
		Others:       apitypes.CallCount(s.Others),
		ObjectsSince: apitypes.Time(s.ObjectsSince),
		Unreachable:  orEmpty(s.Unreachable),
	}
}

func toCallStats(s *stats.CallStats) apitypes.CallStats {
	return apitypes.CallStats{
		CallCount:      apitypes.CallCount(s.CallCount),
		MedianMS:       milliseconds(s.Median, latencyPrecision),
		P95MS:          milliseconds(s.P95, latencyPrecision),
		LastErrorAt:    apitypes.Time(s.LastError),
		CallsByMinute:  convertAll(s.Minutes, func(m *stats.CallCount) uint64 { return m.Calls }),
		ErrorsByMinute: convertAll(s.Minutes, func(m *stats.CallCount) uint64 { return m.Errors }),
	}
}
