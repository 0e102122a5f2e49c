package observe

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// statsRequest asks a station for its top objects, or for the sums of the given objects.
type statsRequest struct {
	Window  stats.Window `json:"window"`
	Sort    stats.Order  `json:"sort"`
	Limit   int          `json:"limit"`
	Objects []id.Object  `json:"objects"`
	Only    token.Scope  `json:"only,omitzero"`
}

// Stats returns call statistics for the last hour from all stations that respond. It first collects each station's top objects.
// It then requests the sums for all those objects from every station, because an object may have moved. An object that moved and
// is not among any station's top objects might be missing.
func (v *Views) Stats(ctx context.Context, q stats.Query) (stats.Report, error) {
	if !slices.Contains([]stats.Order{stats.ByErrors, stats.BySlow, stats.ByBusy}, q.Sort) {
		return stats.Report{}, errs.New(errs.Invalid, "bad_parameter", `Cannot sort stats by %q. Use "errors", "slow" or "busy".`, q.Sort)
	}
	request := statsRequest{Window: stats.NewWindow(q.Since, time.Now()), Sort: q.Sort, Limit: q.Limit, Only: q.Only}
	stations := v.Cluster.Stations()
	responding := stations
	if q.Object != "" {
		if err := v.Sources.CheckInService(q.Object); err != nil {
			return stats.Report{}, err
		}
		request.Objects = []id.Object{q.Object}
	} else {
		first := v.gatherTopObjects(ctx, stations, request)
		responding = slices.Collect(maps.Keys(first))
		request.Objects = slices.Compact(slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(first))...))))
	}
	all := stats.NewSums(request.Window)
	responses := v.gatherSums(ctx, responding, request)
	for _, sums := range responses {
		all.Merge(sums)
	}
	f := v.newReport(&request, all)
	f.Unreachable = slices.DeleteFunc(stations, func(s id.Station) bool { return responses[s] != nil })
	return f, nil
}

func (v *Views) localTopObjects(_ context.Context, q statsRequest) []id.Object {
	return v.Monitor.Stats.Within(q.Only).First(q.Window, q.Sort, q.Limit)
}

func (v *Views) localSums(_ context.Context, q statsRequest) *stats.Sums {
	sums := v.Monitor.Stats.Within(q.Only).Sums(q.Window, q.Objects)
	for object, s := range sums.Objects {
		if status, err := v.Kernel.Status(object); err == nil { // a deleted object has no queue
			s.Queued = status.Queued
		}
	}
	return sums
}

// newReport builds a report from the merged sums of all stations.
func (v *Views) newReport(q *statsRequest, all *stats.Sums) stats.Report {
	f := stats.Report{Since: time.Unix(60*q.Window.First, 0), Total: callStats(&all.Total), Others: all.Total.CallCount}
	if all.Full > q.Window.First {
		f.ObjectsSince = time.Unix(60*all.Full, 0)
	}
	for i := range all.Times {
		f.P95 = append(f.P95, all.Times[i].Quantile(0.95))
	}
	objects := all.Sorted(q.Sort)
	for _, object := range objects[:min(len(objects), q.Limit)] {
		s := all.Objects[object]
		o := stats.ObjectStats{Object: object, CallStats: callStats(s), Home: v.Cluster.Home(object), Queued: s.Queued}
		f.Objects = append(f.Objects, o)
		f.Others.Calls -= s.Calls
		f.Others.Errors -= s.Errors
	}
	return f
}

func callStats(s *stats.Sum) stats.CallStats {
	f := stats.CallStats{CallCount: s.CallCount, Median: s.Times.Quantile(0.5), P95: s.Times.Quantile(0.95), Minutes: s.Minutes}
	if s.LastError > 0 {
		f.LastError = time.Unix(s.LastError, 0)
	}
	return f
}

// Queues returns the number of waiting calls for each object, on any station. It omits objects that are not in service or whose
// home does not respond.
func (v *Views) Queues(ctx context.Context, objects []id.Object) map[id.Object]int {
	all := map[id.Object]int{}
	for _, queues := range v.gatherQueues(ctx, v.Cluster.Stations(), objects) {
		maps.Copy(all, queues)
	}
	return all
}

// localQueues is like Queues, but only for the objects that run here.
func (v *Views) localQueues(_ context.Context, objects []id.Object) map[id.Object]int {
	own := map[id.Object]int{}
	for _, object := range objects {
		if s, err := v.Kernel.Status(object); err == nil && v.Cluster.Elsewhere(object) == "" {
			own[object] = s.Queued
		}
	}
	return own
}
