package lifecycle_test

import (
	"fmt"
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

// manyScripts makes a folder of so many objects that their first start takes a while.
func manyScripts(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for i := range 1500 {
		text := fmt.Sprintf("function GET() return { count = %d } end", i)
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("o%d.lua", i)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// storageOf waits for the storage plugin of a station that is starting.
func storageOf(t *testing.T, r *stationtest.Process) (pid int) {
	t.Helper()
	stationtest.Until(t, "the storage plugin runs", func() bool {
		pid = stationtest.PluginsOf(t, r.Cmd.Process.Pid)["storage-tsv"]
		return pid != 0
	})
	return pid
}

// TestStopWhileStarting: told to stop before it is ready, a station ends in
// order and says nothing of faults.
func TestStopWhileStarting(t *testing.T) {
	r, _, err := stationtest.Spawn(stationtest.ServeCommand(t, manyScripts(t), t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Kill)
	storageOf(t, r)
	if err := r.Stop(); err != nil {
		t.Errorf("%v:\n%s", err, r.Logs)
	}
}

// TestStorageKilledWhileStarting: a storage that dies while objects are brought
// into service is waited for.
func TestStorageKilledWhileStarting(t *testing.T) {
	testenv.Long(t)
	data := t.TempDir()
	r, ready, err := stationtest.Spawn(stationtest.ServeCommand(t, manyScripts(t), data))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Kill)
	stationtest.Until(t, "the storage has a script", func() bool {
		journal, err := os.ReadFile(filepath.Join(data, "journal", "000001.tsv"))
		return err == nil && strings.Contains(string(journal), "function GET")
	})
	if err := syscall.Kill(storageOf(t, r), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	select {
	case url := <-ready:
		if a := stationtest.Get(t.Context(), stationtest.NewClient(t), url+"/objects/o1499"); a.Status != http.StatusOK || a.Count != 1499 {
			t.Errorf("the last object gives %d %s", a.Status, a.Body)
		}
	case <-r.Done:
		t.Errorf("the station ended:\n%s", r.Logs)
	case <-time.After(2 * stationtest.Patience):
		t.Errorf("the station was not ready:\n%s", r.Logs)
	}
	if !strings.Contains(r.Logs.String(), "plugin is down") {
		t.Log("the storage was killed too late to be missed")
	}
}
