//go:build slow || soak

package cluster_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// saas is a cluster in which a site, its tenants and their rooms have three different homes.
type saas struct {
	*stationtest.Cluster
	dir string
}

const roomScript = `
object.instances = { max = 3 }
function POST() files.put("note", "post " .. state.incr("posts")) return { count = state.get("posts") } end
function PUT() schedule.after(2, "remind") end
function remind() state.incr("reminded") end
function GET() return { count = state.get("posts", 0), note = files.get("note"), reminded = state.get("reminded") } end`

func newSaaS(t *testing.T) saas {
	c := saas{stationtest.NewCluster(t, 3), t.TempDir()}
	for i, script := range [][2]string{{"site", `
function POST(request) return objects.create("salon:" .. request.name) end
function PUT(request) return { found = objects.delete("salon:" .. request.name) } end
function GET() return { ids = objects.list("salon:"), indexed = state.count{ from = "salon" } } end`,
	}, {"salon", `
object.instances = { max = 10, create = "setup", index = "plan" }
object.mounts = { ["/rooms"] = "room" }
function setup() state.set("plan", "pro") end`,
	}, {"room", roomScript}} {
		c.SaveSource(t, c.Members[0], script[0], script[1])
		c.Move(t, script[0], c.Members[i])
	}
	return c
}

// want sends a request to the first member, and checks the first response that is not a request to try again.
func (c saas) want(method, path, body, text string) {
	c.T.Helper()
	var r stationtest.Result
	testenv.Until(c.T, method+" "+path, func() bool {
		r = c.Request(method, c.Members[0], path, body)
		return !r.Retryable() && r.Status != http.StatusTooManyRequests
	})
	if got := fmt.Sprint(r.Status, " ", r.Body); !strings.Contains(got, text) {
		c.T.Fatalf("%s %s: got %s, want %s", method, path, got, text)
	}
}

func (c saas) await(path, text string) {
	c.T.Helper()
	testenv.Until(c.T, path+" has "+text, func() bool { return strings.Contains(c.Request("GET", c.Members[0], path, "").Body, text) })
}

func (c saas) run(line string) {
	c.T.Helper()
	if out, err := stationtest.RunCommands(c.T, &stationtest.Station{Process: c.Members[0].Process, T: c.T}, c.dir, line); err != nil {
		c.T.Fatalf("%s: %v\n%s", line, err, out)
	}
}

// TestTenantsAcrossHomes manages tenants and their mounted instances through a station that runs neither.
func TestTenantsAcrossHomes(t *testing.T) {
	t.Parallel()
	c := newSaaS(t)
	c.want("POST", "/objects/room:salon.ada.lobby", "", "does not exist")
	c.want("POST", "/objects/site", `{"name":"ada"}`, "201 ")
	c.want("GET", "/objects/site", "", `"ids":["salon:ada"]`)
	c.await("/objects/site", `"indexed":1`)
	lobby := stationtest.SiteURL("ada.salon", c.Members[0].URL) + "/rooms/lobby/"
	if r := stationtest.Send(t, stationtest.LoopbackClient(), "POST", lobby, "", nil); r.Status != http.StatusOK {
		t.Fatal(r)
	}
	c.want("DELETE", "/api/objects/room", "", "has_instances")
	c.want("POST", "/api/cluster/move", `{"object_id":"room:salon.ada.lobby","to_station":"station1"}`, "needs_script")

	c.run("station backup create --to backup.tar")
	for _, restore := range []string{"room:salon.ada.lobby", ""} {
		c.want("POST", "/objects/room:salon.ada.lobby", "", `"count":2`)
		c.run("station restore --from backup.tar --yes " + restore)
		c.AwaitEqual(t, "room:salon.ada.lobby")
		c.Move(t, "room", c.Members[1])
		c.want("GET", "/objects/room:salon.ada.lobby", "", `"count":1,"note":"post 1"`)
	}

	c.Move(t, "salon", c.Members[2])
	c.want("PUT", "/objects/site", `{"name":"ada"}`, `"found":true`)
	c.await("/objects/site", `"indexed":0`)
	c.await("/api/objects?prefix=salon:", `"count":0`)
	c.want("POST", "/objects/site", `{"name":"ada"}`, "name_retired")
	c.run("station rm salon:ada --release --yes")
	c.want("POST", "/objects/site", `{"name":"ada"}`, "201 ")
	c.want("GET", "/objects/room:salon.ada.lobby", "", `"count":0`)
	c.run("station rm 'salon:*' --release --yes && station rm salon --yes && station rm room --yes")
	c.want("GET", "/api/cluster/conflicts", "", `"conflicts":[]`)
}

