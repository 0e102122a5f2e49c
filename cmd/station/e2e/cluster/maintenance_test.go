//go:build slow || soak

package cluster_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// shop is a cluster that runs a script with numbered orders.
type shop struct {
	*stationtest.Cluster
	dir string
}

const ordersScript = `
function POST(request) state.set("order:" .. state.incr("total"), request.who) end
function GET() return state.all() end`

// newShop starts a cluster whose first station runs the shop and has taken two orders.
func newShop(t *testing.T, stations int) shop {
	c := &stationtest.Cluster{T: t, Client: stationtest.OneShotClient(), Network: &stationtest.Network{}}
	c.Env = []string{"STATION_TAKEOVER_SECONDS=5"}
	s := shop{c.Grow(t, stations), t.TempDir()}
	first := s.Members[0]
	s.SaveSource(t, first, "shop", ordersScript)
	s.Move(t, "shop", first)
	s.order(first, "ann")
	s.order(first, "bob")
	s.AwaitEqual(t, "shop")
	return s
}

// await repeats a request until the status and body of its response contain the given string.
func (s shop) await(m *stationtest.Member, method, path, body, want string) {
	s.T.Helper()
	testenv.Eventually(s.T, method+" "+path, func() error {
		r := s.Request(method, m, path, body)
		if got := fmt.Sprint(r.Status, " ", r.Body); !strings.Contains(got, want) {
			return fmt.Errorf("got %s, want %s", got, want)
		}
		return nil
	})
}

func (s shop) order(m *stationtest.Member, who string) {
	s.T.Helper()
	s.await(m, "POST", "/objects/shop?who="+who, "", "204 ")
}

func (s shop) upload(m *stationtest.Member, name string, size int) {
	s.T.Helper()
	if err := os.WriteFile(filepath.Join(s.dir, name), bytes.Repeat([]byte("x"), size), 0o600); err != nil {
		s.T.Fatal(err)
	}
	s.run(m, "station files put shop "+name)
}

func (s shop) try(m *stationtest.Member, line string) (string, error) {
	return stationtest.RunCommands(s.T, &stationtest.Station{Process: m.Process, T: s.T}, s.dir, line)
}

func (s shop) run(m *stationtest.Member, line string) string {
	s.T.Helper()
	out, err := s.try(m, line)
	if err != nil {
		s.T.Fatalf("%s: %v\n%s", line, err, out)
	}
	return out
}

func (s shop) awaitNoLoss(m *stationtest.Member) {
	s.T.Helper()
	testenv.Eventually(s.T, "health reports no loss", func() error {
		r := s.Request("GET", m, "/health/summary", "")
		if r.Status != http.StatusOK || strings.Contains(r.Body, `"loss"`) || strings.Contains(r.Body, `"unavailable"`) {
			return fmt.Errorf("got %d %s", r.Status, r.Body)
		}
		return nil
	})
}

// whileStopped stops a member cleanly, calls edit with the path of a file in its data folder, and starts the member again.
func (s shop) whileStopped(m *stationtest.Member, file string, edit func(path string) error) {
	s.T.Helper()
	if err := m.Stop(); err != nil {
		s.T.Fatal(err)
	}
	if err := edit(filepath.Join(m.Dir, "data", file)); err != nil {
		s.T.Fatal(err)
	}
	s.Start(s.T, m)
}

// TestReplaceAllServers replaces each station of a cluster with a join and a removal, without pauses, while clients keep writing.
func TestReplaceAllServers(t *testing.T) {
	t.Parallel()
	const instances, writers = 2000, 4
	s := shop{stationtest.NewCluster(t, 3), t.TempDir()}
	s.SaveSource(t, s.Members[0], "cart", `object.instances = { max = 5000 }
		function POST(request) state.set(request.key, true) end
		function GET() return state.all() end`)
	var via atomic.Pointer[stationtest.Member]
	via.Store(s.Members[2])
	var next atomic.Int64
	var acknowledged sync.Map // the instance of each key
	write := func(n int64) bool {
		cart, key := fmt.Sprint("/objects/cart:c", n%instances), fmt.Sprint("k", n)
		ok := s.Request("POST", via.Load(), cart+"?key="+key, "").Status == http.StatusNoContent
		if ok {
			acknowledged.Store(key, cart)
		}
		return ok
	}
	var created atomic.Int64
	var done atomic.Bool
	var all sync.WaitGroup
	defer all.Wait()
	defer done.Store(true)
	for range writers {
		all.Go(func() {
			for !done.Load() {
				n := next.Add(1)
				for !write(n) && !done.Load() {
					time.Sleep(20 * time.Millisecond)
				}
				if created.Add(1) > instances {
					time.Sleep(20 * time.Millisecond) // leaves the CPU to the stations
				}
			}
		})
	}
	for goal := int64(100); goal <= instances; goal += 100 {
		testenv.Until(t, "the instances exist", func() bool { return created.Load() >= goal })
	}
	for _, old := range s.Members[:3] {
		fresh := s.Add(t)
		via.Store(fresh)
		s.run(fresh, "station cluster remove "+old.ID)
		old.Kill()
	}
	done.Store(true)
	all.Wait()

	states, count := map[string]map[string]bool{}, 0
	for key, cart := range acknowledged.Range {
		path := cart.(string)
		if states[path] == nil {
			testenv.Eventually(t, "reading "+path, func() error {
				r, state := s.Request("GET", via.Load(), path, ""), map[string]bool{}
				states[path] = state
				if r.Retryable() {
					return fmt.Errorf("got %d %s", r.Status, r.Body)
				}
				return json.Unmarshal([]byte(r.Body), &state)
			})
		}
		count++
		if !states[path][key.(string)] {
			t.Fatalf("%s lacks %s, which was acknowledged", path, key)
		}
	}
	t.Logf("%d instances have all %d acknowledged writes", len(states), count)
	s.awaitNoLoss(via.Load())
}

