package metrics

import (
	"bytes"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// Page builds a Prometheus metrics page. Its methods take labels as alternating names and values.
type Page struct {
	all   []prometheus.Metric
	shown map[string]*plugin.Metric // the first plugin metric seen with each name
}

// Gauge adds a gauge sample.
func (p *Page) Gauge(name, help string, value float64, labels ...string) {
	p.put(name, help, prometheus.GaugeValue, value, labels)
}

// Counter adds a counter sample.
func (p *Page) Counter(name, help string, value float64, labels ...string) {
	p.put(name, help, prometheus.CounterValue, value, labels)
}

func (p *Page) put(name, help string, t prometheus.ValueType, value float64, labels []string) {
	names, values := split(labels)
	p.all = append(p.all, prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, names, nil), t, value, values...))
}

func split(labels []string) (names, values []string) {
	for i := 0; i < len(labels); i += 2 {
		names, values = append(names, labels[i]), append(values, labels[i+1])
	}
	return names, values
}

// Metric adds a plugin's metric under name. It skips the metric if another plugin has defined that name differently.
func (p *Page) Metric(name string, f *plugin.Metric, labels ...string) {
	if p.shown == nil {
		p.shown = map[string]*plugin.Metric{}
	}
	if p.shown[name] == nil {
		p.shown[name] = f
	}
	if g := p.shown[name]; g.Help != f.Help || g.Type != f.Type || g.Label != f.Label || !slices.Equal(g.Bounds, f.Bounds) {
		return
	}
	for i := range f.Samples {
		s, labels := &f.Samples[i], labels
		if f.Label != "" {
			labels = append(slices.Clone(labels), f.Label, s.Label)
		}
		switch f.Type {
		case plugin.Counter:
			p.Counter(name, f.Help, s.Value, labels...)
		case plugin.Gauge:
			p.Gauge(name, f.Help, s.Value, labels...)
		case plugin.Histogram:
			names, values := split(labels)
			buckets, n := map[float64]uint64{}, uint64(0)
			for i, bound := range f.Bounds {
				n += s.Counts[i]
				buckets[bound] = n
			}
			p.all = append(p.all, prometheus.MustNewConstHistogram(
				prometheus.NewDesc(name, f.Help, names, nil), s.Total(), s.Value, buckets, values...))
		}
	}
}

// Calls adds the call metrics.
func (p *Page) Calls(c *Calls) {
	for _, class := range c.all() {
		for i := range class.by {
			t := class.by[i].Load()
			if t == nil {
				continue
			}
			by := map[string]uint64{} // unknown error kinds are reported under another kind's name
			for o := range t.outcomes {
				if n := t.outcomes[o].Load(); n > 0 {
					by[outcomeName(o)] += n
				}
			}
			for outcome, n := range by {
				p.Counter("station_calls_total",
					"Total number of object calls, including nested calls, by outcome (ok or the error kind).",
					float64(n), "class", class.name, "method", methods[i], "outcome", outcome)
			}
			took := t.seconds.Metric("", "Call duration in seconds, including time spent waiting.")
			p.Metric("station_call_duration_seconds", &took, "class", class.name, "method", methods[i])
		}
	}
}

// Commits adds the commit metrics.
func (p *Page) Commits(c *Commits) {
	const help = "Total number of commits that storage has processed, by outcome."
	p.Counter("station_commits_total", help, float64(c.durable.Load()), "outcome", "durable")
	p.Counter("station_commits_total", help, float64(c.failed.Load()), "outcome", "failed")
	size := c.size.Metric("", "Number of commits in each batch sent to storage.")
	p.Metric("station_commit_batch_size", &size)
	took := c.seconds.Metric("", "Time in seconds for storage to process a commit batch, including the wait for earlier batches.")
	p.Metric("station_commit_duration_seconds", &took)
}

// Text renders the page in the Prometheus text format (version 0.0.4).
func (p *Page) Text() ([]byte, error) {
	registry := prometheus.NewPedanticRegistry()
	err := registry.Register(p)
	if err != nil {
		return nil, errs.Wrap(errs.Internal, "metrics.Page", err, "")
	}
	families, err := registry.Gather()
	var b bytes.Buffer
	for _, f := range families {
		if err == nil {
			_, err = expfmt.MetricFamilyToText(&b, f)
		}
	}
	if err != nil {
		return nil, errs.Wrap(errs.Internal, "metrics.Page", err, "")
	}
	return b.Bytes(), nil
}

// Describe implements prometheus.Collector. It sends no descriptors, because the set of metrics depends on the plugins.
func (*Page) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (p *Page) Collect(ch chan<- prometheus.Metric) {
	for _, m := range p.all {
		ch <- m
	}
}
