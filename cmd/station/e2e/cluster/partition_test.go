//go:build slow || soak

package cluster_test

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// twoKeys writes two keys that are unique to each call.
const twoKeys = `function POST(request, call)
  state.set("a" .. request.call, 1)
  log.info("called", { call = request.call })
  state.set("b" .. request.call, 1)
  return { count = 1, station = call.station }
end`

// partitionLeader isolates the leader while clients on both sides of the partition call the same objects.
func partitionLeader(t *testing.T, c *stationtest.Cluster) {
	stationtest.CanPartition(t)
	isolated := c.Leader(t)
	others := slices.DeleteFunc(slices.Clone(c.Members), func(m *stationtest.Member) bool { return m == isolated })
	same, apart := createLedger(c, t, "same"), "apart"
	c.SaveSource(t, c.Members[0], apart, twoKeys)
	c.AwaitSource(t, apart, twoKeys, 1)
	for _, object := range []string{same, apart} {
		c.Move(t, object, isolated)
		post(c, 0, object+"?call=first")
		c.AwaitEqual(t, object)
	}
	heal := c.Partition(isolated)
	defer heal()
	began := time.Now()
	var all []*callers
	for _, object := range []string{same, apart} {
		all = append(all, callCounter(c, 2, object, isolated), callCounter(c, 2, object, others...))
	}
	for _, k := range all {
		k.waitForCalls(t, 20)
	}
	time.Sleep(clusterCut - time.Since(began))
	for _, k := range all {
		k.stop(t)
	}
	heal()
	for _, object := range []string{same, apart} {
		c.AwaitEqual(t, object)
	}
	for _, k := range all {
		k.awaitLogged(t)
	}
	has, err := readContents(c, isolated, apart)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range slices.Concat(all[2].counted, all[3].counted) {
		want := !strings.Contains(a.body, isolated.ID)
		if one, two := has.keys["a"+a.call], has.keys["b"+a.call]; one != want || two != want {
			t.Errorf("call %s: keys present: %t, %t; want %t", a.call, one, two, want)
		}
	}
	out := runStation(c, t, &stationtest.Station{Process: others[0].Process, T: t}, "cluster conflicts ls -o tsv")
	for _, object := range []string{same, apart} {
		if !strings.Contains(out, "\t"+object+"\t"+isolated.ID+"\n") {
			t.Errorf("station cluster conflicts ls: %s", out)
		}
	}
}

// padded is a ledger with large commits, which quickly fill a replication queue.
const padded = `function POST(request, call)
  state.set("pad", string.rep(tostring(math.random(1e9)), 5000)) -- random, because rewriting the same value is not a change
  log.info("called", { call = request.call })
  return { count = state.incr("count"), station = call.station }
end`

// queueLimit is the maximum size of a replica's queue. memoryLimit is how much the home's memory use may grow while that queue fills.
// memoryLimit is larger because Go frees memory lazily.
const queueLimit, memoryLimit = 16 << 20, 3 * queueLimit

// freezeReplica freezes a replica for a while, with the object's home under load.
func freezeReplica(t *testing.T, c *stationtest.Cluster) {
	object, home, frozen := "flowing", c.Members[0], c.Members[2]
	c.SaveSource(t, home, object, padded)
	c.AwaitSource(t, object, padded, 1)
	c.Move(t, object, home)
	k := callCounter(c, 16, object, c.Members[:2]...)
	k.waitForCalls(t, 1000)
	before := stationtest.ResidentBytes(home.Cmd.Process.Pid)
	_ = syscall.Kill(frozen.Cmd.Process.Pid, syscall.SIGSTOP)
	most, peak, began := 0, before, time.Now()
	// On a busy machine, the replication queue takes longer to fill, so keep waiting. Stop early if the queue is empty, which happens when
	// the home's request to the frozen replica times out.
	waiting := 0
	for time.Since(began) < 2*time.Second+clusterCut || most < queueLimit/2 && waiting > 0 && time.Since(began) < stationtest.Patience {
		time.Sleep(20 * time.Millisecond)
		_, waiting = replicationMetrics(c, t, home)
		most, peak = max(most, waiting), max(peak, stationtest.ResidentBytes(home.Cmd.Process.Pid))
	}
	_ = syscall.Kill(frozen.Cmd.Process.Pid, syscall.SIGCONT)
	k.stop(t)
	c.AwaitEqual(t, object)
	stationtest.Within(t, "the longest call while a replica is frozen", k.longest, time.Second)
	t.Logf("the queue peaked at %d KiB; the home's kernel grew from %d MiB to %d MiB", most>>10, before>>20, peak>>20)
	if least := testenv.Size(1, queueLimit/2); most < least || most > queueLimit {
		t.Errorf("the queue peaked at %d bytes, want %d to %d", most, least, queueLimit)
	}
	if grown := peak - before; grown > memoryLimit {
		t.Errorf("the home grew by %d MiB", grown>>20)
	}
}
