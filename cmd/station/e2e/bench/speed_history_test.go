//go:build slow || soak

package bench_test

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

// The maximum CPU time per request with history enabled, relative to a station with history disabled.
const (
	maxCounterWithHistory = 1.10
	maxInsertWithHistory  = 1.35
)

// The settings that the history cases compare.
const (
	noHistory      = `history { keep = 0 }`
	defaultHistory = ``
	smallHistory   = `history { size = "1MiB" }` // is full after the warm-up, so each new change also removes one
)

// members is a script that inserts a key on each GET request and writes a range of records on each PATCH request.
const members = `
function GET()
  state.set("user:" .. crypto.random_token(), { name = "Ada", visits = 1 })
  return { status = "ok" }
end
function PUT() return { name = state.get("user:000001").name } end
function PATCH(request)
  for i = tonumber(request.from), tonumber(request.to) do
    state.set(("user:%06d"):format(i), { name = "Ada Lovelace", email = ("member%d@example.com"):format(i), round = request.round })
  end
  return { status = "ok" }
end`

// historyWorkDir returns a working folder with the members script and the given settings.
func historyWorkDir(t *testing.T, settings string) string {
	t.Helper()
	work := stationtest.WorkDirWith(t, "members", members)
	if err := os.WriteFile(filepath.Join(work, "station.hcl"), []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	return work
}

// history measures the overhead of recording history. Each run uses a new station so that all runs start with the same data.
func (r *report) history(t *testing.T) {
	for _, c := range []struct {
		name, what, path, settings string
		most                       float64
		pairs                      int // more for a limit that is close to the noise
	}{
		{"counter", "the counter with its history", stationtest.CounterPath, defaultHistory, maxCounterWithHistory, 60},
		{"insert", "inserting a key with its history", "/objects/members", defaultHistory, maxInsertWithHistory, 20},
		{"insert-full", "inserting a key into an object whose history is full", "/objects/members", smallHistory, maxInsertWithHistory, 20},
	} {
		t.Run(c.name, func(t *testing.T) {
			r.comparePairs(t, "CPU time of "+c.what+", relative to no history", testenv.Size(1, c.pairs), c.most, func(i int) measured {
				s := stationtest.LaunchIn(t, historyWorkDir(t, []string{noHistory, c.settings}[i]))
				defer s.Shutdown()
				what := c.name + []string{" without history", " with history"}[i]
				return r.run(t, benchCase{what: what, on: subjectOf(s), traffic: only(c.path, 64), brief: true})
			})
		})
	}
	t.Run("cold", r.coldHistory)
}

// coldHistory measures the load time and memory use of an object whose records were rewritten until its history was full.
func (r *report) coldHistory(t *testing.T) {
	records := testenv.Size(1000, 100_000)
	for i, settings := range []string{noHistory, defaultHistory} {
		work := historyWorkDir(t, settings)
		s := stationtest.LaunchIn(t, work)
		for round := range 4 {
			for from := 0; from < records; from += 1000 {
				s.Fetch(http.MethodPatch, fmt.Sprintf("/objects/members?from=%d&to=%d&round=%d", from, from+999, round), nil, http.StatusOK)
			}
		}
		s.Shutdown()
		s = stationtest.LaunchIn(t, work)
		idle, began := pss(s), time.Now()
		s.Fetch(http.MethodPut, "/objects/members", nil, http.StatusOK)
		what := stationtest.FormatCount(records) + " records " + []string{"without a history", "with a full history"}[i]
		r.addValue(t, "Time to load "+what, brief(time.Since(began)))
		r.addValue(t, "Memory after loading "+what, mebibytes(pss(s)-idle))
		s.Shutdown()
	}
}
