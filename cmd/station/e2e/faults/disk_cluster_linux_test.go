//go:build slow || soak

package faults_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestFullHome fills the disk of a member of a Raft cluster. Its object must continue on another station with every acknowledged write,
// and the member must be removable without --force.
func TestFullHome(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := mountDisk(t, dir, 32<<20); err != nil {
		t.Skipf("cannot mount a small file system here (requires root): %v", err)
	}
	c := stationtest.NewCluster(t, 1, "STATION_TAKEOVER_SECONDS=5")
	c.NewDir = func() string { return dir }
	c.Grow(t, 1)
	healthy, full := c.Members[0], c.Members[1]
	c.SaveSource(t, healthy, "notes", `function POST(request, call)
		state.set("text", request.text)
		return { count = state.incr("count"), station = call.station }
	end`)
	c.Move(t, "notes", full)
	acknowledged := 0
	testenv.Until(t, "the other station accepts a write", func() bool {
		leaveFree(t, dir, 0)
		r := c.Request(http.MethodPost, healthy, "/objects/notes?text="+strings.Repeat("x", 4000+acknowledged), "")
		if r.Status != http.StatusOK {
			return false
		}
		acknowledged++
		if r.Count != acknowledged {
			t.Fatalf("got the count %d after %d acknowledged writes", r.Count, acknowledged)
		}
		return strings.Contains(r.Body, healthy.ID)
	})
	if r := c.Request(http.MethodPost, healthy, "/api/cluster/remove", `{"station_id":"station2"}`); r.Status != http.StatusOK {
		t.Errorf("removing the full station: got %d %s", r.Status, r.Body)
	}
}
