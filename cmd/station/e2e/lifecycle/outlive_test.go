//go:build slow || external || browser || soak

package lifecycle_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestUnwritableLog checks that a station keeps serving, without blocking calls, when its output cannot be written.
func TestUnwritableLog(t *testing.T) {
	for name, log := range map[string]func(*testing.T) *os.File{"gone": readerGone, "stopped": readerStopped, "disk full": diskFull} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startUnread(t, log(t))
			s.save("function GET() return 1 end")
			s.waitForBody("/objects/notes", "1")
			s.save("function GET(") // the syntax error is logged
			s.waitForBody("/api/objects/notes", `"source_error":{`)
			s.save("function GET() return 2 end")
			s.waitForBody("/objects/notes", "2")
			if err := s.Stop(); err != nil {
				t.Error(err)
			}
		})
	}
}

// unread is a station that has one object. Nothing reads the station's output.
type unread struct {
	*stationtest.Process
	t      *testing.T
	script string
	http   *http.Client
}

func startUnread(t *testing.T, log *os.File) *unread {
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	work, err := os.MkdirTemp("", "unread-") // the path from t.TempDir may be too long for a Unix socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(work) }) // a leftover temporary folder is harmless
	if err := os.Mkdir(filepath.Join(work, "scripts"), 0o700); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "serve", "--listen", "unix:./station.sock")
	cmd.Dir, cmd.Stdout, cmd.Stderr = work, log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	s := &unread{Process: &stationtest.Process{Cmd: cmd, Done: make(chan struct{})}, t: t, script: filepath.Join(work, "scripts/notes.lua")}
	go func() {
		defer close(s.Done)
		_ = cmd.Wait() // Stop checks the exit code
	}()
	t.Cleanup(s.Kill)
	s.http = &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(work, "station.sock"))
	}}}
	return s
}

func (s *unread) save(text string) {
	s.t.Helper()
	if err := os.WriteFile(s.script, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// waitForBody waits until the response to a GET of path contains want.
func (s *unread) waitForBody(path, want string) {
	s.t.Helper()
	testenv.Until(s.t, "the response contains "+want, func() bool {
		select {
		case <-s.Done:
			s.t.Fatalf("the station exited: %v", s.Cmd.ProcessState)
		default:
		}
		return strings.Contains(stationtest.Get(s.t.Context(), s.http, "http://localhost"+path).Body, want)
	})
}

// readerGone returns a pipe whose read end is closed.
func readerGone(t *testing.T) *os.File {
	r, w := pipe(t)
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	return w
}

// readerStopped returns a pipe that is full.
func readerStopped(t *testing.T) *os.File {
	_, w := pipe(t)
	if err := w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	for {
		if _, err := w.Write(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
			return w
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

func pipe(t *testing.T) (r, w *os.File) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() }) // one end may be closed already
	return r, w
}

// diskFull returns a file on which every write fails.
func diskFull(t *testing.T) *os.File {
	f, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Skipf("this system has no /dev/full: %v", err)
	}
	t.Cleanup(func() { _ = f.Close() }) // nothing was written
	return f
}
