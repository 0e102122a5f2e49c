//go:build slow || soak

package cluster_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestClusterStats checks that any station returns stats for the whole cluster, merges a moved object's stats, and lists
// unreachable stations.
func TestClusterStats(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	first, second, third := c.Members[0], c.Members[1], c.Members[2]
	shop := c.CreateCounterAt(t, first, "shop")
	callTimes := func(n int) (ok uint64) {
		for i := range n {
			if post(c, i, shop).Status == http.StatusOK { // a rejected call may also count as an error in the object's stats
				ok++
			}
		}
		return ok
	}
	stats := func(at *stationtest.Member) (f struct {
		Objects []struct {
			Object  string `json:"object_id"`
			Home    string
			Calls   uint64
			Errors  uint64
			Minutes []uint64 `json:"calls_by_minute"`
		}
		Unreachable []string
	}) {
		a := c.Request(http.MethodGet, at, "/api/stats?sort=busy&limit=1", "")
		if a.Status != http.StatusOK || json.Unmarshal([]byte(a.Body), &f) != nil || len(f.Objects) != 1 {
			t.Fatalf("GET /api/stats: %d %s", a.Status, a.Body)
		}
		return f
	}
	calls := callTimes(20)
	c.Move(t, shop, second)
	later := callTimes(10)
	for _, m := range c.Members {
		f := stats(m)
		sum, o := uint64(0), f.Objects[0]
		for _, n := range o.Minutes {
			sum += n
		}
		if o.Object != shop || o.Home != second.ID || o.Calls-o.Errors != calls+later || sum != o.Calls || len(f.Unreachable) > 0 {
			t.Errorf("%s: got %+v, want %d + %d successful calls", m.ID, f, calls, later)
		}
	}

	if err := first.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for _, how := range []string{"frozen", "dead"} {
		if f := stats(third); f.Objects[0].Calls-f.Objects[0].Errors != later || !slices.Equal(f.Unreachable, []string{first.ID}) {
			t.Errorf("with a %s station: got %+v, want %d successful calls", how, f, later)
		}
		out, err := stationtest.RunCommands(t, &stationtest.Station{Process: third.Process, T: t}, third.Dir, "station top")
		want := fmt.Sprintf("Station %s is unreachable, so its calls are not included.\n", first.ID)
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("with a %s station, station top printed %s %v", how, out, err)
		}
		first.Kill()
	}
}
