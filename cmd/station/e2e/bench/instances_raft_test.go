//go:build slow || soak

package bench_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// launchRaftCarts returns a cluster of three stations, and the first of them, which has created n instances.
func launchRaftCarts(t *testing.T, n int) (*stationtest.Cluster, *carts) {
	c := stationtest.NewCluster(t, 3)
	c.SaveSource(t, c.Members[0], "cart", cartScript)
	c.Move(t, "cart", c.Members[0])
	s := &carts{Station: &stationtest.Station{Process: c.Members[0].Process, T: t}, client: stationtest.NewClient(t)}
	began := time.Now()
	s.writeAll(n)
	t.Logf("%d instances: creation %v", n, time.Since(began))
	return c, s
}

// TestManyInstancesOnRaft is TestSaveWithManyInstances for a cluster. It then moves the instances, and kills their home.
func TestManyInstancesOnRaft(t *testing.T) {
	n := testenv.Size(200, 100_000)
	_, few := launchRaftCarts(t, testenv.Size(10, 1000))
	c, many := launchRaftCarts(t, n)
	last := fmt.Sprint("cart:", n-1)
	c.AwaitEqual(t, last)
	compareSaves(t, few, many, cartScript)

	disrupt := func(what string, do func()) {
		began := time.Now()
		do()
		testenv.Until(t, "an instance responds", func() bool {
			return c.Request("POST", c.Members[0], "/objects/"+last, "").Status == http.StatusOK
		})
		t.Logf("%s: %v", what, time.Since(began))
		if got := many.status().Count; got != int64(n) {
			t.Errorf("%d of %d instances are left after the %s", got, n, what)
		}
	}
	disrupt("move", func() { c.Move(t, "cart", c.Members[1]) })
	if !testenv.Soak { // TestInstancesOutliveFailover covers the rest
		return
	}
	disrupt("failover", c.Members[1].Kill)
	many.writeAll(n / 20)
	disrupt("return of the killed station", func() {
		c.AwaitAllVoting(t)
		c.Move(t, "cart", c.Members[1])
	})
}
