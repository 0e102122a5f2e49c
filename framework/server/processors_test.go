package server

import (
	"context"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestProcessors: a kernel that has little to do runs on half of the processors, until a script runs for
// long, and the end gives all back.
func TestProcessors(t *testing.T) {
	t.Setenv("GOMAXPROCS", "") // so that it is as before at the end
	if err := os.Unsetenv("GOMAXPROCS"); err != nil {
		t.Fatal(err)
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	runtime.SetDefaultGOMAXPROCS()
	all := runtime.GOMAXPROCS(0)
	half := all + 1 // of what it has at first, so that the two differ on any machine
	runtime.GOMAXPROCS(2 * half)

	p := newProcTuner()
	ctx, end := context.WithCancel(t.Context())
	defer end()
	ended := make(chan struct{})
	go func() { p.Run(ctx); close(ended) }()
	await := func(n int, when string) {
		t.Helper()
		for limit := time.Now().Add(testenv.Patience); runtime.GOMAXPROCS(0) != n; time.Sleep(time.Millisecond) {
			if time.Now().After(limit) {
				t.Fatalf("%s: %d processors, want %d", when, runtime.GOMAXPROCS(0), n)
			}
		}
	}
	await(half, "nothing to do")
	p.Needed()
	await(all, "a script runs for long")
	if all > 1 {
		await(all/2, "nothing to do again")
	}
	end()
	<-ended
	await(all, "at the end")
}
