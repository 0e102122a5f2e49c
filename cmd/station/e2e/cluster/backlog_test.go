//go:build slow || soak

package cluster_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// stopCopying makes files take minutes to reach another station. Heartbeats and small commits still get through.
func (s shop) stopCopying() { s.Network.Rate.Store(64 << 10) }

// start runs a command line in the background. The channel receives its output, followed by its error, if any.
func (s shop) start(m *stationtest.Member, line string) <-chan string {
	result := make(chan string, 1)
	go func() {
		out, err := s.try(m, line)
		if err != nil {
			out += "\n" + err.Error()
		}
		result <- out
	}()
	return result
}

// TestHomeServesDuringBacklog moves a script in each direction, while the other station is copying a large file.
func TestHomeServesDuringBacklog(t *testing.T) {
	t.Parallel()
	s := newShop(t, 2)
	for i, step := range []struct{ command, want string }{
		{"station cluster move shop station2", "now runs on station2"},
		{"station cluster drain station2", "can be stopped safely"},
	} {
		home, next := s.Members[i], s.Members[1-i]
		s.await(home, "GET", "/api/objects/shop/status", "", `"missing_commits":0}`)
		s.stopCopying()
		s.upload(home, "video"+home.ID, 30<<20)
		done := s.start(next, step.command)
		s.await(next, "GET", "/api/cluster/stations", "", `"backlog":1`)
		s.order(next, "cy")
		s.await(next, "GET", "/api/objects/shop/status", "", `"home":"`+home.ID+`"`)
		s.Network.Rate.Store(0)
		if out := <-done; !strings.Contains(out, step.want) {
			t.Fatalf("%s: %s", step.command, out)
		}
	}
	s.await(s.Members[0], "GET", "/objects/shop", "", `"total":4`)
}

// TestMessagesDuringFirstCopy checks that a cluster of one keeps delivering messages while a station joins.
func TestMessagesDuringFirstCopy(t *testing.T) {
	t.Parallel()
	s := newShop(t, 1)
	old := s.Members[0]
	s.SaveSource(t, old, "till", `function POST() objects.send("ledger", "book", true) end`)
	s.SaveSource(t, old, "ledger", `function book() state.incr("booked") end function GET() return state.all() end`)
	s.run(old, "head -c 30000000 /dev/zero >photos && station files put till photos && station files put ledger photos")
	s.stopCopying()
	s.Add(t)
	s.AwaitSeen(t)
	s.await(old, "POST", "/objects/till", "", "204 ")
	s.await(old, "GET", "/objects/ledger", "", `"booked":1`)
	s.await(old, "GET", "/api/objects/till/status", "", `"is_incomplete":true`)
}

// TestRestoreWaitsForReplica restores a tenant whose home is another station, which then fails.
func TestRestoreWaitsForReplica(t *testing.T) {
	t.Parallel()
	s := newBranches(t, 2)
	voter, home := s.Members[0], s.Members[1]
	s.run(voter, "head -c 1000000 /dev/zero >photos && station files put branch:north photos && "+
		"station backup create branch:north --to north.tar && station rm branch:north --release --yes")
	s.Move(t, "branch", home)
	s.Network.Rate.Store(256 << 10)
	s.run(voter, "station restore --from north.tar --yes")
	home.Kill()
	s.await(voter, "GET", "/api/objects/branch:north/files", "", "photos")
}

// TestRestoreWithoutReplica checks that a restore stays unfinished while no other station can copy its objects.
func TestRestoreWithoutReplica(t *testing.T) {
	t.Parallel()
	s := newBranches(t, 2)
	home, other := s.Members[0], s.Members[1]
	if err := other.Stop(); err != nil {
		t.Fatal(err)
	}
	const restore = "station restore shop --from before.tar --yes"
	if out, err := s.try(home, restore); err == nil || !strings.Contains(out, "No other station responds") {
		t.Fatalf("got %v %s, want a restore that says why it has not finished", err, out)
	}
	s.await(home, "GET", "/api/objects/shop/status", "", "again to finish it")
	s.Start(t, other)
	s.AwaitSeen(t)
	s.run(home, restore)
	s.await(home, "GET", "/api/objects/shop/status", "", `"condition":"normal"`)
}

// TestReplacementEndsBackups replaces the only station that has backup settings.
func TestReplacementEndsBackups(t *testing.T) {
	t.Parallel()
	s := shop{stationtest.NewCluster(t, 1, "STATION_BACKUP_TO="+t.TempDir(), "STATION_BACKUP_MIN_FREE=1MiB"), t.TempDir()}
	s.SaveSource(t, s.Members[0], "shop", ordersScript)
	s.run(s.Members[0], "station backup create")
	s.Env = nil
	fresh := s.Add(t)
	s.run(fresh, "station cluster remove station1")
	const warning, dismiss = "none of its stations makes them", "station accept-loss station.internal.backups"
	s.await(fresh, "GET", "/health/summary", "", dismiss)
	s.run(fresh, dismiss+" --yes")
	testenv.Until(t, "the warning is gone", func() bool {
		r := s.Request("GET", fresh, "/health/summary", "")
		return r.Status == http.StatusOK && !strings.Contains(r.Body, warning)
	})
}
