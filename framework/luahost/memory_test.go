package luahost

import (
	"runtime"
	"runtime/metrics"
	"strings"
	"time"
)

// inUse gives the bytes of everything alive in this process.
func inUse() int64 {
	runtime.GC() // what a sync.Pool keeps is let go by the first, and freed by the second
	runtime.GC()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return int64(s.HeapAlloc)
}

// spacious are the default limits but for the time, so that a slow machine
// meets the limit of the memory and not that of the clock.
func spacious() Limits {
	l := DefaultLimits()
	l.Time = 5 * time.Minute // with the race detector, beside other packages, the slowest takes a minute
	return l
}

// big is a JSON text of about n bytes that becomes many small tables.
func big(n int) string { return "[" + strings.Repeat("{},", n/3) + "{}]" }

// resident gives what the Go runtime has of the system, and has not given back.
func resident() int64 {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	return int64(s[0].Value.Uint64() - s[1].Value.Uint64())
}
