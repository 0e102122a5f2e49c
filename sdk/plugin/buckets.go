package plugin

import (
	"math"
	"sync/atomic"
)

// Buckets counts observations for a Histogram metric. It is safe for concurrent use, and an observation takes a few
// nanoseconds.
type Buckets struct {
	bounds []float64
	counts []atomic.Uint64
	sum    atomic.Uint64 // math.Float64bits
}

// NewBuckets returns empty buckets with the given upper bounds, which must be in ascending order.
func NewBuckets(bounds ...float64) *Buckets {
	return &Buckets{bounds: bounds, counts: make([]atomic.Uint64, len(bounds)+1)}
}

// NewDurations returns empty buckets for durations in seconds. The bounds run from 0.1 ms to 2.5 s, which covers normal
// disk operations. Any additional bounds passed as arguments are appended and must be greater than 2.5.
func NewDurations(further ...float64) *Buckets {
	return NewBuckets(append([]float64{
		0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5,
	}, further...)...)
}

// Observe records one value.
func (b *Buckets) Observe(v float64) {
	i := 0
	for i < len(b.bounds) && v > b.bounds[i] {
		i++
	}
	b.counts[i].Add(1)
	for {
		old := b.sum.Load()
		if b.sum.CompareAndSwap(old, math.Float64bits(math.Float64frombits(old)+v)) {
			return
		}
	}
}

// Metric returns the observations as a histogram.
func (b *Buckets) Metric(name, help string) Metric {
	s := Sample{Value: math.Float64frombits(b.sum.Load()), Counts: make([]uint64, len(b.counts))}
	for i := range b.counts {
		s.Counts[i] = b.counts[i].Load()
	}
	return Metric{Name: name, Help: help, Type: Histogram, Bounds: b.bounds, Samples: []Sample{s}}
}
