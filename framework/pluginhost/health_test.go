package pluginhost_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/testenv"
)

// status returns the status of the host's only plugin.
func status(t *testing.T, h *pluginhost.Host) pluginhost.Status {
	t.Helper()
	all := h.Plugins()
	if len(all) != 1 {
		t.Fatalf("the host has %d plugins, want one", len(all))
	}
	return all[0]
}

// TestUnhealthyPluginKeepsRunning checks that a plugin that reports a problem is shown as unhealthy, but is not restarted.
func TestUnhealthyPluginKeepsRunning(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	var s pluginhost.Storage
	pid := supervise(t, h, "unhealthy", s.Use(config)).Status().PID
	testenv.Until(t, "the status has the problem", func() bool { return status(t, h).Problem == "The disk is full." })
	began := time.Now()
	testenv.Until(t, "more than three pings have passed", func() bool {
		return status(t, h).LastSeen.After(began.Add(3500 * time.Millisecond))
	})
	if st := status(t, h); st.PID != pid || st.Restarts != 0 || st.Healthy() || !s.Up() {
		t.Errorf("status = %+v, want process %d, unhealthy and not restarted", st, pid)
	}
}

// TestLastProblemIsKept checks that the status still shows a problem after the problem is resolved.
func TestLastProblemIsKept(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	var s pluginhost.Storage
	sup := supervise(t, h, "recovers", s.Use(config))
	st := sup.Status()
	pinged := time.Since(st.Since) > time.Second // possible on a busy machine
	if !st.Healthy() && !pinged || (st.LastProblem != "" || !st.LastSeen.IsZero()) && !pinged ||
		time.Since(st.Since) > time.Minute || st.Since.IsZero() {
		t.Errorf("initial status = %+v, want healthy without a last problem", st)
	}
	testenv.Until(t, "the problem is resolved", func() bool {
		st := status(t, h)
		return st.LastProblem != "" && st.Problem == ""
	})
	if st := status(t, h); !st.Healthy() || st.LastProblem != "The disk is full." || st.LastSeen.IsZero() || st.Restarts != 0 {
		t.Errorf("status = %+v, want a healthy plugin with its last problem", st)
	}
}

// TestStoppedPluginsAreForgotten checks that plugins that were stopped or failed to start are not listed. Otherwise a station that
// restarts within its process would never become ready again.
func TestStoppedPluginsAreForgotten(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	var first, second pluginhost.Storage
	supervise(t, h, "ok", first.Use(config)).Stop()
	if all := h.Plugins(); len(all) != 0 {
		t.Errorf("after Stop the host has %+v", all)
	}
	if _, err := h.Supervise(t.Context(), spec("refuse"), second.Use(config)); err == nil {
		t.Fatal("Supervise succeeded although the plugin rejected its configuration")
	}
	pid := supervise(t, h, "ok", second.Use(config)).Status().PID
	if st := status(t, h); st.PID != pid {
		t.Errorf("status = %+v, want process %d", st, pid)
	}
}

// TestProblemStaysUntilThePluginIsUp checks that a restarted plugin that responds to pings, but is not in service yet, still shows why
// it went down.
func TestProblemStaysUntilThePluginIsUp(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	var s pluginhost.Storage
	sup := supervise(t, h, "slow", s.Use(config))
	kill(t, sup.Status().PID, syscall.SIGKILL)
	testenv.Until(t, "the plugin is down", func() bool { return status(t, h).PID == 0 })
	testenv.Until(t, "the plugin is up again", func() bool {
		st := status(t, h)
		if st.PID == 0 && !strings.Contains(st.Problem, "killed") {
			t.Fatalf("status = %+v, want the reason why the plugin is down", st)
		}
		return st.Healthy()
	})
}

// TestStopRightAfterTheStart checks that a plugin is closed gracefully even if it is stopped immediately after it starts.
func TestStopRightAfterTheStart(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	for range 30 {
		var s pluginhost.Storage
		c := config
		c.DataDir = t.TempDir()
		sup, err := h.Supervise(t.Context(), spec("records Close"), s.Use(c))
		if err != nil {
			t.Fatal(err)
		}
		sup.Stop()
		if _, err := os.Stat(filepath.Join(c.DataDir, "closed")); err != nil {
			t.Fatalf("the plugin was not closed: %v", err)
		}
	}
}

// TestFailedPings checks that three consecutive failed pings restart a plugin, but two do not.
func TestFailedPings(t *testing.T) {
	t.Parallel()
	h, patient := newHost(t), newHost(t)
	var s, s2 pluginhost.Storage
	began := time.Now()
	supervise(t, h, "pings fail", s.Use(config))
	supervise(t, patient, "two pings of three fail", s2.Use(config))
	var st pluginhost.Status
	testenv.Until(t, "the plugin is restarted", func() bool { st = status(t, h); return st.Restarts >= 1 })
	if took := time.Since(began); took < 3*time.Second || !strings.Contains(st.LastProblem, "3 pings in a row failed") {
		t.Errorf("after %v: status = %+v, want a restart after three pings", took, st)
	}

	testenv.Until(t, "two series of pings have failed", func() bool {
		st := status(t, patient)
		return time.Since(st.Since) > 6500*time.Millisecond
	})
	if st := status(t, patient); st.Restarts != 0 || !strings.Contains(st.LastProblem, "A ping failed") {
		t.Errorf("status = %+v, want no restart", st)
	}
}
