//go:build slow || soak

package backups_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestClusterBackups checks that only one station makes the backups and that another station takes over if the first one fails.
func TestClusterBackups(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	c := stationtest.NewCluster(t, 3, "STATION_BACKUP_TO="+folder, "STATION_BACKUP_MIN_FREE=1MiB")
	third := &stationtest.Station{Process: c.Members[2].Process, T: t}
	c.CreateCounterAt(t, c.Members[2], "counter")
	inCharge := func(station string) {
		t.Helper()
		stationtest.Until(t, station+" knows of a good backup", func() bool {
			status := c.Request(http.MethodGet, c.Members[2], "/api/backups/status", "").Body
			return strings.Contains(status, `"station_id":"`+station+`"`) && strings.Contains(status, "last_good")
		})
	}
	// A command can fail during an election, or if the station that runs the backups is too slow to report its status.
	retry := func(command, want string) (out string) {
		t.Helper()
		stationtest.Until(t, command+" prints "+want, func() bool {
			var err error
			if out, err = stationtest.RunCommands(t, third, folder, command); err != nil {
				t.Logf("%s: %v\n%s", command, err, out)
			}
			return err == nil && strings.Contains(out, want)
		})
		return out
	}
	inCharge("station1")
	retry("station backup run", "Saved the backup")
	retry("station health || true", "Last good backup:")

	c.Members[0].Kill()
	inCharge("station2")
	retry("station backup run", "Saved the backup")
	if list := retry("station backup ls", "good"); strings.Contains(list, "foreign") {
		t.Errorf("the stations do not share a series:\n%s", list)
	}
	retry("station backup restore --at latest counter --as copy --yes", "Restored 1 object")
	retry("station ls", "\ncopy")
}
