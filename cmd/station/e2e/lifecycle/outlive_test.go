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
)

// A station goes on whatever becomes of those who read what it prints, and no call waits
// for them.
func TestNobodyReadsTheLog(t *testing.T) {
	for name, log := range map[string]func(*testing.T) *os.File{"gone": readerGone, "stopped": readerStopped, "disk full": diskFull} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startUnread(t, log(t))
			s.save("function GET() return 1 end")
			s.gives("/objects/notes", "1")
			s.save("function GET(") // which is logged
			s.gives("/api/objects/notes", `"source_error":{`)
			s.save("function GET() return 2 end")
			s.gives("/objects/notes", "2")
			if err := s.Stop(); err != nil {
				t.Error(err)
			}
		})
	}
}

// unread is a station with one object, whose log nobody reads.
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
	work, err := os.MkdirTemp("", "unread-") // t.TempDir may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(work) }) // in the system's temporary folder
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
		_ = cmd.Wait() // how it ended is stop's business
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

// gives waits until the object answers so.
func (s *unread) gives(path, want string) {
	s.t.Helper()
	stationtest.Until(s.t, "the object answers "+want, func() bool {
		select {
		case <-s.Done:
			s.t.Fatalf("the station has ended: %v", s.Cmd.ProcessState)
		default:
		}
		return strings.Contains(stationtest.Get(s.t.Context(), s.http, "http://localhost"+path).Body, want)
	})
}

// readerGone is a pipe that nobody reads any more.
func readerGone(t *testing.T) *os.File {
	r, w := pipe(t)
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	return w
}

// readerStopped is a pipe that is full.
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
	t.Cleanup(func() { _, _ = r.Close(), w.Close() }) // one may be closed already
	return r, w
}

// diskFull is a file that takes nothing.
func diskFull(t *testing.T) *os.File {
	f, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Skipf("this system has no file that is always full: %v", err)
	}
	t.Cleanup(func() { _ = f.Close() }) // nothing was written
	return f
}
