//go:build slow || soak

package backups_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestTransfersOnOneStation(t *testing.T) { checkTransfers(t, standalone(t), 200, 10) }

func TestTransfersOnRaft(t *testing.T) { checkTransfers(t, stationtest.NewCluster(t, 3), 200, 10) }

// TestStationFailsDuringBackup checks that the backup gives up, and that later backups do not while the station stays down.
func TestStationFailsDuringBackup(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	first := c.Members[0]
	c.SaveSource(t, first, "large", `function POST(r) files.put(r.name, string.rep("x", 1024 * 1024)) end`)
	c.Move(t, "large", first)
	for _, name := range strings.Split("abcdefghijklmnopqrstuvwxyz", "") { // more than the sockets can buffer
		testenv.Until(t, "a file is written", func() bool {
			return c.Request(http.MethodPost, first, "/objects/large?name="+name, "").Status == http.StatusNoContent
		})
	}
	response, err := c.Client.Get(first.URL + "/api/backup")
	must(t, err)
	c.Members[2].Kill()
	content, err := io.ReadAll(response.Body)
	must(t, err)
	must(t, response.Body.Close())
	file := filepath.Join(t.TempDir(), "backup.tar")
	must(t, os.WriteFile(file, content, 0o600))
	run(t, stationOf(t, first), "station backup verify "+file, "the backup is inconsistent")
	testenv.Until(t, "a backup is consistent", func() bool {
		_, out := backUp(t, first)
		return !strings.Contains(out, "inconsistent")
	})
}
