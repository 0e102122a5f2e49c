package server

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestProcTuner checks that an idle station uses half of the CPUs, and that it uses all CPUs during a long-running script and
// after Run returns.
func TestProcTuner(t *testing.T) {
	t.Setenv("GOMAXPROCS", "") // restores the variable after the test
	if err := os.Unsetenv("GOMAXPROCS"); err != nil {
		t.Fatal(err)
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	runtime.SetDefaultGOMAXPROCS()
	all := runtime.GOMAXPROCS(0)
	half := all + 1 // half of the initial value; never equal to the variable "all"
	runtime.GOMAXPROCS(2 * half)

	p := newProcTuner()
	ctx, end := context.WithCancel(t.Context())
	defer end()
	ended := make(chan struct{})
	go func() { p.Run(ctx); close(ended) }()
	await := func(n int, when string) {
		t.Helper()
		testenv.Until(t, fmt.Sprintf("GOMAXPROCS is %d (%s)", n, when), func() bool { return runtime.GOMAXPROCS(0) == n })
	}
	await(half, "idle")
	p.Needed()
	await(all, "long-running script")
	if all > 1 {
		await(all/2, "idle again")
	}
	end()
	<-ended
	await(all, "after Run")
}
