//go:build slow || soak

package cluster_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestQueriesAfterFailover checks that a station that ran queries as the home and then became a replica returns current data when it
// becomes the home again.
func TestQueriesAfterFailover(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	first, second := c.Members[0], c.Members[1]
	c.SaveSource(t, first, "club", `
function GET() return { count = state.count{ where = { "open", "=", true } } } end
function POST() for i = 1, 1000 do state.set("k" .. i, { open = true }) end end
function PUT()
  for i = 1, 100 do state.set("k" .. i, { open = false }) end
  for i = 101, 110 do state.set("k" .. i, { open = true }, { ttl = 0.001 }) end
  state.set("k111", { open = true }, { ttl = 86400 })
end`)
	wantCount := func(m *stationtest.Member, want int) {
		t.Helper()
		var r stationtest.Result
		testenv.Until(t, "the object responds", func() bool {
			r = c.Request(http.MethodGet, m, "/objects/club", "")
			return r.Status == http.StatusOK
		})
		if r.Count != want {
			t.Fatalf("got %s, want the count %d", r.Body, want)
		}
	}
	write := func(method string, m *stationtest.Member) {
		t.Helper()
		testenv.Until(t, "the idempotent write succeeds", func() bool {
			return c.Request(method, m, "/objects/club", "").Status/100 == 2
		})
	}
	c.Move(t, "club", first)
	write(http.MethodPost, first)
	for _, m := range []*stationtest.Member{first, c.Members[2], second} { // fill each station's query cache
		c.Move(t, "club", m)
		wantCount(m, 1000)
	}
	write(http.MethodPut, second)
	c.AwaitEqual(t, "club")
	second.Kill()
	wantCount(first, 890)
	testenv.Until(t, "the key still has its expiration time", func() bool {
		return strings.Contains(c.Request(http.MethodGet, first, "/api/objects/club/state?key=k111", "").Body, "expires")
	})
}
