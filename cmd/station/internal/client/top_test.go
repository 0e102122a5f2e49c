//go:build slow || soak

package client

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/creack/pty"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// TestTopOnATerminal checks that top redraws its stats, survives a station outage, and exits with 0 when interrupted.
func TestTopOnATerminal(t *testing.T) {
	t.Parallel() // the test takes several seconds
	var requests atomic.Int64
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == summaryPath {
			fmt.Fprint(w, `{"message":"No problems found."}`)
			return
		}
		n := requests.Add(1)
		if n == 2 {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"status":"error","error":"The station is stopping.","code":"stopping"}`)
			return
		}
		const format = `{"total":{"calls":%d,"calls_by_minute":[1,2]},"objects":[{"object_id":"shop%s"}],"unreachable":["s\u001b3"]}`
		fmt.Fprintf(w, format, n, strings.Repeat("_", 99))
	}))
	t.Cleanup(srv.Close)
	terminal, to, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = terminal.Close() }) // read-only
	if err := pty.Setsize(to, &pty.Winsize{Rows: 6, Cols: 40}); err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	ended := make(chan int, 1)
	go func() {
		ended <- executeIn(ctx, []string{"top", "--url", srv.URL}, to, os.Stderr)
		_ = to.Close() // ends the read loop
	}()
	shown, b := "", make([]byte, 1<<10)
	for {
		n, err := terminal.Read(b)
		shown += string(b[:n])
		if strings.Contains(shown, "3 calls") && strings.HasSuffix(shown, "\x1b[J") {
			interrupt()
		}
		if err != nil { // the other side was closed
			break
		}
	}
	if code := <-ended; code != cli.OK {
		t.Errorf("exit code after an interrupt = %d, want 0", code)
	}
	const rest = "Station s\\x1b3 is unreachable, so its ca|ID                                      |" +
		"shop____________________________________"
	want := []string{
		"No problems found.|1 call in 2 minutes: 0 failed, median 0 |" + rest,
		"\x1b[5Astation: The station is stopping.",
		"\x1b[1ANo problems found.|3 calls in 2 minutes: 0 failed, median 0|" + rest,
	}
	if got := strings.ReplaceAll(shown, "\x1b[K\r\n", "|"); got != strings.Join(want, "|\x1b[J")+"|\x1b[J" {
		t.Errorf("got terminal output\n%q, want\n%q", got, want)
	}
}
