//go:build slow || soak

package bench_test

import (
	"flag"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var (
	speedBase        = flag.String("speed-base", "", "also compare the CPU time per request with that of this `commit`")
	speedBaseProgram = flag.String("speed-base-program", "", "use this `program` instead of building the commit of -speed-base")
)

// The maximum CPU time per request, relative to the commit named by -speed-base.
const (
	maxHelloOverBase   = 1.10
	maxCounterOverBase = 1.10
)

// base compares the performance of the checkout with that of an earlier commit. Each of the two builds runs its own bundled scripts with
// its own default settings.
func (r *report) base(t *testing.T) {
	stations := [2]*stationtest.Station{launchProgram(t, buildCommit(t, *speedBase), t.TempDir()), stationtest.LaunchIn(t, t.TempDir())}
	for _, c := range []struct {
		what    string
		traffic traffic
		most    float64
	}{
		{"the hello object", uncached(stationtest.HelloPath, 64), maxHelloOverBase},
		{"the counter", only(stationtest.CounterPath, 64), maxCounterOverBase},
	} {
		r.comparePairs(t, "CPU time of "+c.what+", relative to commit "+*speedBase, testenv.Size(1, 20), c.most, func(i int) measured {
			what := c.what + []string{" at " + *speedBase, " in the checkout"}[i]
			return r.run(t, benchCase{what: what, on: subjectOf(stations[i]), traffic: c.traffic, brief: true})
		})
	}
	for _, s := range stations {
		s.Shutdown()
	}
}

// launchProgram is like stationtest.LaunchIn, but runs another build of the station.
func launchProgram(t *testing.T, program, work string) *stationtest.Station {
	t.Helper()
	serve := exec.Command(program, "serve", "--listen", "127.0.0.1:0")
	serve.Dir = work
	return stationtest.Launch(t, serve)
}

// buildCommit builds the station at a commit of this repository and returns the path of the binary.
func buildCommit(t *testing.T, commit string) string {
	t.Helper()
	if *speedBaseProgram != "" {
		return *speedBaseProgram
	}
	dir := t.TempDir()
	for _, args := range [][]string{
		{"git", "clone", "--quiet", "--shared", "--no-checkout", stationtest.Root, "."},
		{"git", "checkout", "--quiet", "--detach", commit},
		{"go", "build", "-o", "station", "./cmd/station"},
	} {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
	}
	return filepath.Join(dir, "station")
}
