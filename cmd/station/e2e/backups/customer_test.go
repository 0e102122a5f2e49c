//go:build slow || external || soak

package backups_test

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

const teamScript = `object.instances = { max = 10, create = "setup", index = "plan" }
object.mounts = { ["/rooms"] = "room", ["/zones"] = "zone" }
function setup() state.set("plan", "pro") end
function DELETE(_, call) objects.delete(call.object) end
`

const noteScript = `
function POST(r) state.set("note", r.text) files.put("upload", r.text) log.info(r.text) end
function GET() return state.get("note", "no note") .. ", " .. (files.get("upload") or "no upload") end
function PUT(r, call) objects.send(call.tenant, "missing", r.text) end`

func saveTeams(t *testing.T, c *stationtest.Cluster) {
	c.SaveSource(t, c.Members[0], "team", teamScript+noteScript)
	for _, script := range []string{"room", "zone"} {
		c.SaveSource(t, c.Members[0], script, "object.instances = { max = 2 }"+noteScript)
	}
}

// checkCustomer takes a customer from an ordinary object through a restore, a handover and a new name to its erasure. It sends the commands
// to the stations in turn. If homes lists scripts, each is moved to another station first.
func checkCustomer(t *testing.T, c *stationtest.Cluster, homes ...string) {
	const marker = "a-customers-secret"
	saveTeams(t, c)
	c.SaveSource(t, c.Members[0], "first", noteScript)
	for i, script := range homes {
		c.Move(t, script, c.Members[i])
	}
	dir, step := t.TempDir(), 0
	do := func(commands, want string) {
		t.Helper()
		step++
		run(t, stationOf(t, c.Members[step%len(c.Members)]), "cd "+dir+"\n"+commands, want)
	}
	do("station run first POST text="+marker+"\nstation backup create first --to first.tar", "Backed up")
	do("station restore --from first.tar --as team:ada\nstation rm first --yes", "Deleted")
	do("station run team:ada POST /rooms/a text="+marker+"\nstation run team:ada POST /zones/a text="+marker, "")
	do("station create team:bob\nstation run team:bob POST /rooms/a text=early\nstation backup create --to all.tar", "Backed up")

	do("for to in ada.a ada.b bob.a; do station run room:team.$to POST text=late; done", "")
	do("! station run team:ada POST /rooms/c text=late", "limit of 2 instances")
	do("station restore team:ada --from all.tar --yes", "replacing 3, and deleted 1")
	do("station run team:ada GET /rooms/a", marker+", "+marker)
	do("station run team:ada GET /rooms/b", "no note, no upload")

	do("station backup create team:ada --to ada.tar\ntar -xOf ada.tar objects/zone:team.ada.a/state.tsv", marker)
	do("station restore --from ada.tar --as team:ida\nstation rm team:ada --yes", "retired")
	do("! station create team:ada", "belonged to a deleted tenant")
	do("station run team:ida", marker+", "+marker)
	do("station run team:ida GET /zones/a", marker+", "+marker)

	do("station run team:ida PUT /rooms/a text="+marker+"\nstation rm team:ida --yes", "retired")
	do("station rm team:ida --release --yes\nstation create team:ida\nstation run team:ida GET /rooms/a", "no note, no upload")
	do("station run team:bob GET /rooms/a", "late, late")
	t.Parallel() // the rest only waits
	// The journal goes with the next checkpoint. TestPurge covers a value in the index, which can take a day.
	deadline := time.Now().Add(2*time.Minute + stationtest.Patience)
	for _, m := range c.Members {
		for left := filesWith(t, m.Dir, marker); len(left) > 0; left = filesWith(t, m.Dir, marker) {
			if time.Now().After(deadline) {
				t.Fatalf("the erased customer's data is still in %v", left)
			}
			time.Sleep(time.Second)
		}
	}
	do("! station create team:ada", "belonged to a deleted tenant")
}

// filesWith returns the files under dir that contain a string, except for the backups that restores have saved.
func filesWith(t *testing.T, dir, text string) (paths []string) {
	must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var content []byte
		if err == nil && entry.Type().IsRegular() && filepath.Base(filepath.Dir(path)) != "replaced" {
			content, err = os.ReadFile(path)
		}
		if bytes.Contains(content, []byte(text)) {
			paths = append(paths, path)
		}
		if errors.Is(err, fs.ErrNotExist) { // the station is running
			return nil
		}
		return err
	}))
	return paths
}

func TestCustomerOnOneStation(t *testing.T) { checkCustomer(t, standalone(t)) }

func TestCustomerOnRaft(t *testing.T) {
	checkCustomer(t, stationtest.NewCluster(t, 3), "team", "room", "zone")
}

// TestTenantChangesDuringBackup deletes a tenant while a backup is stalled at a large object, between a mounted script and the tenant.
func TestTenantChangesDuringBackup(t *testing.T) {
	t.Parallel()
	for large, then := range map[string]struct{ command, path, want string }{
		"shelf": {"station rm team:ada --release --yes\nstation create team:ada", "/rooms/a", "no note"},
		"vault": {"station run team:ada DELETE", "/zones/a", "first, first"},
	} {
		t.Run(large, func(t *testing.T) {
			c := standalone(t)
			s := stationOf(t, c.Members[0])
			saveTeams(t, c)
			c.SaveSource(t, c.Members[0], large, `function POST() files.put("f" .. state.incr("n"), string.rep("x", 1024 * 1024)) end`)
			for range 30 { // more than the sockets can buffer
				s.Fetch(http.MethodPost, "/objects/"+large, nil, http.StatusNoContent)
			}
			run(t, s, "station create team:ada\nstation run team:ada POST "+then.path+" text=first", "")
			response, err := c.Client.Get(s.URL + "/api/backup")
			must(t, err)
			var content bytes.Buffer
			_, err = io.CopyN(&content, response.Body, 1<<20)
			must(t, err)
			run(t, s, then.command, "")
			_, err = io.Copy(&content, response.Body)
			must(t, errors.Join(err, response.Body.Close()))
			restored := stationOf(t, standalone(t).Members[0])
			restored.Restore("", &content)
			run(t, restored, "station run team:ada GET "+then.path, then.want)
		})
	}
}
