package main_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestFiguresOfCluster: any station gives the figures of all, those of a moved object as one, and names whoever does not answer.
func TestFiguresOfCluster(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := newCluster(t, 3)
	first, second, third := c.all[0], c.all[1], c.all[2]
	shop := c.objectAt(t, first, "shop")
	answered := func(n int) (ok uint64) {
		for i := range n {
			if c.post(i, shop).status == http.StatusOK { // a refused call may be an error of the object, too
				ok++
			}
		}
		return ok
	}
	figures := func(at *member) (f struct {
		Objects []struct {
			Object  string `json:"object_id"`
			Home    string
			Calls   uint64
			Errors  uint64
			Minutes []uint64 `json:"calls_by_minute"`
		}
		Silent []string
	}) {
		if a := c.ask(http.MethodGet, at, "/figures?sort=busy&limit=1", ""); a.status != http.StatusOK || json.Unmarshal([]byte(a.body), &f) != nil || len(f.Objects) != 1 {
			t.Fatalf("the figures are %d %s", a.status, a.body)
		}
		return f
	}
	calls := answered(20)
	c.move(t, shop, second)
	later := answered(10)
	for _, m := range c.all {
		f := figures(m)
		sum, o := uint64(0), f.Objects[0]
		for _, n := range o.Minutes {
			sum += n
		}
		if o.Object != shop || o.Home != second.id || o.Calls-o.Errors != calls+later || sum != o.Calls || len(f.Silent) > 0 {
			t.Errorf("%s says %+v of %d and %d calls", m.id, f, calls, later)
		}
	}

	if err := first.signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for _, how := range []string{"frozen", "dead"} {
		if f := figures(third); f.Objects[0].Calls-f.Objects[0].Errors != later || !slices.Equal(f.Silent, []string{first.id}) {
			t.Errorf("if a station is %s, another one says %+v; it has %d calls", how, f, later)
		}
		out, err := sh(t, &station{third.running, t}, third.dir, "station top")
		if want := fmt.Sprintf("The station %s does not answer: its calls are missing.\n", first.id); err != nil || !strings.Contains(out, want) {
			t.Errorf("if a station is %s, station top prints %s %v", how, out, err)
		}
		first.kill()
	}
}
