package main_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestClusterOfTwo loses each of two stations, of which one votes.
func TestClusterOfTwo(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := newCluster(t, 2)
	voter, other := c.all[0], c.all[1]
	objects := map[*member]string{voter: c.objectAt(t, voter, "voters"), other: c.objectAt(t, other, "others")}
	c.awaitRun(t, other, objects[other])
	before := c.post(0, objects[voter]).count
	for _, m := range c.all { // whichever station one asks
		list := c.ask(http.MethodGet, m, "/objects?details=true", "").body
		for home, object := range objects {
			if want := regexp.MustCompile(fmt.Sprintf(`"object_id":%q,[^}]*"home":%q,"queued":0}`, object, home.id)); !want.MatchString(list) {
				t.Errorf("%s does not say where %s is and how many calls wait: %s", m.id, object, list)
			}
		}
	}

	stop := c.callAll(t, []*member{other}, objects)
	defer stop()
	voter.kill()
	c.awaitSeen(t)
	stop()
	if err := other.stop(); err != nil {
		t.Fatal(err)
	}
	c.start(t, other)
	if a := c.ask(http.MethodPost, other, "/objects/"+objects[other], ""); a.status != http.StatusOK {
		t.Errorf("after a start without a leader a call gives %d %s", a.status, a.body)
	}
	if a := c.put(other, objects[other], "function GET() end"); a.status != http.StatusServiceUnavailable {
		t.Errorf("without the voter a save gives %d %s", a.status, a.body)
	}

	if out, err := sh(t, &station{other.running, t}, other.dir, "station cluster recover --yes"); err != nil {
		t.Fatalf("station cluster recover: %v %s", err, out)
	}
	c.save(t, other, objects[other], "function GET() return 'recovered' end")
	c.save(t, other, "new", counting)
	until(t, "a new object answers", func() bool { return c.ask(http.MethodPost, other, "/objects/new", "").count == 1 }) // its home begins anew after a recovery

	c.awaitWhole(t) // the old voter is back
	until(t, "the objects of the old voter answer", func() bool { return c.ask(http.MethodPost, other, "/objects/"+objects[voter], "").count == before+1 })
	c.awaitSource(t, objects[other], "function GET() return 'recovered' end", 2)
	c.save(t, voter, objects[voter], "function GET() return 'back' end")
	c.awaitSource(t, objects[voter], "function GET() return 'back' end", 2)

	c.move(t, objects[voter], voter)
	voter.kill() // it votes no more
	c.save(t, other, "alone", counting)
	if a := c.ask(http.MethodPost, other, "/objects/"+objects[voter], ""); a.status != http.StatusServiceUnavailable || !strings.Contains(a.body, voter.id) {
		t.Errorf("an object of the dead station gives %d %s", a.status, a.body)
	}
	third := c.add(t)
	c.awaitSource(t, "alone", counting, 1)
	c.save(t, third, "alone", "function GET() return 'by the third' end")
	c.awaitSource(t, "alone", "function GET() return 'by the third' end", 2)
	c.awaitWhole(t)
}
