package pluginhost_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/testenv"
)

// pinned returns a spec that runs a private copy of the test binary, pinned to its checksum.
func pinned(t *testing.T) pluginhost.Spec {
	t.Helper()
	s := spec("ok")
	text, err := os.ReadFile(s.Command.Path)
	if err != nil {
		t.Fatal(err)
	}
	s.Command.Path = filepath.Join(t.TempDir(), "plugin")
	put(t, s.Command.Path, text)
	s.Command.SHA256 = sum(text)
	return s
}

func sum(text []byte) string {
	h := sha256.Sum256(text)
	return hex.EncodeToString(h[:])
}

// put replaces a program by renaming, which works even while it is running.
func put(t *testing.T, path string, text []byte) {
	t.Helper()
	if err := os.WriteFile(path+".new", text, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// TestChecksumIsCheckedAtEachStart checks that a modified program is not run, on the first start or on a restart, and that the original
// program runs again once it is restored.
func TestChecksumIsCheckedAtEachStart(t *testing.T) {
	spec := pinned(t)
	right, err := os.ReadFile(spec.Command.Path)
	if err != nil {
		t.Fatal(err)
	}
	ran := filepath.Join(t.TempDir(), "ran")
	wrong := []byte("#!/bin/sh\ntouch " + ran + "\n")
	both := func(text string) bool {
		return strings.Contains(text, sum(wrong)) && strings.Contains(text, spec.Command.SHA256) &&
			strings.Contains(text, spec.Command.Path)
	}

	h := newHost(t)
	var s pluginhost.Storage
	put(t, spec.Command.Path, wrong)
	if _, err := h.Supervise(t.Context(), spec, s.Use(config)); err == nil || !both(err.Error()) {
		t.Errorf("modified program: got %v, want the path and both checksums", err)
	}
	put(t, spec.Command.Path, right)
	sup, err := h.Supervise(t.Context(), spec, s.Use(config))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(sup.Stop)
	put(t, spec.Command.Path, wrong)
	kill(t, sup.Status().PID, syscall.SIGKILL)
	testenv.Until(t, "the status has both checksums", func() bool { return both(sup.Status().Problem) })
	if s.Up() || sup.Status().PID != 0 {
		t.Errorf("the plugin is up: %+v", sup.Status())
	}
	put(t, spec.Command.Path, right)
	testenv.Until(t, "the right program serves", func() bool { return s.Up() && sup.Status().PID != 0 })
	if _, err := os.Stat(ran); err == nil {
		t.Error("the wrong program was run")
	}
}

func TestInvalidChecksum(t *testing.T) {
	for _, text := range []string{"x", "abcd", strings.Repeat("z", 64), sum(nil) + "00"} {
		c := spec("ok")
		c.Command.SHA256 = text
		var s pluginhost.Storage
		_, err := newHost(t).Supervise(t.Context(), c, s.Use(config))
		if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("%q is not a valid SHA-256", text)) {
			t.Errorf("checksum %q: got %v, want an invalid checksum error", text, err)
		}
	}
}

// TestProgramNotRegularFile checks that a pipe or a folder is rejected as a program without blocking the station.
func TestProgramNotRegularFile(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{pipe, t.TempDir()} {
		for _, checksum := range []string{"", sum(nil)} {
			c := spec("ok")
			c.Command.Path, c.Command.SHA256 = path, checksum
			failed := make(chan error, 1)
			h, use := newHost(t), new(pluginhost.Storage).Use(config)
			go func() {
				_, err := h.Supervise(t.Context(), c, use)
				failed <- err
			}()
			select {
			case err := <-failed:
				if err == nil || !strings.Contains(err.Error(), path+" is not a regular file") {
					t.Errorf("%s with checksum %q: unexpected error %v", path, checksum, err)
				}
			case <-time.After(testenv.Patience):
				t.Fatalf("%s with the checksum %q is still being read", path, checksum)
			}
		}
	}
}
