//go:build external

package shared_test

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestGuardOnTwoStations checks that a guarded socket ends when the site's home drains or dies, although the instance stays where it is.
func TestGuardOnTwoStations(t *testing.T) {
	t.Parallel()
	a, b := drainedPair(t, "", "office.lua", stationtest.GuardingSite, "desk.lua", stationtest.GuardedInstance)
	homeOf := func(object string) string {
		return send(oneShot, "OPTIONS", a.operator+"/objects/"+object).Header.Get("X-Station-Id")
	}
	connect := func(drained *machine) (stationtest.Socket, *machine) {
		drained.wantOutput(true, "", "cluster", "drain", "--undo")
		awaitOwners(a, b)
		site, other := a, b
		if homeOf("office") == b.id {
			site, other = b, a
		}
		desk := 0
		testenv.Until(t, "a desk is on the other station", func() bool {
			desk++
			return homeOf(fmt.Sprint("desk:", desk)) == other.id
		})
		return stationtest.CheckGuard(t, other.operator, fmt.Sprint(desk)), site
	}
	socket, site := connect(a)
	site.wantOutput(true, "can be stopped safely", "cluster", "drain")
	socket.Want("closed 1012")
	socket, site = connect(site)
	site.Kill()
	socket.Want("closed 1012")
}
