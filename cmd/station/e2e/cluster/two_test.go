//go:build slow || soak

package cluster_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestClusterOfTwo kills each station of a two-station cluster in turn. Only one of the two stations is a voter.
func TestClusterOfTwo(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 2)
	voter, other := c.Members[0], c.Members[1]
	objects := map[*stationtest.Member]string{voter: c.CreateCounterAt(t, voter, "voters"), other: c.CreateCounterAt(t, other, "others")}
	c.AwaitServing(t, other, objects[other])
	before := post(c, 0, objects[voter]).Count
	for _, m := range c.Members { // every station must report the same homes
		list := c.Request(http.MethodGet, m, "/api/objects?details=true", "").Body
		for home, object := range objects {
			want := regexp.MustCompile(fmt.Sprintf(`"object_id":%q,[^}]*"home":%q,"queued":0}`, object, home.ID))
			if !want.MatchString(list) {
				t.Errorf("%s does not report the home and queue length of %s: %s", m.ID, object, list)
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
		t.Errorf("call after starting without a leader: got %d %s, want 200", a.Status, a.Body)
	}
	if a := c.PutSource(other, objects[other], "function GET() end"); a.Status != http.StatusServiceUnavailable {
		t.Errorf("save without the voter: got %d %s, want 503", a.Status, a.Body)
	}

	survivor := &stationtest.Station{Process: other.Process, T: t}
	if out, err := stationtest.RunCommands(t, survivor, other.Dir, "station cluster recover --yes"); err != nil {
		t.Fatalf("station cluster recover: %v %s", err, out)
	}
	c.SaveSource(t, other, objects[other], "function GET() return 'recovered' end")
	c.SaveSource(t, other, "new", stationtest.CounterScript)
	// The home restarts after a recovery, so the first calls may fail.
	testenv.Until(t, "a new object responds", func() bool { return c.Request(http.MethodPost, other, "/objects/new", "").Count == 1 })

	c.AwaitAllVoting(t) // the old voter is back
	testenv.Until(t, "the old voter's objects respond", func() bool {
		return c.Request(http.MethodPost, other, "/objects/"+objects[voter], "").Count == before+1
	})
	c.AwaitSource(t, objects[other], "function GET() return 'recovered' end", 2)
	c.SaveSource(t, voter, objects[voter], "function GET() return 'back' end")
	c.AwaitSource(t, objects[voter], "function GET() return 'back' end", 2)

	c.Move(t, objects[voter], voter)
	voter.Kill() // this station is no longer a voter
	c.SaveSource(t, other, "alone", stationtest.CounterScript)
	a := c.Request(http.MethodPost, other, "/objects/"+objects[voter], "")
	if a.Status != http.StatusServiceUnavailable || !strings.Contains(a.Body, voter.ID) {
		t.Errorf("calling an object on the dead station: got %d %s, want 503", a.Status, a.Body)
	}
	third := c.Add(t)
	c.AwaitSource(t, "alone", stationtest.CounterScript, 1)
	c.SaveSource(t, third, "alone", "function GET() return 'by the third' end")
	c.AwaitSource(t, "alone", "function GET() return 'by the third' end", 2)
	c.AwaitAllVoting(t)
}
