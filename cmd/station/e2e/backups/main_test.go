//go:build slow || external || browser || soak

// Package backups_test tests scheduled backups with real processes. The commands are also covered by backup_schedule.txtar.
package backups_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestMain(m *testing.M) { stationtest.Main(m) }

// shop is an object with state and a schedule.
const shop = `
object.schedules = { { cron = "0 3 1 1 *", run = "tidy" } }
function tidy() end
function GET() end
function POST() return state.incr("orders") end
`

// newSite returns a new folder whose scripts folder contains the shop script.
func newSite(t *testing.T) string {
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "scripts"), 0o700))
	must(t, os.WriteFile(filepath.Join(dir, "scripts", "shop.lua"), []byte(shop), 0o600))
	return dir
}

// serve starts a station in dir with additional environment variables.
func serve(t *testing.T, dir string, env ...string) *stationtest.Station {
	t.Helper()
	cmd := stationtest.ServeCommand(t, "scripts", "data")
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	return stationtest.Launch(t, cmd)
}

// run runs shell commands against a station and checks that they succeed and print want.
func run(t *testing.T, s *stationtest.Station, commands, want string) string {
	t.Helper()
	out, err := stationtest.RunCommands(t, s, t.TempDir(), "set -e\n"+commands)
	if err != nil || !strings.Contains(out, want) {
		t.Fatalf("%s: got %q (%v), want %q", commands, out, err, want)
	}
	return out
}

// awaitIdle waits until the backup status contains the given field and no task is running.
func awaitIdle(t *testing.T, s *stationtest.Station, field string) {
	t.Helper()
	testenv.Until(t, "the backup status has "+field, func() bool {
		var status map[string]any
		s.GetJSON("/api/backups/status", &status)
		if problem := status["backup_error"]; problem != nil && field != "backup_error" {
			t.Fatal(problem)
		}
		return status[field] != nil && status["running"] == nil
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