// TestPrunedSenderFailsOver checks that another station delivers the messages of an object and an instance that are out of service.
func TestPrunedSenderFailsOver(t *testing.T) {
	t.Parallel()
	c := saas{stationtest.NewCluster(t, 3), t.TempDir()}
	const send = `function POST() state.set("sent", true) objects.send("ledger", "book") end`
	c.run(`mkdir scripts && echo 'function book() error("a bug") end' >scripts/ledger.lua && echo '` + send + `' >scripts/shop.lua && ` +
		`echo 'object.instances = { max = 3 } ` + send + `' >scripts/cart.lua && station deploy --yes`)
	c.Move(t, "ledger", c.Members[0])
	for _, name := range []string{"shop", "cart:a"} {
		script, _, _ := strings.Cut(name, ":")
		c.Move(t, script, c.Members[2])
		c.want("POST", "/objects/"+name, "", "20")
		c.AwaitEqual(t, name)
	}
	c.run("rm scripts/shop.lua scripts/cart.lua && station deploy --prune --yes")
	c.Members[2].Kill()
	c.SaveSource(t, c.Members[0], "ledger", `function book() state.incr("booked") end`)
	c.await("/api/objects/ledger/state", `"booked":2`)
}

// TestInstancesOutliveFailover kills the home of a script with instances, and changes them before it returns and runs them again.
func TestInstancesOutliveFailover(t *testing.T) {
	t.Parallel()
	c := newSaaS(t)
	home, names := c.Members[2], []string{"room:kept", "room:deleted", "room:reused"}
	for _, name := range names {
		c.want("POST", "/objects/"+name, "", `"count":1`)
		c.want("POST", "/objects/"+name, "", `"count":2`)
		c.AwaitEqual(t, name)
	}
	c.want("PUT", "/objects/room:kept", "", "204 ")
	c.AwaitEqual(t, "room:kept")
	home.Kill()

	c.await("/api/objects/room:kept@station1/state", "reminded")
	c.await("/objects/room:kept", `"count":2,"note":"post 2","reminded":1`)
	c.want("POST", "/objects/room:new", "", "instance_limit")
	c.run("station rm room:deleted --yes && station rm room:reused --yes")
	c.want("POST", "/objects/room:reused", "", `"count":1`)
	c.want("POST", "/objects/room:new", "", `"count":1`)

	c.AwaitAllVoting(t)
	c.Move(t, "room", home)
	c.want("GET", "/objects/room:reused", "", `"count":1,"note":"post 1"`)
	c.want("GET", "/objects/room:new", "", `"count":1,"note":"post 1"`)
	c.want("GET", "/objects/room:deleted", "", `"count":0`)
	c.want("POST", "/objects/room:deleted", "", "instance_limit")
}