// TestRemoveDuringFirstCopy removes the only complete replica while a new station copies it over a slow link.
func TestRemoveDuringFirstCopy(t *testing.T) {
	t.Parallel()
	s := newShop(t, 1)
	old := s.Members[0]
	s.run(old, "station backup create --to before.tar")
	s.upload(old, "photos", 3<<20)
	s.Network.Rate.Store(256 << 10)
	fresh := s.Add(t)
	removed := make(chan error, 1)
	go func() {
		out, err := s.try(fresh, "station cluster remove station1")
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		removed <- err
	}()
	s.await(old, "GET", "/api/cluster/stations", "", `"is_drained":true`)
	if out, err := s.try(old, "station restore shop --from before.tar --yes"); err == nil {
		t.Errorf("the station that is being removed has run a restore: %s", out)
	}
	if err := <-removed; err != nil {
		t.Fatal(err)
	}
	old.Kill()
	s.await(fresh, "GET", "/objects/shop", "", `"order:2":"bob"`)
	s.run(fresh, "station files get shop photos - | cmp - photos")
}

// newBranches is like newShop, and adds a script with the tenant branch:north, and the backup before.tar.
func newBranches(t *testing.T, stations int) shop {
	s := newShop(t, stations)
	first := s.Members[0]
	s.SaveSource(t, first, "branch", `object.instances = { max = 5, create = "setup" } function setup() end`+ordersScript)
	s.Move(t, "branch", first)
	s.run(first, "station create branch:north && station backup create --to before.tar")
	return s
}

// TestRestoreDuringFirstCopy restores a script on a station that lacks its instances.
func TestRestoreDuringFirstCopy(t *testing.T) {
	t.Parallel()
	s := newBranches(t, 1)
	old := s.Members[0]
	s.run(old, "head -c 20000000 /dev/zero >photos && station files put branch:north photos")
	s.Network.Rate.Store(64 << 10)
	fresh := s.Add(t)
	s.AwaitSeen(t)
	s.await(fresh, "GET", "/objects/branch:north", "", "200 ")
	const restore = "station restore branch --from before.tar --yes"
	if out, err := s.try(fresh, restore); err == nil || !strings.Contains(out, `Run the restore on station "station1"`) {
		t.Fatalf("got %v %s, want a refusal", err, out)
	}
	s.Network.Rate.Store(0)
	s.run(old, restore+" && station files get branch:north photos - | cmp - photos")
}

// TestRestoreOnLaggingStation restores a script on a station that has not received its newest instance yet.
func TestRestoreOnLaggingStation(t *testing.T) {
	t.Parallel()
	s := newBranches(t, 2)
	home, other := s.Members[0], s.Members[1]
	s.await(other, "GET", "/api/objects/branch:north@station2/files", "", "200 ")
	s.Network.Rate.Store(256 << 10)
	s.run(home, "head -c 1500000 /dev/zero >photos && station create branch:south && station files put branch:south photos")
	s.run(other, "station restore branch --from before.tar --yes")
	s.await(other, "GET", "/api/objects/branch:south/files", "", "photos")
	s.await(other, "GET", "/api/cluster/conflicts", "", `"count":0`)
}

// TestRenameOverSlowLink renames a tenant whose copy takes longer than a station waits for a single commit.
func TestRenameOverSlowLink(t *testing.T) {
	t.Parallel()
	s := newBranches(t, 2)
	home, other := s.Members[0], s.Members[1]
	s.run(home, "head -c 1800000 /dev/zero >photos && station files put branch:north photos")
	s.await(other, "GET", "/api/objects/branch:north@station2/files", "", "photos")
	s.Network.Rate.Store(256 << 10)
	s.run(home, "station rename branch:north branch:south --yes && station files get branch:south photos - | cmp - photos")
}

