//go:build slow || external || browser || soak

package backups_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// accountScript extends stationtest.AccountScript with instances. DELETE returns the longest time that a transfer has waited, in ms.
var accountScript = "object.instances = { max = 1000 }\n" + strings.NewReplacer(
	"{ amount = request.amount,", "{ at = time.now(), amount = request.amount,",
	`state.incr("applied")`, `state.incr("applied")
  state.set("waited", math.max(state.get("waited", 0), time.now() - transfer.at))`,
).Replace(stationtest.AccountScript) + `
function PUT() state.set("balance", 0) end
function DELETE() return math.floor(state.get("waited", 0) * 1000) end`

// newBank returns a Bank whose requests go to a cluster's running stations in turn.
func newBank(c *stationtest.Cluster, accounts []string) *stationtest.Bank {
	var requests atomic.Int64
	up := c.Running()
	return &stationtest.Bank{Accounts: accounts, Request: func(method, path, body string) stationtest.Result {
		return c.Request(method, up[int(requests.Add(1))%len(up)], path, body)
	}}
}

// standalone returns a "cluster" of one empty station.
func standalone(t *testing.T, env ...string) *stationtest.Cluster {
	c := &stationtest.Cluster{T: t, Client: stationtest.NewClient(t), Env: env, Flags: func(*stationtest.Member) []string { return nil }}
	c.NewDir = func() string {
		dir := t.TempDir()
		must(t, os.Mkdir(filepath.Join(dir, "scripts"), 0o700)) // otherwise, the station serves the bundled scripts
		return dir
	}
	c.Add(t)
	return c
}

func stationOf(t *testing.T, m *stationtest.Member) *stationtest.Station {
	return &stationtest.Station{Process: m.Process, T: t}
}

// backUp writes a whole backup, and returns its path and the command's output.
func backUp(t *testing.T, m *stationtest.Member) (file, out string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "backup.tar")
	return file, run(t, stationOf(t, m), "station backup create --to "+file, "Backed up")
}

// restoreAndResume restores a backup into an empty station, and resumes its jobs.
func restoreAndResume(t *testing.T, file string) *stationtest.Cluster {
	t.Helper()
	c := standalone(t)
	run(t, stationOf(t, c.Members[0]), "station restore --from "+file+" --yes\nstation jobs resume --all", "Restored")
	return c
}

// openAccounts spreads n accounts over one script for each station. It creates half of them, and leaves the others to the transfers.
func openAccounts(t *testing.T, c *stationtest.Cluster, n int) *stationtest.Bank {
	for i, m := range c.Members {
		c.SaveSource(t, m, fmt.Sprint("account", i), accountScript)
	}
	bank := newBank(c, nil)
	for i := range n {
		bank.Accounts = append(bank.Accounts, fmt.Sprintf("account%d:a%d", i%len(c.Members), i))
	}
	for _, name := range bank.Accounts[:n/2] {
		testenv.Until(t, name+" exists", func() bool {
			return bank.Request(http.MethodPut, "/objects/"+name, "").Status == http.StatusNoContent
		})
	}
	return bank
}

// checkTransfers makes backups during transfers, and checks that each transfer is applied exactly once after a restore.
func checkTransfers(t *testing.T, c *stationtest.Cluster, accounts, backups int) {
	bank := openAccounts(t, c, accounts)
	const interval = 50 * time.Millisecond
	pace := time.NewTicker(interval) // on a saturated machine, the waits would only measure the load
	clients := &stationtest.Bank{Accounts: bank.Accounts, Request: func(method, path, body string) stationtest.Result {
		<-pace.C
		return bank.Request(method, path, body)
	}}
	stop := clients.Transfer(t, testenv.Rand(t), bank.Accounts)
	var files []string
	for i := range backups {
		clients.AwaitTransfers(t, 20)
		began := time.Now()
		// On a busy machine, the backlog would otherwise grow until it starves the backup.
		slowDown := time.AfterFunc(3*time.Second, func() { pace.Reset(10 * interval) })
		file, out := backUp(t, c.Members[i%len(c.Members)])
		slowDown.Stop()
		pace.Reset(interval)
		t.Logf("backup %d took %v", i, time.Since(began).Round(time.Millisecond))
		if strings.Contains(out, "inconsistent") {
			t.Fatalf("backup %d gave up: %s", i, out)
		}
		files = append(files, file)
	}
	stop()
	bank.Audit(t)
	longest := 0
	for _, name := range bank.Accounts {
		waited, err := strconv.Atoi(strings.TrimSpace(bank.Request(http.MethodDelete, "/objects/"+name, "").Body))
		must(t, err)
		longest = max(longest, waited)
	}
	stationtest.Within(t, "the longest wait of a message", time.Duration(longest)*time.Millisecond, 5*time.Second)
	for _, m := range c.Members {
		m.Kill()
	}
	for i, file := range files {
		t.Run(fmt.Sprint("restore ", i), func(t *testing.T) {
			t.Parallel()
			newBank(restoreAndResume(t, file), bank.Accounts).Audit(t)
		})
	}
}

func TestBackupDuringTransfers(t *testing.T) {
	t.Parallel()
	checkTransfers(t, standalone(t), 40, 2)
}
