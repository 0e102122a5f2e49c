//go:build slow || soak

package bench_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/scripts"
	"github.com/dbbasic/station/sdk/testenv"
)

// The maximum CPU cost of clustering, as ratios.
const (
	maxForwarded  = 2.3 // a forwarded call, relative to a call sent directly to the home
	maxReplicated = 1.4 // a write with two replicas, relative to a write on a standalone station
)

// forwarded calls the hello object directly on its home and through a second station. It counts the CPU time of both stations.
func (r *report) forwarded(t *testing.T) {
	text, err := scripts.Files.ReadFile("tutorial/01_hello.lua")
	if err != nil {
		t.Fatal(err)
	}
	c := stationtest.NewCluster(t, 2)
	object := c.CreateCounterAt(t, c.Members[0], "hello")
	c.SaveSource(t, c.Members[0], object, string(text))
	c.AwaitSource(t, object, string(text), 2)

	var on [2]*subject
	pids := map[string]int{}
	for i, m := range c.Members {
		on[i] = subjectOf((&stationtest.Station{Process: m.Process, T: t}))
		for name, pid := range on[i].pids {
			pids[m.ID+" "+name] = pid
		}
	}
	var cases [2]benchCase
	for i, what := range []string{"hello at its home", "hello through another station"} {
		cases[i] = benchCase{what: what, on: &subject{on[i].url, pids, on[i].responses}, traffic: uncached("/objects/"+object, 64)}
	}
	r.compareCPU(t, "CPU time of a forwarded call, relative to a direct one", cases, maxForwarded)
}

// replicated increments a counter on a standalone station and in a cluster of three. It counts only the home station's CPU time.
func (r *report) replicated(t *testing.T) {
	const name = "counter"
	text := counterText(t)
	alone := stationtest.StartWithScripts(t, name, text)
	c := stationtest.NewCluster(t, 3)
	home := c.Members[0]
	c.SaveSource(t, home, name, text)
	c.AwaitSource(t, name, text, 1)
	c.Move(t, name, home)

	var cases [2]benchCase
	for i, s := range []*stationtest.Station{alone, {Process: home.Process, T: t}} {
		what := []string{"counter on a standalone station", "counter with two replicas"}[i]
		counts := func() int { return s.CountOf("/objects/" + name) }
		cases[i] = benchCase{what: what, on: subjectOf(s), traffic: only("/objects/"+name, 64), counts: counts}
	}
	r.compareCPU(t, "CPU time of a counter with two replicas, relative to a standalone station", cases, maxReplicated)
	c.AwaitEqual(t, name)
	alone.Shutdown()
}

// compareCPU runs two cases alternately, and reports the CPU time of the second relative to the first.
func (r *report) compareCPU(t *testing.T, what string, cases [2]benchCase, most float64) {
	t.Helper()
	r.comparePairs(t, what, sizes().pairs, most, func(i int) measured {
		c := cases[i]
		c.brief = true
		return r.run(t, c)
	})
}

// comparePairs is like compareCPU, but measures each of the two cases by calling run with its index (0 or 1).
func (r *report) comparePairs(t *testing.T, what string, pairs int, most float64, run func(i int) measured) {
	t.Helper()
	got := cpuRatio(t, pairs, run)
	r.addValue(t, what, times(got))
	if testenv.Soak && got > most {
		r.missTarget("%s: %.3f, want at most %v", what, got, most)
	}
}

// cpuRatio returns the CPU time of run(1) relative to run(0), as the median of interleaved pairs.
func cpuRatio(t *testing.T, pairs int, run func(i int) measured) float64 {
	t.Helper()
	var ratios []float64
	for pair := range pairs {
		var each [2]measured
		for i := range each {
			i = (i + pair) % 2 // alternate which case goes first
			each[i] = run(i)
		}
		if each[0].cpu > 0 && each[1].cpu > 0 {
			ratios = append(ratios, float64(each[1].cpu)/float64(each[0].cpu))
		}
	}
	if len(ratios) == 0 {
		t.Skip("the OS does not report CPU time")
	}
	return stationtest.Median(ratios)
}
