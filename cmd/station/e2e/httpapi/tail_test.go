//go:build slow || external || browser || soak

package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var tailEntries = testenv.Size(200, 50_000) // number of calls that write log entries while TestTail follows the log

const greeterPath = "/objects/tutorial_02_hello_with_logging"

// tailed identifies a log entry.
type tailed struct {
	ID        string `json:"entry_id"`
	RequestID string `json:"request_id"`
}

// TestTail runs "station logs -f" while 64 clients write to the log and the storage and transport plugins are killed. Every acknowledged
// entry must be printed exactly once, in log order.
func TestTail(t *testing.T) {
	t.Parallel()
	followUnderLoad(t, "storage-tsv", nil)
}

func followUnderLoad(t *testing.T, program string, flags []string) {
	s := stationtest.Start(t, t.TempDir(), flags...)
	printed := stationtest.FollowLogs(t, s.URL)

	var sent, killed atomic.Int64
	var mu sync.Mutex
	acknowledged := map[string]bool{}
	var writers sync.WaitGroup
	for w := range stationtest.Connections {
		writers.Go(func() {
			c := stationtest.NewClient(t)
			for n := sent.Add(1); n <= int64(tailEntries) || killed.Load() < 2; n = sent.Add(1) {
				name := fmt.Sprintf("w%d.%d", w, n)
				req, err := http.NewRequest(http.MethodGet, s.URL+greeterPath, nil)
				if err != nil {
					return
				}
				req.Header.Set("X-Request-Id", name)
				resp, err := c.Do(req)
				if err != nil {
					continue // the transport was killed
				}
				_ = resp.Body.Close()
				if resp.StatusCode == http.StatusOK {
					mu.Lock()
					acknowledged[name] = true
					mu.Unlock()
				}
			}
		})
	}
	// The command reconnects only after its first connection has succeeded.
	testenv.Until(t, "the command is following the log", func() bool { return printed.String() != "" })
	for i, victim := range []string{program, "transport-http"} {
		testenv.Until(t, "the load is running", func() bool { return sent.Load() > int64((i+1)*tailEntries/4) })
		pid := s.Plugins()[victim]
		if pid == 0 {
			t.Fatalf("%s is not running", victim)
		}
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		testenv.Until(t, "another "+victim+" runs", func() bool { p := s.Plugins()[victim]; return p != 0 && p != pid })
		killed.Add(1)
	}
	writers.Wait()
	log := greetings(s)
	testenv.Until(t, "the whole log is printed", func() bool { return strings.Count(printed.String(), "\n") >= len(log) })
	compareTail(t, readEntries(t, printed.String()), log)
	for _, e := range log {
		delete(acknowledged, e.RequestID)
	}
	if len(acknowledged) > 0 {
		t.Errorf("%d acknowledged entries are missing", len(acknowledged))
	}
	s.Shutdown()
}

// readEntries parses entries printed with -o json.
func readEntries(t *testing.T, printed string) (all []tailed) {
	t.Helper()
	for line := range strings.Lines(printed) {
		var e tailed
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
		all = append(all, e)
	}
	return all
}

// greetings returns the greeter's whole log.
func greetings(s *stationtest.Station) (all []tailed) {
	s.T.Helper()
	for cursor := ""; ; {
		var page struct {
			Logs []tailed
			Next string `json:"next_cursor"`
		}
		s.GetJSON("/api"+greeterPath+"/logs?order=asc&limit=1000&cursor="+cursor, &page)
		all = append(all, page.Logs...)
		cursor = page.Next
		if cursor == "" {
			return all
		}
	}
}

func compareTail(t *testing.T, got, log []tailed) {
	t.Helper()
	if slices.Equal(got, log) {
		return
	}
	at := 0
	for at < min(len(got), len(log)) && got[at] == log[at] {
		at++
	}
	t.Fatalf("the tail has %d entries and the log %d; first difference at entry %d: got %v, want %v", len(got), len(log), at,
		got[at:min(at+3, len(got))], log[at:min(at+3, len(log))])
}
