//go:build slow || soak

package limits_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// keeperSource allocates 28 MiB on its first call and retains that memory. The script then busy-waits for "hold" seconds.
const keeperSource = `
local kept = {}
function GET(request)
  for i = #kept + 1, 28 do kept[i] = ("x"):rep(2^20) end
  local ends = time.now() + (tonumber(request.hold) or 0)
  while time.now() < ends do end
  return #kept
end
`

// TestStationMemory runs more objects at once than the station's memory budget allows. Some calls must be rejected without affecting the
// others. Memory retained by idle objects must not block later calls.
func TestStationMemory(t *testing.T) {
	const keepers = 16
	work, folder := stationtest.WorkDir(t)
	name := func(i int) string { return fmt.Sprintf("keeper_%d", i) }
	for i := range keepers {
		if err := os.WriteFile(filepath.Join(folder, name(i)+".lua"), []byte(keeperSource), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.LaunchIn(t, work)
	c, hello := stationtest.NewClient(t), startPulse(s)

	held, refused := 0, 0
	for tries := 1; ; tries++ {
		var calls sync.WaitGroup
		var results [keepers]callResult
		for i := range keepers {
			calls.Go(func() { results[i] = callObject(s, c, name(i)+"?hold=2") })
		}
		calls.Wait()
		held, refused = 0, 0
		for i, a := range results {
			switch {
			case a.status == http.StatusOK && a.body == "28":
				held++
			case a.status == http.StatusTooManyRequests && a.code == "station_memory" && a.retryAfter != "":
				refused++
			case !stationtest.Strict && (a.code == "time_limit" || a.code == "queue_timeout") && a.took >= callTime: // on a busy machine
				t.Logf("%s: %d %s", name(i), a.status, a.body)
			default:
				t.Errorf("%s: %d %s after %v; want 28, or a 429 with station_memory and Retry-After", name(i), a.status, a.body, a.took)
			}
		}
		if held >= 2 && refused >= 2 {
			break
		}
		if tries == 5 || stationtest.Strict { // a busy machine may have run too few calls concurrently
			t.Errorf("%d calls succeeded and %d were rejected; want some of both", held, refused)
			break
		}
	}
	t.Logf("of %d concurrent calls that need 28 MiB each, %d succeeded and %d were rejected", keepers, held, refused)
	hello.lap(t, "while memory is low")

	for round := range 2 {
		for i := range keepers {
			if a := callObject(s, c, name(i)); a.status != http.StatusOK || a.body != "28" {
				t.Errorf("round %d, %s alone: %d %s; want 28", round, name(i), a.status, a.body)
			}
		}
	}
	hello.lap(t, "afterwards")
	hello.end()
	s.Shutdown()
}
