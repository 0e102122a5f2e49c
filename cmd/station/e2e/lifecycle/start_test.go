//go:build slow || external || browser || soak

package lifecycle_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// manyScripts returns a folder with enough scripts to make the first start slow.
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

// storageOf waits until a starting station has launched its storage plugin, and returns the plugin's process ID.
func storageOf(t *testing.T, r *stationtest.Process) (pid int) {
	t.Helper()
	testenv.Until(t, "the storage plugin runs", func() bool {
		pid = stationtest.PluginsOf(t, r.Cmd.Process.Pid)["storage-tsv"]
		return pid != 0
	})
	return pid
}

// TestStopWhileStarting checks that a station exits cleanly if it is stopped before it is ready.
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
