package clusterraft

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// TestFullDisk checks that a full disk makes the plugin unhealthy, and that the plugin recovers once space is available again.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=2m"); err != nil {
		t.Skipf("cannot mount a small file system here (that needs root): %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 2); err != nil { // MNT_DETACH
			t.Error(err)
		}
	})
	ballast := filepath.Join(dir, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	r, network := New(slog.New(slog.DiscardHandler), "test"), clustertest.NewNetwork().Join("a")
	t.Cleanup(func() { _ = network.Close() })
	if err := r.Configure(t.Context(), plugin.Config{Station: "a", DataDir: filepath.Join(dir, "raft")}); err != nil {
		t.Fatal(err)
	}
	if err := r.Open(t.Context(), cluster.Open{ID: "a", Bootstrap: true, Network: network}); err != nil {
		t.Fatal(err)
	}
	value := json.RawMessage(`"` + strings.Repeat("x", 20<<10) + `"`)
	until := func(what string, done func(error) bool) {
		t.Helper()
		for n, end := 0, time.Now().Add(time.Minute); ; n++ {
			_, err := r.Change(t.Context(), cluster.Change{ID: fmt.Sprint(what, n), Put: map[string]json.RawMessage{"k": value}})
			if done(err) {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("timed out waiting until %s; last error %v, health %+v", what, err, r.Health(t.Context()))
			}
		}
	}
	until("the disk is full", func(err error) bool {
		return errs.Is(err, errs.Unavailable) && strings.Contains(r.Health(t.Context()).Problem, "no space left")
	})
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	until("the plugin recovers", func(err error) bool { return err == nil && r.Health(t.Context()).OK })
	if err := r.Close(t.Context()); err != nil {
		t.Error(err)
	}
}
