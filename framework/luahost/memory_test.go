package luahost

import (
	"runtime/metrics"
	"strings"
	"time"
)

// longTimeLimits returns the default limits with a long time limit, so that a slow machine still hits the memory limit first.
func longTimeLimits() Limits {
	l := DefaultLimits()
	l.Time = 5 * time.Minute // the slowest test takes a minute with -race on a busy machine
	return l
}

// big returns about n bytes of JSON that decodes to many small tables.
func big(n int) string { return "[" + strings.Repeat("{},", n/3) + "{}]" }

// resident returns the bytes that the Go runtime has obtained from the operating system and not released.
func resident() int64 {
	s := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	return int64(s[0].Value.Uint64() - s[1].Value.Uint64())
}
