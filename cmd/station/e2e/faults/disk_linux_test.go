package faults_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestFullDisk counts on a file system of 4 MiB until it is full: the answer is
// a 503 that says so, what was answered before stays, and with room again the
// station goes on.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=4m"); err != nil {
		t.Skipf("cannot mount a small file system here (that needs root): %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 2); err != nil { // MNT_DETACH
			t.Error(err)
		}
	})
	ballast := filepath.Join(dir, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 3<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(dir, "data")
	s := stationtest.Start(t, data)
	leaveFree(t, dir, 128<<10)
	c := stationtest.NewClient(t)
	count := 0
	for end := time.Now().Add(stationtest.Patience); ; {
		a := stationtest.Get(t.Context(), c, s.URL+stationtest.CounterPath)
		if a.Status == http.StatusOK {
			count = a.Count
			if time.Now().After(end) {
				t.Fatalf("the disk is not full after %d calls", count)
			}
			continue
		}
		if a.Status != http.StatusServiceUnavailable || !strings.Contains(a.Body, "The disk is full") || !strings.Contains(a.Body, "nothing was stored") {
			t.Fatalf("after %d calls: %d %s; want a 503 that says that the disk is full", count, a.Status, a.Body)
		}
		break
	}
	if got := s.StoredCount(); got != count {
		t.Errorf("the count is %d, %d was answered", got, count)
	}
	ready := func() stationtest.Result { return stationtest.Get(t.Context(), c, s.URL+"/health/ready") }
	stationtest.Until(t, "the station says that it is not ready, and why", func() bool {
		a := ready()
		return a.Status == http.StatusServiceUnavailable && strings.Contains(a.Body, "storage: It takes no changes") && strings.Contains(a.Body, "The disk is full")
	})
	for _, want := range []string{"A plugin on station1 is unhealthy", "the disk of station1 is almost full", "The disk of the data folder has 0 MiB left, of 4."} {
		if a := stationtest.Get(t.Context(), c, s.URL+"/health/summary"); !strings.Contains(a.Body, `"state":"critical"`) || !strings.Contains(a.Body, want) {
			t.Errorf("the summary is %s; want %q", a.Body, want)
		}
	}
	if a := stationtest.Get(t.Context(), c, s.URL+"/health"); a.Status != http.StatusOK {
		t.Errorf("with a full disk the station is not alive: %d %s", a.Status, a.Body)
	}
	if count < 10 {
		t.Errorf("the disk was full after %d calls, which tests nothing", count)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	stationtest.Until(t, "the counter counts again", func() bool {
		return stationtest.Get(t.Context(), c, s.URL+stationtest.CounterPath).Status == http.StatusOK
	})
	stationtest.Until(t, "the station is ready again", func() bool { return ready().Status == http.StatusOK })
	got := s.StoredCount()
	s.Shutdown()
	if got < count+1 {
		t.Errorf("the count is %d after %d", got, count)
	}
	again := stationtest.Start(t, data)
	if now := again.StoredCount(); now != got {
		t.Errorf("after a restart the count is %d, was %d", now, got)
	}
	again.Shutdown()
}

// leaveFree fills a file system but for so many bytes, so that calls do the rest.
func leaveFree(t *testing.T, dir string, bytes int64) {
	t.Helper()
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		t.Fatal(err)
	}
	if fill := int64(disk.Bavail)*disk.Bsize - bytes; fill > 0 {
		if err := os.WriteFile(filepath.Join(dir, "fill"), make([]byte, fill), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// TestFolderInUse starts a second station on the data folder of one that runs:
// it waits, then names the holder and exits with 1.
func TestFolderInUse(t *testing.T) {
	t.Parallel() // it waits
	data := t.TempDir()
	s := stationtest.Start(t, data)
	holder := s.Plugins()["storage-tsv"]
	began := time.Now()
	folder, err := stationtest.BundledScripts()
	if err != nil {
		t.Fatal(err)
	}
	r, _, err := stationtest.Spawn(stationtest.ServeCommand(t, folder, data))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Kill)
	select {
	case <-r.Done:
	case <-time.After(stationtest.Patience):
		t.Fatal("the second station does not end")
	}
	if took := time.Since(began); took < 5*time.Second {
		t.Errorf("it waited %v, want 5 s", took)
	}
	text := r.Logs.String()
	if code := r.Cmd.ProcessState.ExitCode(); code != 1 || !strings.Contains(text, "in use by process "+strconv.Itoa(holder)) || !strings.Contains(text, data) {
		t.Errorf("exit code %d, want 1; the holder %d and %s must be in:\n%s", code, holder, data, text)
	}
	s.Shutdown()
}
