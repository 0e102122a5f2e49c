//go:build slow || soak

package backups_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestClusterBackups checks that one station makes the backups, and that the next one continues them when it fails.
func TestClusterBackups(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	c := stationtest.NewCluster(t, 3, "STATION_BACKUP_TO="+folder)
	third := &stationtest.Station{Process: c.Members[2].Process, T: t}
	c.CreateCounterAt(t, c.Members[2], "counter")
	inCharge := func(station string) {
		t.Helper()
		stationtest.Until(t, station+" knows of a good backup", func() bool {
			status := c.Request(http.MethodGet, c.Members[2], "/api/backups/status", "").Body
			return strings.Contains(status, `"station_id":"`+station+`"`) && strings.Contains(status, "last_good")
		})
	}
	inCharge("station1")
	run(t, third, "station backup run && station health || true", "Last good backup:")

	c.Members[0].Kill()
	inCharge("station2")
	stationtest.Until(t, "the third station forwards a request for a backup", func() bool {
		_, err := stationtest.RunCommands(t, third, folder, "station backup run") // fails during an election
		return err == nil
	})
	if list := run(t, third, "station backup ls", "good"); strings.Contains(list, "foreign") {
		t.Errorf("the stations do not share a series:\n%s", list)
	}
	run(t, third, "station backup restore --at latest counter --as copy && station ls", "\ncopy")
}
