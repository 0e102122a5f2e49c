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
)

// TestDevOfOne: a cluster may have one station. Its scripts read the variables that the settings name.
func TestDevOfOne(t *testing.T) {
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "dev", "-n", "1", "--env", "NAMED")
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "NAMED=what env names")
	d, urls := launchDev(t, cmd, 1)
	stationtest.Until(t, "the bundled objects answer", func() bool {
		return stationtest.Get(t.Context(), http.DefaultClient, urls[0]+"/objects/tutorial_03_counter").Status == http.StatusOK
	})
	if d.Logs.String() != "" {
		t.Errorf("a first start in an empty folder has more to say:\n%s", d.Logs)
	}
	script := filepath.Join(cmd.Dir, "dev", "station1", "data", "scripts", "named.lua")
	if err := os.WriteFile(script, []byte(`function GET() return env.get("NAMED") end`), 0o600); err != nil {
		t.Fatal(err)
	}
	stationtest.Until(t, "its scripts read what the settings name", func() bool {
		return strings.Contains(stationtest.Get(t.Context(), http.DefaultClient, urls[0]+"/objects/named").Body, "what env names")
	})
	if err := d.Stop(); err != nil {
		t.Error(err)
	}
}

// launchDev runs a cluster of n stations until the test ends, and gives their addresses.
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
		_ = cmd.Wait() // how it ended is the tests' business
	}()
	t.Cleanup(func() {
		d.Kill()
		if t.Failed() {
			t.Logf("dev wrote:\n%s", d.Logs)
		}
	})
	var urls []string
	stationtest.Until(t, "all stations are ready", func() bool {
		urls = nil
		for _, m := range regexp.MustCompile(`is ready at (http://[0-9.:]+)`).FindAllStringSubmatch(ready.String(), -1) {
			urls = append(urls, m[1])
		}
		return len(urls) == n
	})
	if lines := strings.Split(strings.TrimSpace(ready.String()), "\n"); len(lines) != n+2 || !strings.HasSuffix(lines[1], " export STATION_URL="+urls[0]) {
		t.Errorf("dev prints %q", lines)
	}
	return d, urls
}
