//go:build slow || soak

package cluster_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestClusterJobsAreManaged checks that any station can list jobs and run them on the object's home, and that a restored object's jobs
// stay paused on every station until they are resumed.
func TestClusterJobsAreManaged(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 2)
	home, other := c.Members[0], c.Members[1]
	c.SaveSource(t, home, "worker", `
object = { schedules = { { cron = "0 3 1 1 *", run = "work" } } }
function POST() return { count = state.get("ran", 0) } end
function work() state.incr("ran") end`)
	c.Move(t, "worker", home)
	listed := func(object, state string) func() bool {
		return func() bool {
			return strings.Contains(c.Request(http.MethodGet, other, "/api/jobs", "").Body, `"object_id":"`+object+`","state":"`+state+`"`)
		}
	}
	testenv.Until(t, "the other station lists the job", listed("worker", "waiting"))
	a := c.Request(http.MethodPost, other, "/api/objects/worker/jobs", `{"action":"run","name":"work"}`)
	if !strings.Contains(a.Body, "The job finished") {
		t.Errorf("%d %s", a.Status, a.Body)
	}
	if a := c.Request(http.MethodGet, other, "/api/objects/worker/jobs", ""); !strings.Contains(a.Body, `"state":"done"`) {
		t.Errorf("the home's runs are missing: %s", a.Body)
	}
	if a := c.Request(http.MethodPost, home, "/objects/worker", ""); a.Count != 1 {
		t.Errorf("the job ran %d times", a.Count)
	}

	a = c.Request(http.MethodPut, other, "/api/restore?as=copy", c.Request(http.MethodGet, home, "/api/backup/worker", "").Body)
	if !strings.Contains(a.Body, `"paused_jobs":1`) {
		t.Fatalf("%d %s", a.Status, a.Body)
	}
	c.Move(t, "copy", home)
	if a := c.Request(http.MethodPost, other, "/api/objects/copy/jobs", `{"action":"run","name":"work"}`); a.Status != http.StatusConflict {
		t.Errorf("a paused copy ran a job: %s", a.Body)
	}
	testenv.Until(t, "the restored job is listed as stopped", listed("copy", "stopped"))
	if a := c.Request(http.MethodPost, other, "/api/objects/copy/jobs", `{"action":"resume"}`); a.Status != http.StatusOK {
		t.Errorf("%d %s", a.Status, a.Body)
	}
	testenv.Until(t, "the restored job is scheduled", listed("copy", "waiting"))
}
