//go:build slow || soak

package releases_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestClusterDeploymentsUnderLoad(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	deployUnderLoad(t, c.Members[0].URL, c.Members[1].URL, c.Members[2].URL)
}

// TestClusterKilledDuringDeployment kills first the deploying station, then another station, and finally all three.
func TestClusterKilledDuringDeployment(t *testing.T) {
	t.Parallel()
	random := testenv.Rand(t)
	c := stationtest.NewCluster(t, 3)
	took := timeDeployment(t, c.Members[0].URL)
	kills := testenv.Size(3, 25)
	live, kept := 1, 0
	for n := 2; n < 2+kills; n++ {
		order := random.Perm(3)
		via := c.Members[order[0]]
		victims := [][]*stationtest.Member{{via}, {c.Members[order[1]]}, c.Members}[n%3]
		err := interrupt(t, via.URL, n, time.Duration(random.Int64N(int64(took))), func() {
			var all sync.WaitGroup
			for _, m := range victims {
				all.Go(m.Kill)
			}
			all.Wait()
		})
		c.AwaitAllVoting(t)
		got := liveRelease(t, via.URL)
		wantOldOrNew(t, got, live, n, err)
		for _, m := range c.Members {
			if other := liveRelease(t, m.URL); other != got {
				t.Fatalf("%s runs release %d, but %s runs release %d", m.ID, other, via.ID, got)
			}
		}
		kept += stationtest.BoolToInt(got == live)
		live = got
	}
	t.Logf("%d kills within %v: the old release stayed %d times", kills, took, kept)
}

// TestClusterSerializesDeployments applies three plans concurrently on three stations. It also checks that the cluster adopts the founding
// station's deployments and that a station that was down catches up.
func TestClusterSerializesDeployments(t *testing.T) {
	t.Parallel()
	c := &stationtest.Cluster{T: t, Client: client}
	founder := &stationtest.Member{ID: "station1", Address: stationtest.FreeAddress(t)}
	founder.Advertised = founder.Address
	founder.Dir, _ = emptyWorkDir(t)
	alone := stationtest.LaunchIn(t, founder.Dir)
	must(t, deploy(alone.URL, request(0)))
	alone.Shutdown()
	c.Members = append(c.Members, founder)
	c.Start(t, founder)
	c.Grow(t, 2)

	var requests []apitypes.DeployRequest
	for i, m := range c.Members {
		c.AwaitSource(t, "only_r0", release(0)["only/r0.lua"], 1)
		liveRelease(t, m.URL)
		r := request(i + 1)
		var plan apitypes.DeployPlan
		must(t, send(client, http.MethodPost, m.URL+"/api/deployments/plan", r, &plan))
		r.PlanID = plan.PlanID
		requests = append(requests, r)
	}
	results := make([]error, len(requests))
	var all sync.WaitGroup
	for i, m := range c.Members {
		all.Go(func() { results[i] = deploy(m.URL, requests[i]) })
	}
	all.Wait()
	live := liveRelease(t, founder.URL)
	for i, err := range results {
		if (err == nil) != (live == i+1) {
			t.Errorf("release %d is live, and deploying release %d returned %v", live, i+1, err)
		}
	}

	down := c.Members[2]
	down.Kill()
	testenv.Eventually(t, "deploying", func() error { return deploy(founder.URL, request(4)) })
	testenv.Eventually(t, "deploying", func() error { return deploy(founder.URL, request(5)) })
	must(t, deploy(c.Members[1].URL, apitypes.DeployRequest{Rollback: true, Message: "4"}))
	c.AwaitAllVoting(t)
	if got := liveRelease(t, down.URL); got != 4 {
		t.Errorf("the station that was down runs release %d, want 4", got)
	}
}

func TestStoredCodeSurvivesInCluster(t *testing.T) {
	t.Parallel()
	c := &stationtest.Cluster{T: t, Client: client}
	var folders []string
	for i := range 3 {
		m := &stationtest.Member{ID: fmt.Sprint("station", i+1), Dir: t.TempDir(), Address: stationtest.FreeAddress(t)}
		m.Advertised = m.Address
		if i > 0 {
			m.Join = c.Members[0].Address
		}
		c.Members = append(c.Members, m)
		folders = append(folders, m.Scripts())
	}
	restartWithEveryFolder(t, folders, func() (all []*stationtest.Process) {
		for _, m := range c.Members {
			c.Start(t, m)
			all = append(all, m.Process)
		}
		c.AwaitAllVoting(t)
		return all
	})
}
