package server

import (
	"context"
	"os"
	"runtime"
	"syscall"
	"time"
)

// tick is the time between two looks at how much of the processors the process uses.
const tick = 200 * time.Millisecond

// procTuner has the kernel run Go code on half of its processors while that suffices: short calls cost a
// fifth less processor time then.
type procTuner struct {
	long chan struct{} // of 1: a script runs for long
}

// newProcTuner gives one that does nothing until Run.
func newProcTuner() *procTuner { return &procTuner{long: make(chan struct{}, 1)} }

// Needed is called, again and again, by a script that runs for long or has a hash computed. Go looks at the network when a
// processor has nothing else to do, so beside the script there must be another one.
func (p *procTuner) Needed() {
	select {
	case p.long <- struct{}{}:
	default: // it was told
	}
}

// Run goes on until ctx ends. GOMAXPROCS in the environment is left as it is.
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
		if half = !long; half {
			runtime.GOMAXPROCS(all / 2)
		} else {
			runtime.SetDefaultGOMAXPROCS()
			all = runtime.GOMAXPROCS(0) // it follows what the system allows
		}
	}
}

// cpuTime is the processor time that the process has used.
func cpuTime() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
