package testenv_test

import (
	"runtime"
	"sync"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestLiveHeapIgnoresPools checks that earlier work, such as matching a long -run pattern, cannot distort a measurement.
func TestLiveHeapIgnoresPools(t *testing.T) {
	const size = 1 << 20
	var pool sync.Pool
	runtime.GC() // so that the next allocation does not start a collection
	pool.Put(new([size]byte))
	before := testenv.LiveHeap()
	kept := make([]byte, size)
	grown := testenv.LiveHeap() - before
	runtime.KeepAlive(kept)
	if grown < size/2 || grown > size*3/2 {
		t.Errorf("the heap grew by %d bytes, want about %d", grown, size)
	}
}
