package plugin

import (
	"math"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/dbbasic/station/sdk/errs"
)

// Limits on a plugin's metrics. They keep a plugin from flooding the monitoring system.
const (
	MaxMetrics = 64  // metrics per plugin
	MaxSamples = 32  // samples per metric
	MaxBounds  = 32  // bucket bounds per histogram
	MaxHelp    = 200 // length of Metric.Help in bytes
)

// Metric is a quantity that a plugin counts or measures. The station exports the metric as station_KIND_NAME, with the plugin's
// name as a label.
type Metric struct {
	Name    string // a-z, 0-9 and _, including the unit, as in journal_bytes; ends in _total if and only if Type is Counter
	Help    string // one-line description
	Type    MetricType
	Label   string    // name of the label that distinguishes the samples, such as "status"; empty for a single sample
	Bounds  []float64 // Histogram only: upper bucket bounds in ascending order; an overflow bucket follows the last bound
	Samples []Sample  // empty if the metric has no value yet
}

// Sample is one value of a Metric.
type Sample struct {
	Label  string   // value of the metric's label; must come from a small fixed set, never from external input
	Value  float64  // for a Histogram, the sum of all observations
	Counts []uint64 // Histogram only: observations per bucket, with one more element than Metric.Bounds
}

// MetricType determines how the values of a metric are interpreted.
type MetricType string

// Metric types.
const (
	Counter   MetricType = "counter"   // never decreases during the life of the process
	Gauge     MetricType = "gauge"     // can go up and down
	Histogram MetricType = "histogram" // distribution of observed values
)

var metricName = regexp.MustCompile(`^[a-z][a-z0-9]*(_[a-z0-9]+)*$`)

// CheckMetrics validates a plugin's metrics. Errors: errs.Invalid.
func CheckMetrics(list []Metric) error {
	if len(list) > MaxMetrics {
		return errs.New(errs.Invalid, "", "The plugin reports %d metrics, but the limit is %d.", len(list), MaxMetrics)
	}
	seen := map[string]bool{}
	for i := range list {
		f := &list[i]
		if !validName(f.Name) {
			return errs.New(errs.Invalid, "",
				"%.80q is not a valid metric name. Use up to 64 lowercase letters and digits, with _ between words.", f.Name)
		}
		if seen[f.Name] {
			return errs.New(errs.Invalid, "", "The metric %q is reported twice.", f.Name)
		}
		seen[f.Name] = true
		if problem := f.problem(); problem != "" {
			return errs.New(errs.Invalid, "", "The metric %q %s.", f.Name, problem)
		}
	}
	return nil
}

func validName(s string) bool { return len(s) <= 64 && metricName.MatchString(s) }

// problem describes what is wrong with a metric, apart from its name. It returns "" for a valid metric.
func (f *Metric) problem() string {
	switch {
	case f.Help == "" || len(f.Help) > MaxHelp || !utf8.ValidString(f.Help) || strings.ContainsAny(f.Help, "\r\n"):
		return "must have a single-line help string of at most 200 bytes"
	case f.Type != Counter && f.Type != Gauge && f.Type != Histogram:
		return "has an unknown type"
	case (f.Type == Counter) != strings.HasSuffix(f.Name, "_total"):
		return "must end in _total if and only if it is a counter"
	case strings.HasSuffix(f.Name, "_bucket") || strings.HasSuffix(f.Name, "_sum") || strings.HasSuffix(f.Name, "_count"):
		return "must not end in _bucket, _sum or _count, which are reserved for histograms"
	case f.Label != "" && (!validName(f.Label) || f.Label == "plugin" || f.Label == "le"):
		return "has an invalid or reserved label name"
	case len(f.Samples) > MaxSamples || f.Label == "" && len(f.Samples) > 1:
		return "has too many samples"
	case f.Type != Histogram && len(f.Bounds) > 0 || len(f.Bounds) > MaxBounds || !ascending(f.Bounds):
		return "has invalid bounds: only a histogram can have bounds (at most 32, in ascending order)"
	}
	seen := map[string]bool{}
	for i := range f.Samples {
		s := &f.Samples[i]
		if seen[s.Label] || len(s.Label) > 64 || !utf8.ValidString(s.Label) || (s.Label == "") != (f.Label == "") {
			return "has a sample with a missing, duplicate or invalid label"
		}
		seen[s.Label] = true
		counts := 0
		if f.Type == Histogram {
			counts = len(f.Bounds) + 1
		}
		if len(s.Counts) != counts || math.IsNaN(s.Value) || math.IsInf(s.Value, 0) || f.Type == Counter && s.Value < 0 {
			return "has a sample whose value or bucket counts are invalid for its type"
		}
	}
	return ""
}

func ascending(bounds []float64) bool {
	for i, b := range bounds {
		if math.IsNaN(b) || math.IsInf(b, 0) || i > 0 && b <= bounds[i-1] {
			return false
		}
	}
	return true
}

// One returns the single sample of a metric that has no label.
func One(value float64) []Sample { return []Sample{{Value: value}} }

// Total returns the number of observations in a Histogram sample.
func (s *Sample) Total() uint64 {
	n := uint64(0)
	for _, c := range s.Counts {
		n += c
	}
	return n
}
