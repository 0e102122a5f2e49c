package api

import (
	"cmp"
	"context"
	"time"

	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/id"
)

// figuresPage is how many objects are listed, unless a client asks for another number.
const figuresPage = 100

// figures serves GET /api/stats.
func (x *exchange) figures(ctx context.Context, _ id.Object, p args) (fields, error) {
	q := stats.Query{Sort: cmp.Or(stats.Order(p["sort"]), stats.ByErrors)}
	var err error
	if q.Limit, err = limit(p, figuresPage); err != nil {
		return nil, err
	}
	if q.Since, err = moment(p, "since"); err != nil {
		return nil, err
	}
	if object, ok := p["object"]; ok {
		if q.Object, err = id.ParseObject(object); err != nil {
			return nil, err
		}
	}
	sizes, err := wants(p, "sizes")
	if err != nil {
		return nil, err
	}
	f, err := x.Views.Stats(ctx, q)
	if err != nil {
		return nil, err
	}
	var ids []id.Object
	list := rows(f.Objects, func(o *stats.ObjectStats) fields {
		ids = append(ids, o.Object)
		return append(fields{"object_id", o.Object, "home", some(o.Home), "queued", o.Queued}, figureRow(&o.CallStats)...)
	})
	p95 := make([]float64, len(f.P95))
	for i, d := range f.P95 {
		p95[i] = milliseconds(d, estimated)
	}
	answer := fields{
		"since", f.Since, "total", append(figureRow(&f.Total), "p95_ms_by_minute", p95), "objects", list, "others", fields{"calls", f.Others.Calls, "errors", f.Others.Errors},
		"objects_since", some(f.ObjectsSince), "silent", append([]id.Station{}, f.Unreachable...),
	}
	if !sizes {
		return answer, nil
	}
	disk, err := x.addSizes(ctx, ids, list)
	return append(answer, "disk", disk), err
}

// estimated is how exact the estimates of durations are shown.
const estimated = 10 * time.Microsecond

func figureRow(f *stats.CallStats) fields {
	calls, errors := make([]uint64, len(f.Minutes)), make([]uint64, len(f.Minutes))
	for i, m := range f.Minutes {
		calls[i], errors[i] = m.Calls, m.Errors
	}
	return fields{
		"calls", f.Calls, "errors", f.Errors, "median_ms", milliseconds(f.Median, estimated), "p95_ms", milliseconds(f.P95, estimated), "last_error", some(f.LastError),
		"calls_by_minute", calls, "errors_by_minute", errors,
	}
}

// milliseconds gives a duration, rounded to a multiple of another one.
func milliseconds(d, to time.Duration) float64 {
	return float64(d.Round(to)) / float64(time.Millisecond)
}
