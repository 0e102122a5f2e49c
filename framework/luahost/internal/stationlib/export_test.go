package stationlib

import (
	"testing"

	"github.com/dbbasic/station/framework/internal/fairqueue"
)

// SetHashing replaces the queue for password hashes until the test ends.
func SetHashing(t *testing.T, q *fairqueue.Queue) {
	original := hashing
	hashing = q
	t.Cleanup(func() { hashing = original })
}
