package heap

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// SetLimit sets Go's soft memory limit, in bytes, unless GOMEMLIMIT is set. A process should call it only once.
//
// With a fixed limit, the collector would run continuously once the live data no longer fits. SetLimit therefore raises the limit after
// each collection as far as needed to leave room for a quarter of the live heap, and lowers it again when the data is released.
func SetLimit(bytes int64) {
	if os.Getenv("GOMEMLIMIT") == "" {
		adjustLimit(bytes + minGrowth) // Go counts the ballast, which uses no physical memory
	}
}

func adjustLimit(lowest int64) {
	s := [...]metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(s[:])
	live := s[0].Value.Uint64()
	overhead := s[1].Value.Uint64() - s[2].Value.Uint64() - s[3].Value.Uint64() - s[4].Value.Uint64() // stacks, fragmentation, metadata
	debug.SetMemoryLimit(max(lowest, int64(overhead+live+live/4)))
	runtime.AddCleanup(new(*byte), adjustLimit, lowest) // runs after the next collection
}
