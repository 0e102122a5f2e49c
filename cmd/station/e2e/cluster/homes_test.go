//go:build slow || soak

package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var (
	clusterMoves   = 20
	clusterKeys    = testenv.Size(2000, 100_000)     // keys that a joining station must replicate
	clusterEntries = testenv.Size(20_000, 1_000_000) // log entries that a joining station must replicate
	clusterCut     = testenv.Size(0, 30*time.Second) // extra duration of a partition or a freeze
)

// TestClusterHomeChanges checks that objects survive a change of home while up to 16 clients call them. Each subtest starts with
// all stations running.
func TestClusterHomeChanges(t *testing.T) {
	t.Parallel()
	c := (&stationtest.Cluster{T: t, Client: stationtest.OneShotClient(), Network: &stationtest.Network{}}).Grow(t, 3)
	for _, part := range []struct {
		name string
		run  func(*testing.T, *stationtest.Cluster)
	}{
		{"moves", moveUnderLoad},
		{"the home is killed", loseHome},
		{"a station is cut off", partitionLeader},
		{"a station is frozen", freezeReplica},
		{"each station is drained and restarted", restartEach},
		{"a station joins a cluster with a large object", joinWithLargeObject},
	} {
		if !t.Run(part.name, func(t *testing.T) {
			c.AwaitAllVoting(t)
			part.run(t, c)
		}) {
			return
		}
	}
}

// moveUnderLoad moves a ledger while clients call it.
func moveUnderLoad(t *testing.T, c *stationtest.Cluster) {
	object := createLedger(c, t, "moving")
	k := callCounter(c, 16, object, c.Members...)
	k.waitForCalls(t, 50)
	var longest time.Duration
	for i := range clusterMoves {
		began := time.Now()
		c.Move(t, object, c.Members[i%3])
		k.waitForCalls(t, 5)
		longest = max(longest, time.Since(began))
	}
	k.stop(t)
	t.Logf("the longest move took %v", longest.Round(time.Millisecond))
	if len(k.unknown) > 0 {
		t.Errorf("%d calls had an unknown outcome during moves, such as %s", len(k.unknown), k.unknown[0])
	}
	if a := post(c, 0, object+"?call=last"); a.Count != len(k.counted)+1 {
		t.Errorf("%d calls succeeded, but the count is %d", len(k.counted)+1, a.Count)
	}
	c.AwaitEqual(t, object)
}

// loseHome kills a ledger's home while clients call the ledger.
func loseHome(t *testing.T, c *stationtest.Cluster) {
	object, home := createLedger(c, t, "killed"), c.Members[2]
	c.Move(t, object, home)
	k := callCounter(c, 16, object, c.Members...)
	k.waitForCalls(t, 200)
	read := time.Now()
	lag, _ := replicationMetrics(c, t, home)
	home.Kill()
	began := time.Now()
	k.waitForCalls(t, 50)
	stationtest.Within(t, "the takeover", time.Since(began), 15*time.Second)
	k.stop(t)
	count := post(c, 0, object+"?call=last").Count - 1
	late := 0
	for _, a := range k.counted {
		late += stationtest.BoolToInt(a.at.After(read.Add(-lag)) && strings.Contains(a.body, home.ID))
	}
	stationtest.Within(t, "the replication lag", lag, time.Second)
	t.Logf("%d calls succeeded, %d of them too late to be replicated; the count is %d", len(k.counted), late, count)
	if least := len(k.counted) - late; count < least || count > len(k.counted)+len(k.unknown) {
		t.Errorf("got count %d, want %d to %d", count, least, len(k.counted)+len(k.unknown))
	}

	c.Start(t, home)
	c.AwaitEqual(t, object)
	k.awaitLogged(t)
}

// restartEach drains and restarts each station in turn.
func restartEach(t *testing.T, c *stationtest.Cluster) {
	object := createLedger(c, t, "restarted")
	k := callCounter(c, 4, object, c.Members...)
	k.waitForCalls(t, 20)
	for i, m := range c.Members {
		other := &stationtest.Station{Process: c.Members[(i+1)%len(c.Members)].Process, T: t}
		runStation(c, t, other, "cluster drain "+m.ID)
		if err := m.Stop(); err != nil {
			t.Fatal(err)
		}
		c.Start(t, m)
		testenv.Until(t, m.ID+" is ready", func() bool {
			return c.Request(http.MethodGet, m, "/health/ready", "").Status == http.StatusOK
		})
		runStation(c, t, other, "cluster drain --undo "+m.ID)
		k.waitForCalls(t, 20)
	}
	k.stop(t)
	if len(k.unknown) > 0 {
		t.Errorf("%d calls had an unknown outcome, such as %s", len(k.unknown), k.unknown[0])
	}
	c.AwaitEqual(t, object)
	k.awaitLogged(t)
}

// runStation retries a station command until it succeeds, and returns its output.
func runStation(c *stationtest.Cluster, t *testing.T, s *stationtest.Station, command string) (out string) {
	t.Helper()
	testenv.Until(t, "station "+command, func() bool {
		text, err := stationtest.RunCommands(t, s, s.Cmd.Dir, "station "+command)
		out = text
		if err != nil {
			t.Logf("station %s: %v %s", command, err, text)
		}
		return err == nil
	})
	return out
}

// joinWithLargeObject adds a station while clients write to a large object.
func joinWithLargeObject(t *testing.T, c *stationtest.Cluster) {
	object := "large"
	c.SaveSource(t, c.Members[0], object, filling)
	c.AwaitSource(t, object, filling, 1)
	for from := 0; from < clusterEntries; from += entriesEach {
		path := fmt.Sprintf("%s?from=%d&entries=%d&keys=%d", object, from, entriesEach, clusterKeys*entriesEach/clusterEntries)
		if a := post(c, 0, path); a.Status != http.StatusOK {
			t.Fatalf("filling %s: %d %s", object, a.Status, a.Body)
		}
	}
	k := callCounter(c, 4, createLedger(c, t, "beside"), c.Members...)
	w := callCounter(c, 4, object, c.Members...)
	began := time.Now()
	m := c.Add(t)
	testenv.Until(t, "the new station is ready", func() bool {
		return c.Request(http.MethodGet, m, "/health/ready", "").Status == http.StatusOK
	})
	t.Logf("joining with %d keys and %d log entries took %v", clusterKeys, clusterEntries, time.Since(began).Round(time.Millisecond))
	testenv.Until(t, "the new station logs that it has caught up", func() bool {
		return strings.Contains(m.Logs.String(), "the station has caught up with its peers")
	})
	k.stop(t)
	w.stop(t)
	c.AwaitEqual(t, k.object)
	c.AwaitEqual(t, object)
	k.awaitLogged(t)
	w.awaitLogged(t)
}

// entriesEach is the number of log entries that one call adds to the large object.
const entriesEach = 10_000

// filling writes many keys and log entries in one call. With a "call" parameter, it acts as a ledger instead.
const filling = `function POST(request, call)
  if request.call then
    log.info("called", { call = request.call })
    return { count = state.incr("count"), station = call.station }
  end
  for i = 1, tonumber(request.keys) do state.set("key" .. request.from + i, i) end
  for i = 1, tonumber(request.entries) do log.info("entry " .. request.from + i) end
  return { count = 0 }
end`
