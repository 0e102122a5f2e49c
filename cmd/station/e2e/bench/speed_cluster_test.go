//go:build slow || soak

package bench_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/scripts"
	"github.com/dbbasic/station/sdk/testenv"
)

// What a cluster may cost: how many times the processor time of the same call elsewhere.
const (
	maxForwarded  = 2.3 // a call that another station passes on, over one at its home
	maxReplicated = 1.4 // a change that two stations copy, over one on a station alone
)

// forwarded calls hello at its home and at the other of two stations. The processes of both count.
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
	var trials [2]trial
	for i, what := range []string{"hello at its home", "hello at another station"} {
		trials[i] = trial{what: what, on: &subject{on[i].url, pids, on[i].answered}, traffic: only("/objects/"+object, 64)}
	}
	r.dearer(t, "CPU of a hello that another station passes on, over one at its home", trials, maxForwarded)
}

// replicated counts on a station alone, and on one of three. The processes of the home count.
func (r *report) replicated(t *testing.T) {
	const name = "counter"
	text := counterText(t)
	alone := stationtest.StartWithScripts(t, name, text)
	c := stationtest.NewCluster(t, 3)
	home := c.Members[0]
	c.SaveSource(t, home, name, text)
	c.AwaitSource(t, name, text, 1)
	c.Move(t, name, home)

	var trials [2]trial
	for i, s := range []*stationtest.Station{alone, {Process: home.Process, T: t}} {
		what := []string{"counter on a station alone", "counter that two other stations copy"}[i]
		trials[i] = trial{what: what, on: subjectOf(s), traffic: only("/objects/"+name, 64), counts: func() int { return s.CountOf("/objects/" + name) }}
	}
	r.dearer(t, "CPU of a counter replicated to two other stations, over one on a station alone", trials, maxReplicated)
	c.AwaitEqual(t, name)
	alone.Shutdown()
}

// dearer runs two trials in turns, and says how many times the processor time of the first the
// second one takes.
func (r *report) dearer(t *testing.T, what string, trials [2]trial, most float64) {
	t.Helper()
	var ratios []float64
	for pair := range sizes().pairs {
		var each [2]measured
		for i := range trials {
			i = (i + pair) % 2 // so that neither always comes first
			c := trials[i]
			c.brief = true
			each[i] = r.run(t, c)
		}
		if each[0].cpu > 0 && each[1].cpu > 0 {
			ratios = append(ratios, float64(each[1].cpu)/float64(each[0].cpu))
		}
	}
	if len(ratios) == 0 {
		t.Skip("the system does not say what processes take")
	}
	r.fact(t, what, times(stationtest.Median(ratios)))
	if got := stationtest.Median(ratios); testenv.Soak && got > most {
		t.Errorf("%s: %.2f, want at most %v", what, got, most)
	}
}
