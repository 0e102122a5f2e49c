package testenv

import "runtime"

// LiveHeap returns the size of the process's live heap in bytes, without the contents of any sync.Pool. It includes the memory of tests
// that run in parallel with the caller.
func LiveHeap() int {
	runtime.GC()
	runtime.GC() // the contents of a pool survive one collection
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}
