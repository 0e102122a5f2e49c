//go:build slow || external || browser || soak

package faults_test

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestFullDisk increments a counter until a 4 MiB file system is full. The station must respond with a 503 that names the cause, keep
// all acknowledged writes, and recover once there is space again.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	dir := smallDisk(t)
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
		if a.Status != http.StatusServiceUnavailable || !strings.Contains(a.Body, "The disk is full") ||
			!strings.Contains(a.Body, "Nothing was stored. Delete files or objects") {
			t.Fatalf("after %d calls: got %d %s, want a 503 that reports a full disk", count, a.Status, a.Body)
		}
		break
	}
	if got := s.StoredCount(); got != count {
		t.Errorf("got stored count %d, want %d", got, count)
	}
	ready := func() stationtest.Result { return stationtest.Get(t.Context(), c, s.URL+"/health/ready") }
	testenv.Until(t, "the station reports why it is not ready", func() bool {
		// The station frees its journal and recovers, so keep the disk full.
		leaveFree(t, dir, 0)
		stationtest.Get(t.Context(), c, s.URL+stationtest.CounterPath)
		a := ready()
		summary := stationtest.Get(t.Context(), c, s.URL+"/health/summary").Body
		for _, want := range []string{
			`"state":"critical"`, "A plugin on station1 is unhealthy", "the disk on station1 is almost full",
			"The disk that holds the data folder has 0 MiB free out of 4 MiB.",
		} {
			if !strings.Contains(summary, want) {
				return false
			}
		}
		return a.Status == http.StatusServiceUnavailable &&
			strings.Contains(a.Body, "storage: Changes cannot be saved") && strings.Contains(a.Body, "The disk is full")
	})
	if a := stationtest.Get(t.Context(), c, s.URL+"/health"); a.Status != http.StatusOK {
		t.Errorf("/health with a full disk: got %d %s, want 200", a.Status, a.Body)
	}
	if count < 10 {
		t.Errorf("the disk was full after only %d calls, too few for a meaningful test", count)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "increments succeed again", func() bool {
		return stationtest.Get(t.Context(), c, s.URL+stationtest.CounterPath).Status == http.StatusOK
	})
	// If a merge ran while the disk was full, storage is unhealthy until it retries the merge at its next checkpoint, within a minute.
	for freed := time.Now(); ready().Status != http.StatusOK && time.Since(freed) < time.Minute; {
		testenv.Backoff(freed)
	}
	testenv.Until(t, "the station is ready again", func() bool { return ready().Status == http.StatusOK })
	got := s.StoredCount()
	s.Shutdown()
	if got < count+1 {
		t.Errorf("got count %d, want more than %d", got, count)
	}
	again := stationtest.Start(t, data)
	if now := again.StoredCount(); now != got {
		t.Errorf("got count %d after a restart, want %d", now, got)
	}
	again.Shutdown()
}

// TestDeleteOnFullDisk starts a station on a full disk, and checks that it accepts each kind of deletion.
func TestDeleteOnFullDisk(t *testing.T) {
	t.Parallel()
	dir, work := smallDisk(t), t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "scripts"), 0o700); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, dir)
	run := func(lines ...string) {
		t.Helper()
		if out, err := stationtest.RunCommands(t, s, work, strings.Join(lines, " && ")); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	run("echo 'function GET() end' > a.lua", "station save a a.lua", "station save b a.lua", "station state set a k 1",
		"head -c 1000000 /dev/zero > large", "station files put a large", "station files put a a.lua")
	s.Shutdown()
	leaveFree(t, dir, 0)
	s = stationtest.LaunchIn(t, dir)
	run("! station state set b k 1",
		"station state rm a k", "station history a k --erase --yes", "station files rm a a.lua", "station rm a --yes")
	testenv.Until(t, "writes succeed again", func() bool {
		_, err := stationtest.RunCommands(t, s, work, "station state set b k 1")
		return err == nil
	})
	s.Shutdown()
}

// smallDisk mounts a 4 MiB file system and returns its path.
func smallDisk(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := mountDisk(t, dir, 4<<20); err != nil {
		t.Skipf("cannot mount a small file system here (requires root): %v", err)
	}
	return dir
}

// mountDisk mounts a file system at dir until the test ends. The size is in bytes.
func mountDisk(t *testing.T, dir string, size int) error {
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+strconv.Itoa(size)); err != nil {
		return err
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 2); err != nil { // MNT_DETACH
			t.Error(err)
		}
	})
	return nil
}

// leaveFree fills a file system until only the given number of bytes remain free. It returns the path of the file that it wrote.
func leaveFree(t *testing.T, dir string, bytes int64) (path string) {
	t.Helper()
	var disk syscall.Statfs_t
	if err := syscall.Statfs(dir, &disk); err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(dir, "fill-"+time.Now().Format(time.RFC3339Nano))
	err := os.WriteFile(path, make([]byte, max(0, int64(disk.Bavail)*disk.Bsize-bytes)), 0o600)
	if err != nil && !errors.Is(err, syscall.ENOSPC) { // the station writes too
		t.Fatal(err)
	}
	return path
}

// TestFolderInUse starts a second station on a data folder that is in use. The new station must wait, report which process holds
// the lock, and exit with code 1.
func TestFolderInUse(t *testing.T) {
	t.Parallel() // the test spends most of its time waiting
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
		t.Fatal("the second station did not exit")
	}
	if took := time.Since(began); took < 5*time.Second {
		t.Errorf("it waited %v, want at least 5s", took)
	}
	text := r.Logs.String()
	code := r.Cmd.ProcessState.ExitCode()
	if code != 1 || !strings.Contains(text, "in use by process "+strconv.Itoa(holder)) || !strings.Contains(text, data) {
		t.Errorf("got exit code %d, want 1 and a message that mentions process %d and %s:\n%s", code, holder, data, text)
	}
	s.Shutdown()
}