// TestReturnWithUnreplicatedTenants brings back a home that has a new tenant, and a room of a tenant whose name has a new owner by then.
func TestReturnWithUnreplicatedTenants(t *testing.T) {
	t.Parallel()
	c := newSaaS(t)
	old := c.Members[2]
	c.want("POST", "/objects/site", `{"name":"ada"}`, "201 ")
	c.Move(t, "salon", old)
	c.want("POST", "/objects/room:salon.ada.lobby", "", `"count":1`)
	c.AwaitEqual(t, "room:salon.ada.lobby")
	c.Members[0].Kill()
	c.Members[1].Kill()
	for _, path := range []string{"/objects/room:salon.ada.private", "/api/objects/salon:bob/create", "/objects/room:salon.bob.lobby"} {
		if r := c.Request("POST", old, path, ""); r.Status >= http.StatusMultipleChoices {
			t.Fatalf("%s: %v", path, r)
		}
	}
	old.Kill()
	c.Start(t, c.Members[0])
	c.Start(t, c.Members[1])
	c.Move(t, "salon", c.Members[0])
	c.Move(t, "room", c.Members[1])
	c.want("DELETE", "/api/objects/salon:ada?release=true", "", "200 ")
	c.want("POST", "/objects/site", `{"name":"ada"}`, "201 ")

	c.Members[1].Kill() // so that the rooms open again while the old home responds
	c.Start(t, old)
	c.Start(t, c.Members[1])
	for _, object := range []string{"salon:bob", "room:salon.bob.lobby", "room:salon.ada.private"} {
		c.await("/api/cluster/conflicts", `"object_id":"`+object+`"`)
	}
	c.AwaitAllVoting(t)
	c.fails("station cluster conflicts apply --all --force --yes",
		`"room:salon.ada.private" belonged to another tenant`, "Applied 2 conflicts.")
	c.want("GET", "/objects/room:salon.bob.lobby", "", `"count":1,"note":"post 1"`)
	c.want("GET", "/objects/room:salon.ada.private", "", `"count":0`)
	c.run("station rm salon:ada --yes 2>&1 | grep 'conflicts still hold some of the data: room:salon.ada.private'")
	c.run("station cluster conflicts discard salon:ada --yes | grep 'Discarded 1 conflict'")
}

// TestReturnAfterRestarts brings back a home with unreplicated rooms, when no running station remembers that the cluster has gone on
// without them. By then, one tenant's name has a new owner, and another tenant is deleted.
func TestReturnAfterRestarts(t *testing.T) {
	t.Parallel()
	t.Run("the rooms fail over", func(t *testing.T) { returnAfterRestarts(t, 0, false) })
	t.Run("the tenants fail over", func(t *testing.T) { returnAfterRestarts(t, 1, false) })
	t.Run("a room cannot be checked", func(t *testing.T) { returnAfterRestarts(t, 0, true) })
}

// returnAfterRestarts moves the rooms to the second member or the first, and the tenants to the other. Only the first starts again.
// If damaged is set, the room of the reused name loses the record that names its tenant.
func returnAfterRestarts(t *testing.T, tenantsAt int, damaged bool) {
	t.Parallel()
	c := newSaaS(t)
	old, names := c.Members[2], []string{"reused", "deleted", "kept"}
	c.Move(t, "salon", old)
	for _, name := range names {
		c.want("POST", "/objects/site", `{"name":"`+name+`"}`, "201 ")
		c.AwaitEqual(t, "salon:"+name)
	}
	c.Members[0].Kill()
	c.Members[1].Kill()
	for _, name := range names {
		if r := c.Request("POST", old, "/objects/room:salon."+name+".private", ""); r.Status != http.StatusOK {
			t.Fatalf("%s: %v", name, r)
		}
	}
	if damaged {
		if err := old.Stop(); err != nil { // writes the state file
			t.Fatal(err)
		}
		file := filepath.Join(old.Dir, "data/state/room:salon.reused.private/state.tsv")
		if err := replaceIn(file, "instance\t", "instancE\t"); err != nil {
			t.Fatal(err)
		}
	}
	old.Kill()
	c.Start(t, c.Members[0])
	c.Start(t, c.Members[1])
	c.Move(t, "salon", c.Members[tenantsAt])
	c.Move(t, "room", c.Members[1-tenantsAt])
	c.want("DELETE", "/api/objects/salon:reused?release=true", "", "200 ")
	c.want("POST", "/objects/site", `{"name":"reused"}`, "201 ")
	c.want("DELETE", "/api/objects/salon:deleted", "", "200 ")

	c.Members[0].Kill()
	c.Members[1].Kill()
	c.Start(t, old)
	c.Start(t, c.Members[0])
	c.want("GET", "/objects/room:salon.reused.private", "", `"count":0`)
	c.await("/api/cluster/conflicts", `"object_id":"room:salon.reused.private"`)
	c.await("/api/cluster/conflicts", `"object_id":"room:salon.deleted.private"`)
	if tenantsAt == 0 { // a home that merely restarts does not wait for its peers, so it may leave this room as a conflict too
		c.want("GET", "/objects/room:salon.kept.private", "", `"count":1`)
	}
}
