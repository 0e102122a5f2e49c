//go:build slow || external || soak

package backups_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// orders stores records of about 270 bytes. Its migration is not listed.
const orders = `
function POST(r)
  for _ = 1, tonumber(r.count) do
    local n = state.incr("total")
    state.set("order:" .. n, { number = n, status = "paid", address = ("x"):rep(210) })
  end
end
function convert(cursor)
  local rows, after = state.list{ prefix = "order:", after = cursor, limit = 500 }
  for _, row in ipairs(rows) do
    row.value.status = STATUS
    state.set(row.key, row.value)
  end
  return after
end
`

const (
	badMigration  = `object.migrations = { "convert" }`
	goodMigration = badMigration + ` STATUS = "done"`
	smallUndo     = "GOMEMLIMIT=64MiB" // limits an undo to 4 MiB
)

func (s site) deploy(name, source string) string {
	s.T.Helper()
	must(s.T, os.MkdirAll(filepath.Join(s.dir, "scripts"), 0o700))
	must(s.T, os.WriteFile(filepath.Join(s.dir, "scripts", name+".lua"), []byte(source), 0o600))
	return s.run("station deploy --yes")
}

// goBack runs an undo that must be refused, and then the commands that the refusal prints.
func (s site) goBack(selection string, to time.Time) {
	s.T.Helper()
	refusal := s.run("! station undo --yes " + selection + " --to " + to.UTC().Format(time.RFC3339Nano))
	for _, command := range regexp.MustCompile(`"(station [^"]+)"`).FindAllStringSubmatch(refusal, -1) {
		s.run(command[1] + " --yes")
	}
}

// checkTenantMigration reverses a bad migration of one large and many small tenants, through another station than the one that saved them.
// The migration arrives in a deployment, and then in a restore of the script.
func checkTenantMigration(t *testing.T, c *stationtest.Cluster) {
	const source = `object.instances = { max = 99, create = "open" } object.mounts = { ["/rooms"] = "room" } function open() end` + orders
	const each = "for n in $(seq 12); do %s; done"
	s := site{stationOf(t, c.Members[0]), t.TempDir()}
	other := site{stationOf(t, c.Members[len(c.Members)-1]), s.dir}
	s.deploy("room", "object.instances = { max = 9 }"+orders)
	s.deploy("team", source)
	s.run(fmt.Sprintf(each, "station create team:t$n; station run team:t$n POST count=3; station run team:t$n POST /rooms/a count=2"))
	s.run(fmt.Sprintf(each, "station run team:t1 POST count=500"))
	dump := fmt.Sprintf(each, "station state ls team:t$n -n 0 -o csv; station state ls room:team.t$n.a -o csv")
	want := s.run(dump)

	for _, change := range []func() string{
		func() string {
			return s.deploy("team", source+badMigration) + s.run("station backup create team --to bad.tar")
		},
		func() string { return s.run("station restore team --from bad.tar --yes") },
	} {
		before := time.Now()
		if out := change(); !strings.Contains(out, "Saved team:t1 first.") {
			t.Fatalf("the change did not save just the large tenant:\n%s", out)
		}
		testenv.Until(t, "the large tenant has migrated", func() bool {
			return c.Request(http.MethodPost, c.Members[0], "/objects/team:t1?count=0", "").Status/100 == 2
		})
		other.goBack("'team:*'", before)
		if s.run(dump) != want {
			t.Fatal("the data differs from that before the migration")
		}
	}
	for _, m := range c.Members {
		testenv.Until(t, m.ID+" has the first version", func() bool {
			return c.Request(http.MethodGet, m, "/api/objects/team/versions/1", "").Status == http.StatusOK
		})
	}
	s.deploy("team", source+goodMigration)
	s.run(fmt.Sprintf(each, "station state get team:t$n order:1 | grep done"))
}

func TestTenantMigrationOnOneStation(t *testing.T) {
	t.Parallel()
	checkTenantMigration(t, standalone(t, smallUndo))
}

func TestTenantMigrationOnRaft(t *testing.T) {
	t.Parallel()
	checkTenantMigration(t, stationtest.NewCluster(t, 3, smallUndo))
}

// checkRenameWithMessages renames a tenant several times while messages pass to its first name, from it to a room, and on to the sender.
func checkRenameWithMessages(t *testing.T, c *stationtest.Cluster) {
	s := site{stationOf(t, c.Members[0]), t.TempDir()}
	s.deploy("room", `object.instances = { max = 1 } function pay() state.incr("n") objects.send("bank", "paid") end`)
	s.deploy("team", `object.instances = { max = 1, create = "open" } object.mounts = { ["/rooms"] = "room" } function open() end
		function pay(_, call) state.incr("n") objects.send("room:team." .. call.instance .. ".a", "pay") end`)
	s.deploy("bank", `function POST() state.incr("sent") objects.send("team:ada", "pay") end function paid() state.incr("n") end
		function GET() return state.get("n", 0) end`)
	s.run("station create team:ada")
	var stop atomic.Bool
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop.Store(true)
	writer.Go(func() {
		for ; !stop.Load(); time.Sleep(10 * time.Millisecond) {
			c.Request(http.MethodPost, c.Members[0], "/objects/bank", "") // the bank counts what it has sent
		}
	})
	paid := func() string {
		return strings.TrimSpace(c.Request(http.MethodGet, c.Members[0], "/objects/bank", "").Body)
	}
	for _, names := range []string{"team:ada team:ida", "team:ida team:ada", "team:ada team:uma"} {
		last := paid()
		testenv.Until(t, "messages arrive", func() bool { return paid() != last })
		s.run("station rename --yes " + names)
	}
	stop.Store(true)
	writer.Wait()
	sent := s.run("station state get bank sent")
	testenv.Until(t, "all messages have arrived", func() bool { return paid() == strings.TrimSpace(sent) })
	if got := s.run("station state get team:uma n; station state get room:team.uma.a n"); got != sent+sent {
		t.Errorf("the tenant and its room have applied %q messages, want %q each", got, sent)
	}
}

func TestRenameOnOneStation(t *testing.T) {
	t.Parallel()
	checkRenameWithMessages(t, standalone(t))
}

func TestRenameOnRaft(t *testing.T) {
	t.Parallel()
	checkRenameWithMessages(t, stationtest.NewCluster(t, 3))
}
