// Package perclient keeps a value, such as a rate limiter, for each of a bounded number of clients.
package perclient

import lru "github.com/hashicorp/golang-lru/v2"

// Table forgets the least recently seen client when it is full. It is safe for concurrent use.
type Table[K comparable, V any] struct {
	*lru.Cache[K, V]
	create func() V
}

// New returns a Table for up to size clients, which calls create for each new one.
func New[K comparable, V any](size int, create func() V) Table[K, V] {
	cache, _ := lru.New[K, V](size) // fails only if the size is not positive
	return Table[K, V]{cache, create}
}

// Of returns a client's value.
func (t Table[K, V]) Of(client K) V {
	value, known := t.Get(client)
	if !known {
		value = t.create()
		if first, found, _ := t.PeekOrAdd(client, value); found { // a concurrent call has added the client
			return first
		}
	}
	return value
}
