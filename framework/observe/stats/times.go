package stats

import (
	"math/bits"
	"time"
)

// Times is a latency histogram. Its buckets start at about 0, 0.5, 0.75, 1, 1.5, 2, 3, 4, 6, 8, 12 ms and so on.
type Times [buckets]uint64

const (
	buckets = 34
	unit    = 256 * time.Microsecond // half the width of the first bucket
)

// bucketOf returns the bucket for a duration. The bucket is determined by the two most significant bits of took/unit.
func bucketOf(took time.Duration) int {
	units := uint64(max(took, 0) / unit)
	if units < 2 {
		return 0
	}
	n := bits.Len64(units)
	return min(2*n-3+int(units>>(n-2)&1), buckets-1)
}

// bound returns the lower bound of a bucket.
func bound(bucket int) time.Duration {
	if bucket == 0 {
		return 0
	}
	return unit * time.Duration((2+(bucket-1)%2)<<((bucket-1)/2))
}

func (t *Times) add(r *row) {
	for i, n := range r.times {
		t[i] += uint64(n)
	}
}

func (t *Times) merge(other *Times) {
	for i, n := range other {
		t[i] += n
	}
}

// Quantile estimates a latency quantile, such as 0.95. It returns 0 if there were no calls. The estimate falls into the
// same bucket as the true value, so the error is less than 50% or 0.5 ms, whichever is greater. Durations above 34 s
// count as 34 s.
func (t *Times) Quantile(part float64) time.Duration {
	all := uint64(0)
	for _, n := range t {
		all += n
	}
	if all == 0 {
		return 0
	}
	i, rank := 0, part*float64(all)
	for ; i < buckets-1 && rank > float64(t[i]); i++ {
		rank -= float64(t[i])
	}
	if i == buckets-1 {
		return bound(i)
	}
	return bound(i) + time.Duration(rank/float64(t[i])*float64(bound(i+1)-bound(i)))
}
