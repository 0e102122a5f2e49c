//go:build slow || soak

package bench_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var busyTurns = testenv.Size(1, 9) // number of measurements per case

const reschedulingScript = `function PUT() state.set("on", true) again() end
function DELETE() state.delete("on") end
function again() if state.get("on") then schedule.after(0, "again", nil, { name = "again" }) end end`

// fetchingScript runs a chain of jobs that each wait for a slow server.
const fetchingScript = `function PUT() state.set("on", true) again() end
function DELETE() state.delete("on") end
function again() if state.get("on") then schedule.after(0, "fetch", nil, { name = "fetch" }) end end
function fetch() http.fetch{ url = "%s" } again() end`

// TestLatencyWithBusyJobs checks that visitors are not delayed by jobs that constantly reschedule themselves or wait for a slow server.
func TestLatencyWithBusyJobs(t *testing.T) {
	const busyObjects = 100
	scripts := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(scripts, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("hello.lua", "function GET() return 'hello' end")
	partner := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-r.Context().Done():
		case <-time.After(5 * time.Second):
		}
	}))
	t.Cleanup(partner.Close)
	for i := range busyObjects {
		write(fmt.Sprintf("restless%d.lua", i), reschedulingScript)
		write(fmt.Sprintf("patient%d.lua", i), fmt.Sprintf(fetchingScript, partner.URL))
	}
	cmd := stationtest.ServeCommand(t, scripts, t.TempDir())
	cmd.Args = append(cmd.Args, "--outgoing", "127.0.0.0/8")
	s := stationtest.Launch(t, cmd)
	c := stationtest.NewClient(t)
	all := func(method string) {
		for i := range busyObjects {
			for _, name := range []string{"restless", "patient"} {
				stationtest.Send(t, c, method, fmt.Sprintf("%s/objects/%s%d", s.URL, name, i), "", nil)
			}
		}
	}
	for _, connections := range []int{1, 16} {
		var quiet, busy []time.Duration
		for range busyTurns {
			for _, measured := range []*[]time.Duration{&quiet, &busy} {
				if measured == &busy {
					all("PUT")
				}
				o, err := drive(t, s.URL, uncached("/objects/hello", connections), time.Second)
				if err != nil {
					t.Fatal(err)
				}
				*measured = append(*measured, o.p99)
				if measured == &busy {
					all("DELETE")
				}
			}
		}
		slices.Sort(quiet)
		slices.Sort(busy)
		ratio := float64(busy[len(busy)/2]) / float64(quiet[len(quiet)/2])
		t.Logf("%d connections: hello's p99 is %v, and %.2f times that while jobs run", connections, quiet[len(quiet)/2], ratio)
		if stationtest.Strict && ratio > 1.5 {
			t.Error("jobs delay visitors' calls")
		}
	}
}
