package main_test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestDevSingleStation checks that "station cluster dev" works with one station and makes the --env variables available to scripts.
func TestDevSingleStation(t *testing.T) {
	t.Parallel()
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "cluster", "dev", "-n", "1", "--env", "NAMED,FILED")
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "NAMED=value from env")
	if err := os.WriteFile(filepath.Join(cmd.Dir, ".env"), []byte("FILED=' and file'"), 0o600); err != nil {
		t.Fatal(err)
	}
	d, urls := launchDev(t, cmd, 1)
	testenv.Until(t, "the bundled objects respond", func() bool {
		return stationtest.Get(t.Context(), http.DefaultClient, urls[0]+"/objects/tutorial_03_counter").Status == http.StatusOK
	})
	if d.Logs.String() != "" {
		t.Errorf("unexpected log output on the first start:\n%s", d.Logs)
	}
	script := filepath.Join(cmd.Dir, "dev", "station1", "data", "scripts", "named.lua")
	if err := os.WriteFile(script, []byte(`function GET() return env.get("NAMED") .. env.get("FILED") end`), 0o600); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the script reads the variable", func() bool {
		return strings.Contains(stationtest.Get(t.Context(), http.DefaultClient, urls[0]+"/objects/named").Body, "value from env and file")
	})
	if err := d.Stop(); err != nil {
		t.Error(err)
	}
}

// launchDev runs a cluster of n stations until the test ends, and returns their addresses.
func launchDev(t *testing.T, cmd *exec.Cmd, n int) (*stationtest.Process, []string) {
	t.Helper()
	d := &stationtest.Process{Cmd: cmd, Done: make(chan struct{}), Logs: &stationtest.LockedBuffer{}}
	ready := &stationtest.LockedBuffer{}
	cmd.Stdout, cmd.Stderr = ready, d.Logs
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(d.Done)
		_ = cmd.Wait() // the tests check the exit status
	}()
	t.Cleanup(func() {
		d.Kill()
		if t.Failed() {
			t.Logf("dev wrote:\n%s", d.Logs)
		}
	})
	var urls []string
	testenv.Until(t, "all stations are ready", func() bool {
		urls = nil
		for _, m := range regexp.MustCompile(`is ready at (http://[0-9.:]+)`).FindAllStringSubmatch(ready.String(), -1) {
			urls = append(urls, m[1])
		}
		return len(urls) == n
	})
	lines := strings.Split(strings.TrimSpace(ready.String()), "\n")
	if len(lines) != n+2 || !strings.HasSuffix(lines[1], " export STATION_URL="+urls[0]) {
		t.Errorf("got output %q, want %d lines with STATION_URL in the second", lines, n+2)
	}
	return d, urls
}
