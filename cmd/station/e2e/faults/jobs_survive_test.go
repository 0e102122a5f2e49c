//go:build slow || soak

package faults_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var (
	killedJobs = testenv.Size(200, 1000)
	jobKills   = testenv.Size(3, 10)
	jobsWithin = testenv.Size(3*time.Second, time.Minute) // all jobs are due within this time
)

// countingJobs schedules jobs that count their own runs. Every tenth job fails on its first attempt.
const countingJobs = `function POST(request)
  for i = 1, request.jobs do schedule.after(i * request.within / request.jobs, "work", { n = i }, { name = "job " .. i }) end
end
function work(request, call)
  state.incr("done " .. request.n)
  if request.n % 10 == 0 and call.job.attempt == 1 then error("not yet") end
end
function GET()
  local done = state.keys("done ")
  local twice = {}
  for _, key in ipairs(done) do
    if state.get(key) ~= 1 then table.insert(twice, key) end
  end
  return { count = #done, twice = json.array(twice) }
end`

// TestJobsOutliveKills repeatedly kills a station while its jobs run. Each job must change its object exactly once.
func TestJobsOutliveKills(t *testing.T) {
	t.Parallel()
	random := testenv.Rand(t)
	scripts, data := t.TempDir(), t.TempDir()
	const objects = 10
	for i := range objects {
		if err := os.WriteFile(filepath.Join(scripts, fmt.Sprintf("jobs%d.lua", i)), []byte(countingJobs), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.Launch(t, stationtest.ServeCommand(t, scripts, data))
	each := killedJobs / objects
	for i := range objects {
		path := fmt.Sprintf("%s/objects/jobs%d", s.URL, i)
		body := fmt.Sprintf(`{"jobs":%d,"within":%f}`, each, jobsWithin.Seconds())
		header := map[string]string{"Content-Type": "application/json"}
		a := stationtest.Send(t, stationtest.NewClient(t), http.MethodPost, path, body, header)
		if a.Status != http.StatusNoContent {
			t.Fatal(a)
		}
	}
	for range jobKills {
		time.Sleep(time.Duration(random.Int64N(int64(jobsWithin) / int64(jobKills))))
		s.Kill()
		s = stationtest.Launch(t, stationtest.ServeCommand(t, scripts, data))
	}
	for i := range objects {
		var a stationtest.Result
		testenv.Until(t, "all jobs have run", func() bool {
			a = stationtest.Get(t.Context(), stationtest.NewClient(t), fmt.Sprintf("%s/objects/jobs%d", s.URL, i))
			return a.Count == each
		})
		if want := fmt.Sprintf(`{"count":%d,"twice":[]}`, each); a.Body != want {
			t.Errorf("got %s, want %s", a.Body, want)
		}
	}
	s.Shutdown()
}
