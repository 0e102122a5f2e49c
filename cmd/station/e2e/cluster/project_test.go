//go:build slow || soak

package cluster_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

// shopScript is the script for a release. Each release adds one migration to the previous one. A call fails if the module belongs to a
// different release or if any migration has not run exactly once.
const shopScript = `
local number, release = %d, require "release"
object.migrations = {}
for i = 1, math.min(number, 100) do
  object.migrations[i] = "migration" .. i
  _G["migration" .. i] = function() state.incr("runs:" .. i) end
end

function POST()
  assert(release.number == number, "the module belongs to another release")
  for i = 1, #object.migrations do
    assert(state.get("runs:" .. i) == 1, "migration " .. i .. " has not run exactly once")
  end
  state.set("session:" .. state.incr("calls"), true, { ttl = 3600 })
  return { count = number }
end`

// TestClusterProjectRandomFaults kills, freezes and restarts stations while an operator deploys releases of one object, undoes them,
// and backs up and restores the object. The simulation in framework/server/simtest cannot run these operations.
func TestClusterProjectRandomFaults(t *testing.T) {
	t.Parallel()
	c, r := stationtest.NewCluster(t, 3), testenv.Rand(t)
	p := &project{t: t, cluster: c, random: rand.New(rand.NewPCG(r.Uint64(), 0)), stop: make(chan struct{})}
	p.deployEverywhere()
	var all sync.WaitGroup
	all.Go(p.call)
	all.Go(p.operate)
	end := sync.OnceFunc(func() {
		close(p.stop)
		all.Wait()
	})
	defer end()
	for range clusterFaultCount {
		want := p.succeeded.Load() + 4
		testenv.Until(t, "operations succeed", func() bool { return p.succeeded.Load() >= want })
		injectFault(t, c, r)
	}
	end()
	c.AwaitAllVoting(t)
	p.deployEverywhere()
	c.AwaitEqual(t, "shop")
}

// project is a test client that sends its requests to each of the cluster's stations in turn.
type project struct {
	t       *testing.T
	cluster *stationtest.Cluster
	random  *rand.Rand // chooses the operations
	stop    chan struct{}

	newest    int    // the number of the newest release
	backup    string // the newest backup
	requests  atomic.Int64
	succeeded atomic.Int64 // counts operations
}

func (p *project) sleep(d time.Duration) (stopped bool) {
	select {
	case <-p.stop:
		return true
	case <-time.After(d):
		return false
	}
}

// request sends a request. The request may fail because of a fault or a concurrent operation, but never with an internal or script error.
func (p *project) request(method, path, body string) stationtest.Result {
	return p.requestAt(p.nextMember(), method, path, body)
}

func (p *project) nextMember() *stationtest.Member {
	return p.cluster.Members[p.requests.Add(1)%int64(len(p.cluster.Members))]
}

func (p *project) requestAt(m *stationtest.Member, method, path, body string) stationtest.Result {
	a := p.cluster.Request(method, m, path, body)
	failed := strings.Contains(a.Body, `"checks_failed"`) || strings.Contains(a.Body, `"source_invalid"`)
	if a.Status == http.StatusInternalServerError || failed {
		p.t.Errorf("%s %s %s on %s: %d %s", time.Now().UTC().Format("15:04:05.000"), method, path, m.ID, a.Status, a.Body)
	}
	return a
}

func (p *project) call() {
	for !p.sleep(20 * time.Millisecond) {
		p.request(http.MethodPost, "/objects/shop", "")
	}
}

func (p *project) operate() {
	for !p.sleep(100 * time.Millisecond) {
		var a stationtest.Result
		operation := []string{"deploy", "deploy", "rollback", "backup", "restore"}[p.random.IntN(5)]
		if operation == "restore" && p.backup == "" {
			operation = "backup"
		}
		switch operation {
		case "deploy":
			p.newest++
			a = p.deploy(p.release())
		case "rollback":
			a = p.deploy(apitypes.DeployRequest{Rollback: true, Force: true})
		case "backup":
			a = p.request(http.MethodGet, "/api/backup", "")
			if a.Status == http.StatusOK {
				p.backup = a.Body
			}
		case "restore":
			a = p.restore()
		}
		if operation != "backup" {
			p.t.Logf("%s %s: %d %.200s", time.Now().UTC().Format("15:04:05.000"), operation, a.Status, a.Body)
		}
		if a.Status == http.StatusOK && (operation != "restore" || strings.Contains(a.Body, `"result"`)) {
			p.succeeded.Add(1)
		}
	}
}

// restore restores the newest backup. As docs/how-to/backup.md advises, it reruns an interrupted restore on the same station, because a
// deployment that overlaps an unfinished restore may mix releases.
func (p *project) restore() stationtest.Result {
	m := p.nextMember()
	for first := true; ; first = false {
		a := p.requestAt(m, http.MethodPut, "/api/restore?object=shop&replace=true", p.backup)
		unusable := a.Status == http.StatusBadRequest || a.Status == http.StatusNotFound // a fault hit the backup
		notStarted := first && a.Status == 0 && a.Retryable()
		if unusable || notStarted || strings.Contains(a.Body, `"result"`) || p.sleep(200*time.Millisecond) {
			return a
		}
		p.t.Logf("%s restore on %s is rerun after: %d %.400s", time.Now().UTC().Format("15:04:05.000"), m.ID, a.Status, a.Body)
	}
}

func (p *project) release() apitypes.DeployRequest {
	return apitypes.DeployRequest{Force: true, Files: map[string]string{
		"shop.lua":        fmt.Sprintf(shopScript, p.newest),
		"lib/release.lua": fmt.Sprintf("return { number = %d }", p.newest),
	}}
}

func (p *project) deploy(r apitypes.DeployRequest) stationtest.Result {
	body, err := json.Marshal(r)
	if err != nil {
		return stationtest.Result{Body: err.Error()}
	}
	return p.request(http.MethodPost, "/api/deployments", string(body))
}

// deployEverywhere deploys the next release and waits until every station serves it.
func (p *project) deployEverywhere() {
	p.t.Helper()
	p.newest++
	var last stationtest.Result
	defer func() { p.t.Logf("last response: %d %.500s", last.Status, last.Body) }()
	testenv.Until(p.t, "a release is deployed", func() bool {
		last = p.deploy(p.release())
		return last.Status == http.StatusOK
	})
	for _, m := range p.cluster.Members {
		testenv.Until(p.t, m.ID+" serves the last release", func() bool {
			source, _ := p.cluster.Source(m, "shop")
			last = p.cluster.Request(http.MethodPost, m, "/objects/shop", "")
			return source == p.release().Files["shop.lua"] && last.Count == p.newest
		})
	}
}
