//go:build slow || external || browser || soak

package lifecycle_test

import (
	"fmt"
	"net/http"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestCPUScaling checks that the kernel uses half of its CPUs while all calls are short, and all of them once a long script runs.
func TestCPUScaling(t *testing.T) {
	all := runtime.NumCPU()
	if _, set := os.LookupEnv("GOMAXPROCS"); set || all < 2 {
		t.Skip("the kernel does not scale with a single CPU or when GOMAXPROCS is set")
	}
	s := stationtest.StartWithScripts(t, "long", `function GET() for i = 1, 300000 do end return {} end`)
	c := stationtest.NewClient(t)
	var callers sync.WaitGroup
	defer callers.Wait()
	over := make(chan struct{})
	defer close(over)
	call := func(path string, pause time.Duration) {
		for {
			select {
			case <-over:
				return
			case <-time.After(pause):
			}
			if a := stationtest.Get(t.Context(), c, s.URL+stationtest.Uncached(path)); a.Status != http.StatusOK {
				t.Errorf("%s: %d %s", path, a.Status, a.Body)
				return
			}
		}
	}
	for range 16 {
		callers.Go(func() { call("/objects/tutorial_01_hello", 0) })
	}
	awaitCPUs(t, s, c, all/2)
	callers.Go(func() { call("/objects/long", 100*time.Millisecond) })
	awaitCPUs(t, s, c, all)
}

func awaitCPUs(t *testing.T, s *stationtest.Station, c *http.Client, want int) {
	t.Helper()
	line := fmt.Sprintf("\nstation_cpus %d\n", want)
	testenv.Until(t, fmt.Sprintf("/metrics has %q", line), func() bool {
		return strings.Contains(stationtest.Get(t.Context(), c, s.URL+"/metrics").Body, line)
	})
}
