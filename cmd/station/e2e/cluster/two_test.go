//go:build slow || soak

package cluster_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestClusterOfTwo loses each of two stations, of which one votes.
func TestClusterOfTwo(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 2)
	voter, other := c.Members[0], c.Members[1]
	objects := map[*stationtest.Member]string{voter: c.CreateCounterAt(t, voter, "voters"), other: c.CreateCounterAt(t, other, "others")}
	c.AwaitServing(t, other, objects[other])
	before := post(c, 0, objects[voter]).Count
	for _, m := range c.Members { // whichever station one asks
		list := c.Request(http.MethodGet, m, "/api/objects?details=true", "").Body
		for home, object := range objects {
			if want := regexp.MustCompile(fmt.Sprintf(`"object_id":%q,[^}]*"home":%q,"queued":0}`, object, home.ID)); !want.MatchString(list) {
				t.Errorf("%s does not say where %s is and how many calls wait: %s", m.ID, object, list)
			}
		}
	}

	stop := callAll(c, t, []*stationtest.Member{other}, objects)
	defer stop()
	voter.Kill()
	c.AwaitSeen(t)
	stop()
	if err := other.Stop(); err != nil {
		t.Fatal(err)
	}
	c.Start(t, other)
	if a := c.Request(http.MethodPost, other, "/objects/"+objects[other], ""); a.Status != http.StatusOK {
		t.Errorf("after a start without a leader a call gives %d %s", a.Status, a.Body)
	}
	if a := c.PutSource(other, objects[other], "function GET() end"); a.Status != http.StatusServiceUnavailable {
		t.Errorf("without the voter a save gives %d %s", a.Status, a.Body)
	}

	if out, err := stationtest.RunCommands(t, &stationtest.Station{Process: other.Process, T: t}, other.Dir, "station cluster recover --yes"); err != nil {
		t.Fatalf("station cluster recover: %v %s", err, out)
	}
	c.SaveSource(t, other, objects[other], "function GET() return 'recovered' end")
	c.SaveSource(t, other, "new", stationtest.CounterScript)
	stationtest.Until(t, "a new object answers", func() bool { return c.Request(http.MethodPost, other, "/objects/new", "").Count == 1 }) // its home begins anew after a recovery

	c.AwaitAllVoting(t) // the old voter is back
	stationtest.Until(t, "the objects of the old voter answer", func() bool {
		return c.Request(http.MethodPost, other, "/objects/"+objects[voter], "").Count == before+1
	})
	c.AwaitSource(t, objects[other], "function GET() return 'recovered' end", 2)
	c.SaveSource(t, voter, objects[voter], "function GET() return 'back' end")
	c.AwaitSource(t, objects[voter], "function GET() return 'back' end", 2)

	c.Move(t, objects[voter], voter)
	voter.Kill() // it votes no more
	c.SaveSource(t, other, "alone", stationtest.CounterScript)
	if a := c.Request(http.MethodPost, other, "/objects/"+objects[voter], ""); a.Status != http.StatusServiceUnavailable || !strings.Contains(a.Body, voter.ID) {
		t.Errorf("an object of the dead station gives %d %s", a.Status, a.Body)
	}
	third := c.Add(t)
	c.AwaitSource(t, "alone", stationtest.CounterScript, 1)
	c.SaveSource(t, third, "alone", "function GET() return 'by the third' end")
	c.AwaitSource(t, "alone", "function GET() return 'by the third' end", 2)
	c.AwaitAllVoting(t)
}
