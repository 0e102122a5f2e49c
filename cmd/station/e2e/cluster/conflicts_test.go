//go:build slow || soak

package cluster_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// seatScript sells one seat. Each booking has its own key.
const seatScript = `
function POST(request)
  if state.count{ prefix = "booking:" } > 0 then fail(409, "sold_out", "The seat is taken.") end
  state.set("booking:" .. request.who, true)
  return { booked = request.who }
end
function PUT() state.set("open", true) end
function GET() return { count = state.count{ prefix = "booking:" } } end`

// TestSeatIsSoldOnce sells a seat on each side of a failover. The former home's booking must become a conflict, which the operator
// manages through another station.
func TestSeatIsSoldOnce(t *testing.T) {
	t.Parallel()
	c := saas{stationtest.NewCluster(t, 3), t.TempDir()}
	old, seats := c.Members[2], []string{"seat_a", "seat_b", "seat_c"}
	for _, seat := range seats {
		c.SaveSource(t, c.Members[0], seat, seatScript)
		c.Move(t, seat, old)
		c.want("PUT", "/objects/"+seat, "", "204 ")
		c.AwaitEqual(t, seat)
	}
	c.Members[0].Kill()
	c.Members[1].Kill()
	for _, seat := range seats {
		if r := c.Request("POST", old, "/objects/"+seat+"?who=ann", ""); r.Status != http.StatusOK {
			t.Fatal(r)
		}
	}
	old.Kill()
	c.Start(t, c.Members[0])
	c.Start(t, c.Members[1])
	for _, seat := range seats {
		c.want("POST", "/objects/"+seat+"?who=bob", "", "booked")
	}
	c.want("GET", "/api/cluster/conflicts", "", `"count":0,"missing_stations":["station3"]`)

	c.Start(t, old)
	c.await("/health/summary", "Station station3 holds 3 conflicts")
	for _, seat := range seats {
		c.AwaitEqual(t, seat)
		c.want("GET", "/objects/"+seat, "", `"count":1`)
	}
	c.fails("station cluster remove station3", "holds conflicts")
	c.fails("station cluster conflicts discard --yes 'memo*'", `no conflict matches "memo*"`)
	c.run("station cluster conflicts apply --yes seat_a && station cluster conflicts discard --yes '*_b'")
	c.want("GET", "/objects/seat_a", "", `"count":2`)
	c.want("GET", "/objects/seat_b", "", `"count":1`)
	c.await("/health/summary", "Station station3 holds 1 conflict,")
	c.AwaitAllVoting(t)
	c.run("station cluster remove station3 --force")
}

// fails runs a command that must fail, and checks its output.
func (c saas) fails(line string, want ...string) {
	c.T.Helper()
	out, err := stationtest.RunCommands(c.T, &stationtest.Station{Process: c.Members[0].Process, T: c.T}, c.dir, line)
	for _, text := range want {
		if err == nil || !strings.Contains(out, text) {
			c.T.Fatalf("%s: got %v, want a failure with %q:\n%s", line, err, text, out)
		}
	}
}
