package plugintest

import (
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/plugin"
)

// checkMetrics checks a plugin's metrics before and after calling work.
func checkMetrics(ctx context.Context, v Reporter, p plugin.Plugin, work func()) {
	v.Helper()
	before := metrics(ctx, v, p)
	work()
	after := metrics(ctx, v, p)
	for _, f := range before {
		i := slices.IndexFunc(after, func(g plugin.Metric) bool { return g.Name == f.Name })
		if i < 0 || after[i].Type != f.Type || after[i].Help != f.Help ||
			after[i].Label != f.Label || !slices.Equal(after[i].Bounds, f.Bounds) {
			v.Errorf("metric %q disappeared, or changed its type, help, label or bounds", f.Name)
			continue
		}
		for _, s := range f.Samples {
			if f.Type != plugin.Gauge && decreased(s, after[i].Samples) {
				v.Errorf("metric %q: sample %q decreased or disappeared: was %v, now %v", f.Name, s.Label, f.Samples, after[i].Samples)
			}
		}
	}
}

func metrics(ctx context.Context, v Reporter, p plugin.Plugin) []plugin.Metric {
	v.Helper()
	began := time.Now()
	list := p.Metrics(ctx)
	if took := time.Since(began); took > 20*time.Second { // 1,000 times the expected duration, to allow for busy machines
		v.Errorf("Metrics() took %v, want it to return within milliseconds", took)
	}
	if err := plugin.CheckMetrics(list); err != nil {
		v.Errorf("Metrics() returned invalid metrics: %v", err)
	}
	return list
}

// decreased reports whether a monotonic sample has decreased or disappeared.
func decreased(was plugin.Sample, now []plugin.Sample) bool {
	for _, s := range now {
		if s.Label != was.Label {
			continue
		}
		for i := range was.Counts {
			if s.Counts[i] < was.Counts[i] {
				return true
			}
		}
		return len(was.Counts) == 0 && s.Value < was.Value
	}
	return true
}