// TestRemoveKeepsDataWithoutScript replaces a station on which one script was pruned, and another was lost, before it created the cluster.
func TestRemoveKeepsDataWithoutScript(t *testing.T) {
	t.Parallel()
	standalone := func(*stationtest.Member) []string { return nil }
	s := shop{&stationtest.Cluster{T: t, Client: stationtest.OneShotClient(), Flags: standalone}, t.TempDir()}
	s.Env = []string{"STATION_WATCH=false"}
	old := s.Add(t)
	s.run(old, `mkdir scripts && echo 'function GET() return state.all() end' | tee scripts/lost.lua >scripts/pruned.lua &&
		station deploy --yes && station state set lost n 1 && station state set pruned n 2 &&
		mv scripts/pruned.lua . && station deploy --yes --prune`)
	s.Flags = nil
	s.whileStopped(old, "versions/lost", os.RemoveAll)
	fresh := s.Add(t)
	s.await(fresh, "GET", "/health/summary", "", "Data of lost")
	awaitReady(t, &stationtest.Station{Process: fresh.Process, T: t})
	s.run(old, "station accept-loss lost --yes 2>&1 | grep 'First save the script'") // that would allow the removal
	if out, err := s.try(fresh, "station cluster remove station1"); err == nil || !strings.Contains(out, "Save or restore the script") {
		t.Fatalf("got %v %s, want a refusal", err, out)
	}
	s.run(fresh, "station save lost scripts/lost.lua && station cluster remove station1")
	old.Kill()
	s.run(fresh, "station save pruned pruned.lua")
	s.await(fresh, "GET", "/objects/lost", "", `"n":1`)
	s.await(fresh, "GET", "/objects/pruned", "", `"n":2`)
}

// TestRemovedStationRefusesCalls restarts a home that was removed while it was down.
func TestRemovedStationRefusesCalls(t *testing.T) {
	t.Parallel()
	s := newShop(t, 2)
	voter, old := s.Members[0], s.Members[1]
	s.Move(t, "shop", old)
	old.Kill()
	s.run(voter, "station cluster remove station2")
	s.Start(t, old)
	s.await(old, "GET", "/health/ready", "", "was removed")
	if r := s.Request("POST", old, "/objects/shop?who=cy", ""); r.Status != http.StatusServiceUnavailable {
		t.Errorf("got %d %s, want 503", r.Status, r.Body)
	}
}

// TestDeletionDuringFirstCopy checks that a download that outlasts its object does not bring the data back.
func TestDeletionDuringFirstCopy(t *testing.T) {
	t.Parallel()
	s := newShop(t, 1)
	old := s.Members[0]
	s.upload(old, "photos", 2<<20)
	s.Network.Rate.Store(256 << 10)
	fresh := s.Add(t)
	s.await(fresh, "GET", "/api/cluster/stations", "", `"copied_bytes"`)
	s.run(old, "station rm --yes shop")
	s.SaveSource(t, old, "shop", ordersScript)
	s.order(old, "cy")
	awaitReady(t, &stationtest.Station{Process: fresh.Process, T: t})
	s.AwaitEqual(t, "shop")
	s.await(fresh, "GET", "/api/cluster/conflicts", "", `"count":0`)
}

// TestNoCompleteReplica loses the only complete replica, and follows the advice of health.
func TestNoCompleteReplica(t *testing.T) {
	t.Parallel()
	s := newShop(t, 1)
	old := s.Members[0]
	s.run(old, "station backup create --to before.tar")
	s.upload(old, "photos", 20<<20)
	s.Network.Rate.Store(64 << 10)
	fresh := s.Add(t)
	s.AwaitSource(t, "shop", ordersScript, 1)
	s.AwaitSeen(t)
	if out := s.run(fresh, "station status shop"); !strings.Contains(out, "incomplete") && !strings.Contains(out, "unknown") {
		t.Errorf("the status does not show the incomplete replica:\n%s", out)
	}
	old.Kill()
	testenv.Until(t, "the cluster is recovered", func() bool {
		_, err := s.try(fresh, "station cluster recover --yes")
		return err == nil
	})
	s.await(fresh, "GET", "/health/summary", "", `station accept-loss shop`)
	s.await(fresh, "POST", "/objects/shop?who=cy", "", `"replica_incomplete"`)
	awaitReady(t, &stationtest.Station{Process: fresh.Process, T: t})
	if out, err := s.try(fresh, "station cluster remove station1"); err == nil || !strings.Contains(out, "complete replica of shop") {
		t.Errorf("got %v %s, want a refusal that names the shop", err, out)
	}
	if out := s.run(fresh, "station cluster remove station1 --force"); !strings.Contains(out, "Data of shop") {
		t.Errorf("got %s, want a report of the loss", out)
	}
	if out, err := s.try(fresh, "station backup create --to during.tar"); err == nil {
		t.Errorf("a backup without the shop's data counts as complete: %s", out)
	}
	s.run(fresh, "station accept-loss shop --yes && station restore shop --from before.tar --yes")
	s.await(fresh, "GET", "/objects/shop", "", `"order:2":"bob"`)
	s.awaitNoLoss(fresh)
}

// TestStopSendsBacklog stops a home whose peer needs several seconds to catch up.
func TestStopSendsBacklog(t *testing.T) {
	t.Parallel()
	s := newShop(t, 2)
	voter, home := s.Members[0], s.Members[1]
	s.Move(t, "shop", home)
	s.Network.Rate.Store(256 << 10)
	s.upload(home, "video", 1<<20)
	s.order(home, "cy")
	if err := home.Stop(); err != nil {
		t.Fatal(err)
	}
	s.await(voter, "GET", "/objects/shop", "", `"order:3":"cy"`)
}
