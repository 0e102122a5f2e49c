package model

import (
	"slices"
	"time"

	"github.com/dbbasic/station/framework/outgoing"
)

// Memo holds the expensive results that a call has obtained, such as HTTP responses, password hashes and images. A retry
// or a replay of the call receives the same results in the same order. The zero value is empty.
type Memo struct {
	results map[string][]any
	used    map[string]int // number of results that the current run has received

	// FetchTime is the total time spent waiting for HTTP responses, across all runs of the call.
	FetchTime time.Duration

	// QueueWait is the total time spent waiting in the queues for images and password hashes, across all runs of the call.
	QueueWait time.Duration
}

// Memoize returns the next result that an earlier run stored under key. If there is none, it calls compute and stores
// the result. A nil Memo stores nothing.
func Memoize[T any](m *Memo, key string, compute func() T) T {
	if m == nil {
		return compute()
	}
	if m.used == nil {
		m.used = map[string]int{}
	}
	n := m.used[key]
	m.used[key]++
	if known := m.results[key]; n < len(known) {
		return known[n].(T)
	}
	result := compute()
	if m.results == nil {
		m.results = map[string][]any{}
	}
	m.results[key] = append(m.results[key], result)
	return result
}

// Rewind prepares the memo for another run of the call.
func (m *Memo) Rewind() { m.used = nil }

// Clone returns a rewound copy to which another call can add its own results.
func (m *Memo) Clone() Memo {
	results := make(map[string][]any, len(m.results))
	for key, list := range m.results {
		results[key] = slices.Clip(list)
	}
	return Memo{results: results}
}

// Size returns the approximate memory use in bytes.
func (m *Memo) Size() int {
	const overhead = 64 // per string
	n := 0
	for _, list := range m.results {
		for _, result := range list {
			n += 4 * overhead
			switch r := result.(type) {
			case string:
				n += len(r)
			case outgoing.Response:
				n += r.Body.Size() + len(r.URL) + len(r.Error)
				for name, value := range r.Header {
					n += overhead + len(name) + len(value)
				}
			}
		}
	}
	return n
}
