//go:build slow || soak

package lifecycle_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestStorageKilledWhileStarting checks that if the storage plugin dies while objects are loading, the station waits for the plugin
// to restart.
func TestStorageKilledWhileStarting(t *testing.T) {
	data := t.TempDir()
	r, ready, err := stationtest.Spawn(stationtest.ServeCommand(t, manyScripts(t), data))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Kill)
	testenv.Until(t, "a script has been stored", func() bool {
		journal, err := os.ReadFile(filepath.Join(data, "journal", "000001.tsv"))
		return err == nil && strings.Contains(string(journal), "function GET")
	})
	if err := syscall.Kill(storageOf(t, r), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	select {
	case url := <-ready:
		if a := stationtest.Get(t.Context(), stationtest.NewClient(t), url+"/objects/o1499"); a.Status != http.StatusOK || a.Count != 1499 {
			t.Errorf("calling the last object: %d %s", a.Status, a.Body)
		}
	case <-r.Done:
		t.Errorf("the station exited:\n%s", r.Logs)
	case <-time.After(2 * stationtest.Patience):
		t.Errorf("the station was not ready:\n%s", r.Logs)
	}
	if !strings.Contains(r.Logs.String(), "plugin is down") {
		t.Log("the storage plugin was killed too late to affect startup")
	}
}
