package plugin

import (
	"math"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestCheckMetrics(t *testing.T) {
	good := func() []Metric {
		return []Metric{
			{
				Name: "requests_total", Help: "Requests.", Type: Counter, Label: "status",
				Samples: []Sample{{Label: "2xx", Value: 1}, {Label: "5xx"}},
			},
			{
				Name: "wait_seconds", Help: "Waits.", Type: Histogram, Bounds: []float64{0.1, 1},
				Samples: []Sample{{Value: 0.5, Counts: []uint64{1, 2, 0}}},
			},
			{Name: "open", Help: "Open.", Type: Gauge},
		}
	}
	if err := CheckMetrics(good()); err != nil {
		t.Fatal(err)
	}
	for name, mutate := range map[string]func(f []Metric){
		"uppercase name":         func(f []Metric) { f[0].Name = "Requests_total" },
		"leading underscore":     func(f []Metric) { f[2].Name = "_open" },
		"long name":              func(f []Metric) { f[2].Name = strings.Repeat("a", 65) },
		"duplicate name":         func(f []Metric) { f[2].Name = "wait_seconds" },
		"histogram suffix":       func(f []Metric) { f[2].Name = "wait_seconds_sum" },
		"no help":                func(f []Metric) { f[2].Help = "" },
		"multiline help":         func(f []Metric) { f[2].Help = "a\nb" },
		"invalid UTF-8 in help":  func(f []Metric) { f[2].Help = "\xff" },
		"unknown type":           func(f []Metric) { f[2].Type = "summary" },
		"counter without _total": func(f []Metric) { f[2].Type = Counter },
		"gauge with _total":      func(f []Metric) { f[0].Type = Gauge },
		"reserved label":         func(f []Metric) { f[0].Label = "plugin" },
		"invalid label name":     func(f []Metric) { f[0].Label = "a b" },
		"duplicate samples":      func(f []Metric) { f[0].Samples[1].Label = "2xx" },
		"sample without a label": func(f []Metric) { f[0].Samples[1].Label = "" },
		"undeclared label":       func(f []Metric) { f[1].Samples[0].Label = "x" },
		"too many samples":       func(f []Metric) { f[2].Samples = make([]Sample, 2) },
		"negative counter":       func(f []Metric) { f[0].Samples[0].Value = -1 },
		"NaN value":              func(f []Metric) { f[0].Samples[0].Value = math.NaN() },
		"descending bounds":      func(f []Metric) { f[1].Bounds = []float64{1, 0.1} },
		"infinite bound":         func(f []Metric) { f[1].Bounds = []float64{1, math.Inf(1)} },
		"gauge with bounds":      func(f []Metric) { f[2].Bounds = []float64{1} },
		"missing bucket":         func(f []Metric) { f[1].Samples[0].Counts = []uint64{1, 2} },
		"counter with buckets":   func(f []Metric) { f[0].Samples[0].Counts = []uint64{1} },
	} {
		f := good()
		mutate(f)
		if CheckMetrics(f) == nil {
			t.Errorf("%s: got no error", name)
		}
	}
	if CheckMetrics(make([]Metric, MaxMetrics+1)) == nil {
		t.Error("too many metrics: got no error")
	}
}

func TestBuckets(t *testing.T) {
	b := NewBuckets(1, 2)
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 1000 {
				for _, v := range []float64{0.5, 1, 1.5, 2.5} {
					b.Observe(v)
				}
			}
		})
	}
	all.Wait()
	want := Metric{
		Name: "a_seconds", Help: "A.", Type: Histogram, Bounds: []float64{1, 2},
		Samples: []Sample{{Value: 22000, Counts: []uint64{8000, 4000, 4000}}},
	}
	if d := cmp.Diff(want, b.Metric("a_seconds", "A.")); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

func TestReadRuntime(t *testing.T) {
	r := ReadRuntime()
	if r.Goroutines == 0 || r.Heap == 0 || r.Memory <= r.Heap/2 || r.Memory > 1<<40 {
		t.Errorf("ReadRuntime() = %+v, want plausible values", r)
	}
}
