package luahost

import (
	"syscall"
	"testing"
)

// benchmarkBody benchmarks a script's GET handler without step or time limits.
func benchmarkBody(b *testing.B, source string) {
	l := DefaultLimits()
	l.Steps, l.Time = 1<<60, 1<<60
	vm := loadWith(b, source, l)
	began := cpuTime(b)
	for b.Loop() {
		if _, err := vm.Call(b.Context(), &stubObject{}, request("GET")); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(cpuTime(b)-began)/float64(b.N), "cpu-ns/op")
}

// cpuTime returns the process's CPU time in nanoseconds, including garbage collection. Wall time is unreliable on a
// shared machine.
func cpuTime(b *testing.B) int64 {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return u.Utime.Nano() + u.Stime.Nano()
}

// BenchmarkLoop and the next four benchmarks each run one instruction 100,000 times.
func BenchmarkLoop(b *testing.B) {
	benchmarkBody(b, "function GET() local n = 0 for i = 1, 100000 do n = n + i end end")
}

func BenchmarkConcat(b *testing.B) {
	benchmarkBody(b, "function GET() local s for i = 1, 100000 do s = 'a' .. i .. 'b' end end")
}

func BenchmarkSet(b *testing.B) {
	benchmarkBody(b, "function GET() local t = {} for i = 1, 100000 do t[i % 100 + 1] = i end end")
}

func BenchmarkSetKey(b *testing.B) {
	benchmarkBody(b, "function GET() local t = {} for i = 1, 100000 do t.x = i end end")
}

func BenchmarkNewTable(b *testing.B) {
	benchmarkBody(b, "function GET() for i = 1, 100000 do local t = {} t.x = i end end")
}

// BenchmarkFull runs a computation that creates garbage while live values fill three quarters of the memory limit. This is the
// worst case for memory walks.
func BenchmarkFull(b *testing.B) {
	benchmarkBody(b, `local kept = {} for i = 1, 24000 do kept[i] = { name = "n" .. i, at = i + 0.5 } end function HEAD() return kept end
		function GET() local n = 0 for i = 1, 1000000 do n = n + i end end`)
}
func BenchmarkFullWithout(b *testing.B) {
	benchmarkBody(b, `function GET() local n = 0 for i = 1, 1000000 do n = n + i end end`)
}
