package plugin

import "runtime/metrics"

// Runtime holds Go runtime statistics. sdk.Serve reports them to the kernel, so plugin authors do not have to.
type Runtime struct {
	Goroutines  uint64
	Heap        uint64 // bytes in heap objects, including garbage that has not been collected yet
	Memory      uint64 // bytes obtained from the operating system and not yet released
	Collections uint64 // completed garbage collection cycles
}

// ReadRuntime returns the statistics of the current process. It takes a few microseconds.
func ReadRuntime() Runtime {
	samples := []metrics.Sample{
		{Name: "/sched/goroutines:goroutines"}, {Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}, {Name: "/gc/cycles/total:gc-cycles"},
	}
	metrics.Read(samples)
	n := func(i int) uint64 { return samples[i].Value.Uint64() }
	return Runtime{Goroutines: n(0), Heap: n(1), Memory: n(2) - n(3), Collections: n(4)}
}
