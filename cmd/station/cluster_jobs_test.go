package main_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestClusterJobsAreSteered: any station lists the jobs of all objects, and has their homes run them. An import waits on all.
func TestClusterJobsAreSteered(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := newCluster(t, 2)
	home, other := c.all[0], c.all[1]
	c.save(t, home, "worker", `
object = { schedules = { { cron = "0 3 1 1 *", run = "work" } } }
function POST() return { count = state.get("ran", 0) } end
function work() state.incr("ran") end`)
	c.move(t, "worker", home)
	listed := func(object, state string) func() bool {
		return func() bool {
			return strings.Contains(c.ask(http.MethodGet, other, "/jobs", "").body, `"object_id":"`+object+`","state":"`+state+`"`)
		}
	}
	until(t, "the other station lists the job", listed("worker", "waiting"))
	if a := c.ask(http.MethodPost, other, "/objects/worker?jobs=true", `{"action":"run","name":"work"}`); !strings.Contains(a.body, "The job has run") {
		t.Errorf("%d %s", a.status, a.body)
	}
	if a := c.ask(http.MethodGet, other, "/objects/worker?jobs=true", ""); !strings.Contains(a.body, `"state":"done"`) {
		t.Errorf("the home's runs are missing: %s", a.body)
	}
	if a := c.ask(http.MethodPost, home, "/objects/worker", ""); a.count != 1 {
		t.Errorf("the job ran %d times", a.count)
	}

	var whole []byte
	if err := c.export(home, "worker", func(r io.Reader) (err error) { whole, err = io.ReadAll(r); return err }); err != nil {
		t.Fatal(err)
	}
	if a := c.ask(http.MethodPut, other, "/objects/copy?import=true", string(whole)); !strings.Contains(a.body, `"waiting_schedules":1`) {
		t.Fatalf("%d %s", a.status, a.body)
	}
	c.move(t, "copy", home)
	if a := c.ask(http.MethodPost, other, "/objects/copy?jobs=true", `{"action":"run","name":"work"}`); a.status != http.StatusConflict {
		t.Errorf("a copy runs a job: %s", a.body)
	}
	until(t, "the copy is listed", listed("copy", "stopped"))
	if a := c.ask(http.MethodPost, other, "/objects/copy?jobs=true", `{"action":"resume"}`); a.status != http.StatusOK {
		t.Errorf("%d %s", a.status, a.body)
	}
	until(t, "the copy acts", listed("copy", "waiting"))
}
