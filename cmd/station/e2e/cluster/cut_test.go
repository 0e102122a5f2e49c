//go:build slow || soak

package cluster_test

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// twoKeys writes two keys for each call, and none that another call writes.
const twoKeys = `function POST(request, call)
  state.set("a" .. request.call, 1)
  log.info("called", { call = request.call })
  state.set("b" .. request.call, 1)
  return { count = 1, station = call.station }
end`

// part cuts the leader off, while clients of both sides call the same objects.
func part(t *testing.T, c *stationtest.Cluster) {
	stationtest.CanPartition(t)
	lone := c.Leader(t)
	others := slices.DeleteFunc(slices.Clone(c.Members), func(m *stationtest.Member) bool { return m == lone })
	same, apart := ledgerOf(c, t, "same"), "apart"
	c.SaveSource(t, c.Members[0], apart, twoKeys)
	c.AwaitSource(t, apart, twoKeys, 1)
	for _, object := range []string{same, apart} {
		c.Move(t, object, lone)
		post(c, 0, object+"?call=first")
		c.AwaitEqual(t, object)
	}
	mend := c.Partition(lone)
	defer mend()
	began := time.Now()
	var all []*callers
	for _, object := range []string{same, apart} {
		all = append(all, callCounter(c, 2, object, lone), callCounter(c, 2, object, others...))
	}
	for _, k := range all {
		k.more(t, 20)
	}
	time.Sleep(clusterCut - time.Since(began))
	for _, k := range all {
		k.stop(t)
	}
	mend()
	for _, object := range []string{same, apart} {
		c.AwaitEqual(t, object)
	}
	for _, k := range all {
		k.awaitLogged(t)
	}
	has, err := readContents(c, lone, apart)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range slices.Concat(all[2].counted, all[3].counted) {
		if one, two := has.keys["a"+a.call], has.keys["b"+a.call]; !one || !two {
			t.Errorf("the two keys of the call %s are there: %t, %t", a.call, one, two)
		}
	}
	if out := stationRow(c, t, &stationtest.Station{Process: others[0].Process, T: t}, "conflicts ls -o tsv"); !strings.Contains(out, "\t"+same+"\t"+lone.ID+"\n") || strings.Contains(out, apart) {
		t.Errorf("station conflicts ls: %s", out)
	}
}

// padded is a ledger whose changes are so large that they soon fill a queue.
const padded = `function POST(request, call)
  state.set("pad", string.rep(tostring(math.random(1e9)), 5000)) -- another text each time: what stays the same is no change
  log.info("called", { call = request.call })
  return { count = state.incr("count"), station = call.station }
end`

// queueLimit is what may wait for a station, and memoryLimit how much more the home may take then: Go
// frees memory later.
const queueLimit, memoryLimit = 16 << 20, 3 * queueLimit

// standStill stops a station for a while beside one that runs an object.
func standStill(t *testing.T, c *stationtest.Cluster) {
	object, home, frozen := "flowing", c.Members[0], c.Members[2]
	c.SaveSource(t, home, object, padded)
	c.AwaitSource(t, object, padded, 1)
	c.Move(t, object, home)
	k := callCounter(c, 16, object, c.Members[:2]...)
	k.more(t, 1000)
	before := stationtest.ResidentBytes(home.Cmd.Process.Pid)
	_ = syscall.Kill(frozen.Cmd.Process.Pid, syscall.SIGSTOP)
	most, peak, began := 0, before, time.Now()
	for time.Since(began) < 2*time.Second+clusterCut || most < queueLimit/2 && time.Since(began) < stationtest.Patience { // a busy machine fills the queue later
		time.Sleep(20 * time.Millisecond)
		_, waiting := copying(c, t, home)
		most, peak = max(most, waiting), max(peak, stationtest.ResidentBytes(home.Cmd.Process.Pid))
	}
	_ = syscall.Kill(frozen.Cmd.Process.Pid, syscall.SIGCONT)
	k.stop(t)
	c.AwaitEqual(t, object)
	stationtest.Within(t, "the longest call beside a station that stands still", k.longest, time.Second)
	t.Logf("at most %d KiB waited for the station; the home's kernel took %d MiB and then %d MiB at most", most>>10, before>>20, peak>>20)
	if most < queueLimit/2 || most > queueLimit {
		t.Errorf("%d bytes waited for the station", most)
	}
	if grown := peak - before; grown > memoryLimit {
		t.Errorf("the home took %d MiB more", grown>>20)
	}
}
