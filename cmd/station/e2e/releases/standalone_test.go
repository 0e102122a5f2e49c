//go:build slow || soak

package releases_test

import (
	"errors"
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
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestDeploymentsUnderLoad(t *testing.T) {
	t.Parallel()
	work, _ := emptyWorkDir(t)
	deployUnderLoad(t, stationtest.LaunchIn(t, work).URL)
}

// deployUnderLoad deploys incompatible releases to each station in turn while 16 clients call the objects. No call may fail, mix releases,
// or return a release older than one that the client has already seen from that object.
func deployUnderLoad(t *testing.T, urls ...string) {
	deployments := testenv.Size(4, 50)
	must(t, deploy(urls[0], request(0)))
	objects := lasting()
	for _, url := range urls { // a deployment waits only briefly for the other stations
		for _, object := range objects {
			testenv.Eventually(t, "calling "+object, func() error { _, err := call(client, url, object); return err })
		}
	}
	var calls atomic.Int64
	var stop atomic.Bool
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop.Store(true)
	for i := range 16 {
		c := stationtest.NewClient(t)
		clients.Go(func() {
			seen := map[string]int{}
			for turn := i; !stop.Load(); turn++ {
				object := objects[turn%len(objects)]
				target := object
				if i%2 == 0 { // the other clients mostly receive cached responses
					target = stationtest.Uncached(object)
				}
				n, err := call(c, urls[i%len(urls)], target)
				if err != nil || n < seen[object] {
					t.Errorf("%s: got release %d after release %d; error: %v", object, n, seen[object], err)
					return
				}
				seen[object] = n
				calls.Add(1)
			}
		})
	}
	began := time.Now()
	for n := 1; n <= deployments && !t.Failed(); n++ {
		before := calls.Load()
		must(t, deploy(urls[n%len(urls)], request(n)))
		testenv.Until(t, "the clients make progress", func() bool { return calls.Load() > before || t.Failed() })
	}
	t.Logf("%d deployments and %d calls in %v", deployments, calls.Load(), time.Since(began).Round(time.Millisecond))
}

// interrupt deploys release n and calls kill after a delay. It returns the deployment's error.
func interrupt(t *testing.T, url string, n int, delay time.Duration, kill func()) error {
	r := request(n)
	var plan apitypes.DeployPlan
	testenv.Eventually(t, "planning", func() error { return send(client, http.MethodPost, url+"/api/deployments/plan", r, &plan) })
	r.PlanID = plan.PlanID
	result := make(chan error, 1)
	go func() { result <- deploy(url, r) }()
	time.Sleep(delay)
	kill()
	return <-result
}

// timeDeployment deploys two releases and returns how long the second one took.
func timeDeployment(t *testing.T, url string) time.Duration {
	must(t, deploy(url, request(0)))
	began := time.Now()
	must(t, deploy(url, request(1)))
	return time.Since(began)
}

// wantOldOrNew checks which release is live after an interrupted deployment that returned err.
func wantOldOrNew(t *testing.T, got, old, next int, err error) {
	t.Helper()
	if got != next && (got != old || err == nil) {
		t.Fatalf("release %d is live after deploying release %d over release %d; error: %v", got, next, old, err)
	}
}

func TestKilledDuringDeployment(t *testing.T) {
	t.Parallel()
	t.Run("watching", func(t *testing.T) { killDuringDeployments(t, true) })
	t.Run("server", func(t *testing.T) { killDuringDeployments(t, false) })
}

func killDuringDeployments(t *testing.T, watch bool) {
	random := testenv.Rand(t)
	work, scripts := emptyWorkDir(t)
	must(t, stationtest.WriteNew(filepath.Join(work, "station.hcl"), fmt.Sprintln("watch =", watch)))
	s := stationtest.LaunchIn(t, work)
	took := timeDeployment(t, s.URL)
	kills := testenv.Size(3, 25)
	live, kept, resumed := 1, 0, 0
	for n := 2; n < 2+kills; n++ {
		err := interrupt(t, s.URL, n, time.Duration(random.Int64N(int64(took))), s.Kill)
		s = stationtest.LaunchIn(t, work)
		got := liveRelease(t, s.URL)
		if watch {
			awaitFiles(t, scripts, release(got))
		}
		wantOldOrNew(t, got, live, n, err)
		kept += stationtest.BoolToInt(got == live)
		resumed += stationtest.BoolToInt(strings.Contains(s.Logs.String(), "finishing an interrupted deployment"))
		live = got
	}
	t.Logf("%d kills within %v: the old release stayed %d times, and the station finished the new one %d times", kills, took, kept, resumed)
}

func awaitFiles(t *testing.T, scripts string, want map[string]string) {
	t.Helper()
	testenv.Eventually(t, "the scripts folder has the release", func() error {
		for path, text := range want {
			if got, err := os.ReadFile(filepath.Join(scripts, path)); string(got) != text {
				return errors.Join(fmt.Errorf("%s contains %q", path, got), err)
			}
		}
		return nil
	})
}
