package main_test

import (
	"flag"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

var (
	clusterMoves   = flag.Int("cluster-moves", 20, "moves of TestClusterOfHomes")
	clusterKeys    = flag.Int("cluster-keys", 2000, "keys beside which a station joins")
	clusterEntries = flag.Int("cluster-entries", 20_000, "log entries beside which a station joins")
	clusterCut     = flag.Duration("cluster-cut", 0, "for how long a station is cut off, and another one stands still, beyond what is needed")
)

// TestClusterOfHomes has the objects of three stations change their homes while 16 clients call
// them. Each part begins with all stations running.
func TestClusterOfHomes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := (&members{t: t, client: once(), wires: &wires{}}).grow(t, 3)
	for _, part := range []struct {
		name string
		run  func(*testing.T, *members)
	}{
		{"moves", moveUnderLoad},
		{"the home is killed", loseHome},
		{"a station is cut off", part},
		{"a station stands still", standStill},
		{"each station is drained and restarted", restartEach},
		{"a station joins beside much data", joinBesideData},
	} {
		if !t.Run(part.name, func(t *testing.T) {
			c.awaitWhole(t)
			part.run(t, c)
		}) {
			return
		}
	}
}

// moveUnderLoad moves a ledger that is being called.
func moveUnderLoad(t *testing.T, c *members) {
	object := c.ledger(t, "moving")
	k := c.call(16, object, c.all...)
	k.more(t, 50)
	var longest time.Duration
	for i := range *clusterMoves {
		began := time.Now()
		c.move(t, object, c.all[i%3])
		k.more(t, 5)
		longest = max(longest, time.Since(began))
	}
	k.stop(t)
	t.Logf("the longest move took %v", longest.Round(time.Millisecond))
	if len(k.unknown) > 0 {
		t.Errorf("moves made %d calls end so: %s", len(k.unknown), k.unknown[0])
	}
	if a := c.post(0, object+"?call=last"); a.count != len(k.counted)+1 {
		t.Errorf("%d calls were answered, and %d counted", len(k.counted)+1, a.count)
	}
	c.awaitEqual(t, object)
}

func (c *members) move(t *testing.T, object string, to *member) {
	t.Helper()
	until(t, fmt.Sprintf("moving %s to %s", object, to.id), func() bool {
		r, err := http.NewRequest(http.MethodPost, c.up()[0].url+"/cluster/migrate", strings.NewReader(fmt.Sprintf(`{"object_id":%q,"to_station":%q}`, object, to.id)))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/json")
		a := c.send(r)
		if a.status != http.StatusOK {
			t.Logf("a move gives %d %s", a.status, a.body)
		}
		return a.status == http.StatusOK
	})
}

// loseHome kills the home of a ledger that is being called.
func loseHome(t *testing.T, c *members) {
	object, home := c.ledger(t, "killed"), c.all[2]
	c.move(t, object, home)
	k := c.call(16, object, c.all...)
	k.more(t, 200)
	read := time.Now()
	lag, _ := c.copying(t, home)
	home.kill()
	began := time.Now()
	k.more(t, 50)
	within(t, "another station runs the object", time.Since(began), 15*time.Second)
	k.stop(t)
	count := c.post(0, object+"?call=last").count - 1
	late := 0
	for _, a := range k.counted {
		late += one(a.at.After(read.Add(-lag)) && strings.Contains(a.body, home.id))
	}
	within(t, "the time that other stations were behind", lag, time.Second)
	t.Logf("%d calls were answered, of which %d were too late for the others to have them; %d counted", len(k.counted), late, count)
	if least := len(k.counted) - late; count < least || count > len(k.counted)+len(k.unknown) {
		t.Errorf("%d counted", count)
	}

	c.start(t, home)
	c.awaitEqual(t, object)
	k.awaitLogged(t)
}

// restartEach drains and restarts one station after the other.
func restartEach(t *testing.T, c *members) {
	object := c.ledger(t, "restarted")
	k := c.call(4, object, c.all...)
	k.more(t, 20)
	for i, m := range c.all {
		other := &station{c.all[(i+1)%len(c.all)].running, t}
		c.station(t, other, "drain "+m.id)
		if err := m.stop(); err != nil {
			t.Fatal(err)
		}
		c.start(t, m)
		until(t, m.id+" is ready", func() bool { return c.ask(http.MethodGet, m, "/health/ready", "").status == http.StatusOK })
		c.station(t, other, "drain --undo "+m.id)
		k.more(t, 20)
	}
	k.stop(t)
	if len(k.unknown) > 0 {
		t.Errorf("%d calls may have run, such as %s", len(k.unknown), k.unknown[0])
	}
	c.awaitEqual(t, object)
	k.awaitLogged(t)
}

// station runs a command at a station until it works.
func (c *members) station(t *testing.T, s *station, command string) (out string) {
	t.Helper()
	until(t, "station "+command, func() bool {
		text, err := sh(t, s, s.cmd.Dir, "station "+command)
		if out = text; err != nil {
			t.Logf("station %s: %v %s", command, err, text)
		}
		return err == nil
	})
	return out
}

// joinBesideData has one more station join beside a large object that is being written.
func joinBesideData(t *testing.T, c *members) {
	object := "large"
	c.save(t, c.all[0], object, filling)
	c.awaitSource(t, object, filling, 1)
	for from := 0; from < *clusterEntries; from += entriesEach {
		path := fmt.Sprintf("%s?from=%d&entries=%d&keys=%d", object, from, entriesEach, *clusterKeys*entriesEach / *clusterEntries)
		if a := c.post(0, path); a.status != http.StatusOK {
			t.Fatalf("filling %s gives %d %s", object, a.status, a.body)
		}
	}
	k := c.call(4, c.ledger(t, "beside"), c.all...)
	w := c.call(4, object, c.all...)
	began := time.Now()
	m := c.add(t)
	until(t, "the new station is ready", func() bool { return c.ask(http.MethodGet, m, "/health/ready", "").status == http.StatusOK })
	t.Logf("a station has joined beside %d keys and %d log entries in %v", *clusterKeys, *clusterEntries, time.Since(began).Round(time.Millisecond))
	until(t, "its log says how much it has copied", func() bool {
		return strings.Contains(m.logs.String(), "the station has copied all that the others had")
	})
	k.stop(t)
	w.stop(t)
	c.awaitEqual(t, k.object)
	c.awaitEqual(t, object)
	k.awaitLogged(t)
	w.awaitLogged(t)
}

// entriesEach is how many log entries of a large object one call writes.
const entriesEach = 10_000

// filling writes many keys and log entries at once, or counts as a ledger does.
const filling = `function POST(request, call)
  if request.call then
    log.info("called", { call = request.call })
    return { count = state.incr("count"), station = call.station }
  end
  for i = 1, tonumber(request.keys) do state.set("key" .. request.from + i, i) end
  for i = 1, tonumber(request.entries) do log.info("entry " .. request.from + i) end
  return { count = 0 }
end`
