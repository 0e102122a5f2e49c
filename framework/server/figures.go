package server

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// figuresTime is how long a station may take to tell its figures.
const figuresTime = time.Second

// figuresQuestion asks a station for the ids of the objects that come first there, or for the figures of some objects.
type figuresQuestion struct {
	Window  stats.Window `json:"window"`
	Sort    stats.Order  `json:"sort"`
	Limit   int          `json:"limit"`
	Objects []id.Object  `json:"objects"`
}

const (
	firstPath = "/figures/first"
	sumsPath  = "/figures/sums"
)

// Figures says how the calls of the last hour went, on all stations that answer. First it learns which objects each station
// lists, and then it gets the figures of all these from everyone, as an object may have moved. If it has moved, and is first
// nowhere, it may be missing in the list.
func (h *Host) Figures(ctx context.Context, q stats.Query) (stats.Report, error) {
	if !slices.Contains([]stats.Order{stats.ByErrors, stats.BySlow, stats.ByBusy}, q.Sort) {
		return stats.Report{}, errs.New(errs.Invalid, "bad_parameter", "Stats can be sorted by errors, slow or busy, not by %q.", q.Sort)
	}
	ask := figuresQuestion{Window: stats.NewWindow(q.Since, time.Now()), Sort: q.Sort, Limit: q.Limit}
	stations := h.Cluster.Stations()
	answering := stations
	if q.Object != "" {
		if _, err := h.Sources.Find(q.Object); err != nil {
			return stats.Report{}, err
		}
		ask.Objects = []id.Object{q.Object}
	} else {
		first := askAll(ctx, h, stations, firstPath, ask, h.firstObjects)
		answering = slices.Collect(maps.Keys(first))
		ask.Objects = slices.Compact(slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(first))...))))
	}
	all := stats.NewSums(ask.Window)
	told := askAll(ctx, h, answering, sumsPath, ask, h.sumFigures)
	for _, sums := range told {
		all.Merge(sums)
	}
	f := h.told(&ask, all)
	f.Silent = slices.DeleteFunc(stations, func(s id.Station) bool { return told[s] != nil })
	return f, nil
}

// askAll asks stations the same, this one among them, and leaves out those that do not answer in time.
func askAll[Question, Answer any](ctx context.Context, h *Host, stations []id.Station, path string, q Question, own func(Question) Answer) map[id.Station]Answer {
	ctx, cancel := context.WithTimeout(ctx, figuresTime)
	defer cancel()
	return cluster.Gather(stations, func(station id.Station) (answer Answer, has bool) {
		if station == h.station {
			return own(q), true
		}
		err := h.Cluster.Request(ctx, station, path, q, &answer)
		return answer, err == nil
	})
}

// questions are all that other stations ask this one.
func (h *Host) questions() map[string]cluster.Handler {
	all := h.copies.Handlers()
	all[firstPath] = cluster.Typed(func(_ context.Context, _ id.Station, q figuresQuestion) ([]id.Object, error) {
		return h.firstObjects(q), nil
	})
	all[sumsPath] = cluster.Typed(func(_ context.Context, _ id.Station, q figuresQuestion) (*stats.Sums, error) {
		return h.sumFigures(q), nil
	})
	all[queuesPath] = cluster.Typed(func(_ context.Context, _ id.Station, objects []id.Object) (map[id.Object]int, error) {
		return h.queues(objects), nil
	})
	all[reasonsPath] = cluster.Typed(func(ctx context.Context, _ id.Station, _ struct{}) (told, error) {
		return h.tell(ctx), nil
	})
	return all
}

func (h *Host) firstObjects(q figuresQuestion) []id.Object {
	return h.monitor.Stats.First(q.Window, q.Sort, q.Limit)
}

func (h *Host) sumFigures(q figuresQuestion) *stats.Sums {
	sums := h.monitor.Stats.Sums(q.Window, q.Objects)
	for object, s := range sums.Objects {
		if status, err := h.Kernel.Status(object); err == nil { // else it is deleted, and nobody waits
			s.Queued = status.Queued
		}
	}
	return sums
}

// told gives the figures of all stations as people see them.
func (h *Host) told(q *figuresQuestion, all *stats.Sums) stats.Report {
	f := stats.Report{Since: time.Unix(60*q.Window.First, 0), Total: figureOf(&all.Total), Others: all.Total.CallCount}
	if all.Full > q.Window.First {
		f.ObjectsSince = time.Unix(60*all.Full, 0)
	}
	for i := range all.Times {
		f.P95 = append(f.P95, all.Times[i].Quantile(0.95))
	}
	objects := all.Sorted(q.Sort)
	for _, object := range objects[:min(len(objects), q.Limit)] {
		s := all.Objects[object]
		o := stats.ObjectStats{Object: object, CallStats: figureOf(s), Home: h.Cluster.Home(object), Queued: s.Queued}
		f.Objects = append(f.Objects, o)
		f.Others.Calls -= s.Calls
		f.Others.Errors -= s.Errors
	}
	return f
}

func figureOf(s *stats.Sum) stats.CallStats {
	f := stats.CallStats{CallCount: s.CallCount, Median: s.Times.Quantile(0.5), P95: s.Times.Quantile(0.95), Minutes: s.Minutes}
	if s.LastError > 0 {
		f.LastError = time.Unix(s.LastError, 0)
	}
	return f
}

const queuesPath = "/queues"

// Queues says how many calls wait for each of some objects, whichever stations run them. What is not in service, or runs on a
// station that does not answer, is left out.
func (h *Host) Queues(ctx context.Context, objects []id.Object) map[id.Object]int {
	all := map[id.Object]int{}
	for _, queues := range askAll(ctx, h, h.Cluster.Stations(), queuesPath, objects, h.queues) {
		maps.Copy(all, queues)
	}
	return all
}

// queues does so for those that this station runs.
func (h *Host) queues(objects []id.Object) map[id.Object]int {
	own := map[id.Object]int{}
	for _, object := range objects {
		if s, err := h.Kernel.Status(object); err == nil && h.Cluster.Elsewhere(object) == "" {
			own[object] = s.Queued
		}
	}
	return own
}
