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

// TestStatsOfCluster: any station gives the figures of all, those of a moved object as one, and names whoever does not answer.
func TestStatsOfCluster(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	first, second, third := c.Members[0], c.Members[1], c.Members[2]
	shop := c.CreateCounterAt(t, first, "shop")
	answered := func(n int) (ok uint64) {
		for i := range n {
			if post(c, i, shop).Status == http.StatusOK { // a refused call may be an error of the object, too
				ok++
			}
		}
		return ok
	}
	figures := func(at *stationtest.Member) (f struct {
		Objects []struct {
			Object  string `json:"object_id"`
			Home    string
			Calls   uint64
			Errors  uint64
			Minutes []uint64 `json:"calls_by_minute"`
		}
		Unreachable []string
	}) {
		if a := c.Request(http.MethodGet, at, "/api/stats?sort=busy&limit=1", ""); a.Status != http.StatusOK || json.Unmarshal([]byte(a.Body), &f) != nil || len(f.Objects) != 1 {
			t.Fatalf("the figures are %d %s", a.Status, a.Body)
		}
		return f
	}
	calls := answered(20)
	c.Move(t, shop, second)
	later := answered(10)
	for _, m := range c.Members {
		f := figures(m)
		sum, o := uint64(0), f.Objects[0]
		for _, n := range o.Minutes {
			sum += n
		}
		if o.Object != shop || o.Home != second.ID || o.Calls-o.Errors != calls+later || sum != o.Calls || len(f.Unreachable) > 0 {
			t.Errorf("%s says %+v of %d and %d calls", m.ID, f, calls, later)
		}
	}

	if err := first.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for _, how := range []string{"frozen", "dead"} {
		if f := figures(third); f.Objects[0].Calls-f.Objects[0].Errors != later || !slices.Equal(f.Unreachable, []string{first.ID}) {
			t.Errorf("if a station is %s, another one says %+v; it has %d calls", how, f, later)
		}
		out, err := stationtest.RunCommands(t, &stationtest.Station{Process: third.Process, T: t}, third.Dir, "station top")
		if want := fmt.Sprintf("The station %s does not answer: its calls are missing.\n", first.ID); err != nil || !strings.Contains(out, want) {
			t.Errorf("if a station is %s, station top prints %s %v", how, out, err)
		}
		first.Kill()
	}
}
