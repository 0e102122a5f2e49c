package server

import (
	"context"
	"os"
	"runtime"
	"syscall"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
)

// tick is the interval between two samples of the process's CPU usage.
const tick = 200 * time.Millisecond

// procTuner halves GOMAXPROCS while the load is low enough, which reduces the CPU time of short calls by 20%.
type procTuner struct {
	long chan struct{} // signals a long-running script; buffered, with capacity 1
}

// newProcTuner returns a procTuner, which has no effect until Run is called.
func newProcTuner() *procTuner { return &procTuner{long: make(chan struct{}, 1)} }

// Needed restores the full GOMAXPROCS. It is called repeatedly while a script runs for a long time or computes a hash.
// The Go runtime polls the network on idle CPUs, so a spare CPU must be available while the script occupies another.
func (p *procTuner) Needed() {
	timeutil.Wake(p.long)
}

// Run adjusts GOMAXPROCS until ctx is canceled. It returns at once if the GOMAXPROCS environment variable is set or
// there is only one CPU.
func (p *procTuner) Run(ctx context.Context) {
	if _, set := os.LookupEnv("GOMAXPROCS"); set || runtime.GOMAXPROCS(0) < 2 {
		return
	}
	defer runtime.SetDefaultGOMAXPROCS()
	all, half, long := runtime.GOMAXPROCS(0), false, true
	ticks := time.NewTicker(tick)
	defer ticks.Stop()
	for before := time.Duration(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-p.long:
			long = true
		case <-ticks.C:
			now := cpuTime()
			long, before = now-before > time.Duration(all/2)*tick*3/4, now
		}
		if half == !long {
			continue
		}
		half = !long
		if half {
			runtime.GOMAXPROCS(all / 2)
		} else {
			runtime.SetDefaultGOMAXPROCS()
			all = runtime.GOMAXPROCS(0) // the system's CPU limit may have changed
		}
	}
}

// cpuTime returns the CPU time that the process has used.
func cpuTime() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
