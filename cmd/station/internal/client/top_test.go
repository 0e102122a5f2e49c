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

// On a terminal the figures are replaced by newer ones, also after a station was away, until an interrupt, which is no error.
func TestTopOnATerminal(t *testing.T) {
	t.Parallel() // it waits for seconds
	var asked atomic.Int64
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == summaryPath {
			fmt.Fprint(w, `{"message":"No problems found."}`)
			return
		}
		n := asked.Add(1)
		if n == 2 {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"status":"error","error":"The station is stopping.","code":"stopping"}`)
			return
		}
		fmt.Fprintf(w, `{"total":{"calls":%d,"calls_by_minute":[1,2]},"objects":[{"object_id":"shop%s"}],"unreachable":["s\u001b3"]}`, n, strings.Repeat("_", 99))
	}))
	t.Cleanup(srv.Close)
	terminal, to, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = terminal.Close() }) // all was read
	if err := pty.Setsize(to, &pty.Winsize{Rows: 6, Cols: 40}); err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	ended := make(chan int, 1)
	go func() {
		ended <- executeIn(ctx, []string{"top", "--url", srv.URL}, to, os.Stderr)
		_ = to.Close() // ends what is read
	}()
	shown, b := "", make([]byte, 1<<10)
	for {
		n, err := terminal.Read(b)
		shown += string(b[:n])
		if strings.Contains(shown, "3 calls") && strings.HasSuffix(shown, "\x1b[J") {
			interrupt()
		}
		if err != nil { // nobody has it open any more
			break
		}
	}
	if code := <-ended; code != cli.OK {
		t.Errorf("after an interrupt it exits with %d", code)
	}
	const shop = "shop____________________________________"
	want := []string{
		"No problems found.|1 call in 2 minutes: 0 failed, half took|The station s\\x1b3 does not answer: its |ID                                      |" + shop,
		"\x1b[5Astation: The station is stopping.",
		"\x1b[1ANo problems found.|3 calls in 2 minutes: 0 failed, half too|The station s\\x1b3 does not answer: its |ID                                      |" + shop,
	}
	if got := strings.ReplaceAll(shown, "\x1b[K\r\n", "|"); got != strings.Join(want, "|\x1b[J")+"|\x1b[J" {
		t.Errorf("the terminal gets\n%q, want\n%q", got, want)
	}
}
