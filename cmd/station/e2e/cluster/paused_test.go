//go:build slow || soak

package cluster_test

import (
	"net/http"
	"sync"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestPausedHome checks that a home does not run the requests that arrived while it was paused and its object was taken over.
func TestPausedHome(t *testing.T) {
	t.Parallel()
	const object, script = "orders", `function POST() return { count = state.incr("count") } end`
	c := stationtest.NewCluster(t, 3)
	home, other := c.Members[2], c.Members[0]
	c.SaveSource(t, other, object, script)
	c.AwaitSource(t, object, script, 1)
	c.AwaitAllVoting(t)
	c.Move(t, object, home)
	order := func(m *stationtest.Member) stationtest.Result {
		return c.Request(http.MethodPost, m, "/objects/"+object, "")
	}
	testenv.Until(t, "the home takes an order", func() bool { return order(home).Status == http.StatusOK })
	c.AwaitEqual(t, object)

	thaw := home.Freeze(t, false) // the transport keeps accepting requests
	var taken stationtest.Result
	testenv.Until(t, "another station takes an order", func() bool {
		taken = order(other)
		return taken.Status == http.StatusOK
	})
	var late sync.WaitGroup
	for range 5 {
		late.Go(func() {
			if r := order(home); r.Body == taken.Body {
				t.Errorf("both homes responded with %s", r.Body)
			}
		})
	}
	order(other) // lets the late requests arrive
	thaw()
	late.Wait()
}
