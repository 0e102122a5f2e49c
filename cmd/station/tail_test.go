package main_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

var tailEntries = testenv.Count("tail-entries", 200, 1500, "calls that log while TestTail follows the log")

const greeterPath = "/objects/tutorial_02_hello_with_logging"

// tailed is an entry that a tail or a log showed.
type tailed struct {
	ID        string `json:"entry_id"`
	RequestID string `json:"request_id"`
}

// followLogs runs station logs -f on all logs, and gives what it has printed.
func followLogs(t *testing.T, url string) *lockedBuffer {
	t.Helper()
	path, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	out := new(lockedBuffer)
	cmd := exec.Command(path, "logs", "-f", "-n", "0", "-o", "json", "--url", url)
	cmd.Stdout = out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(cmd.Process.Signal(os.Interrupt), cmd.Wait()); err != nil {
			t.Errorf("station logs -f: %v", err)
		}
	})
	return out
}

// TestTail has station logs -f follow a log that 64 clients write, while the storage and the transport are killed: each acknowledged
// entry comes exactly once and in the order of the log.
func TestTail(t *testing.T) {
	t.Parallel()
	onStorages(t, followUnderLoad)
}

func followUnderLoad(t *testing.T, program string, flags []string) {
	s := start(t, t.TempDir(), flags...)
	printed := followLogs(t, s.url)

	var asked, killed atomic.Int64
	var mu sync.Mutex
	acknowledged := map[string]bool{}
	var writers sync.WaitGroup
	for w := range *connections {
		writers.Go(func() {
			c := client(t)
			for n := asked.Add(1); n <= int64(tailEntries()) || killed.Load() < 2; n = asked.Add(1) {
				name := fmt.Sprintf("w%d.%d", w, n)
				req, err := http.NewRequest(http.MethodGet, s.url+greeterPath, nil)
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
	for i, victim := range []string{program, "transport-http"} {
		until(t, "the load is under way", func() bool { return asked.Load() > int64((i+1)*tailEntries()/4) })
		pid := s.plugins()[victim]
		if pid == 0 {
			t.Fatalf("%s does not run", victim)
		}
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		until(t, "another "+victim+" runs", func() bool { p := s.plugins()[victim]; return p != 0 && p != pid })
		killed.Add(1)
	}
	writers.Wait()
	log := s.greetings()
	until(t, "all that is in the log is printed", func() bool { return strings.Count(printed.String(), "\n") >= len(log) })
	compareTail(t, readEntries(t, printed.String()), log)
	for _, e := range log {
		delete(acknowledged, e.RequestID)
	}
	if len(acknowledged) > 0 {
		t.Errorf("%d acknowledged entries did not come", len(acknowledged))
	}
	s.end()
}

// readEntries reads entries that were printed with -o json.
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

// greetings reads the whole log of the greeter.
func (s *station) greetings() (all []tailed) {
	s.t.Helper()
	for cursor := ""; ; {
		var page struct {
			Logs []tailed
			Next string `json:"next_cursor"`
		}
		s.read(greeterPath+"?logs=true&order=asc&limit=1000&cursor="+cursor, &page)
		all = append(all, page.Logs...)
		if cursor = page.Next; cursor == "" {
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
	t.Fatalf("the tail has %d entries and the log %d; they differ from entry %d on: %v, want %v", len(got), len(log), at,
		got[at:min(at+3, len(got))], log[at:min(at+3, len(log))])
}
