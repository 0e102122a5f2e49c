//go:build slow || soak

package limits_test

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestLargeObjectLoads restores a large object, loads it after a restart, backs it up and rewrites part of it. Another object must
// remain available throughout. At full size, the test also checks how much memory the processes retain.
func TestLargeObjectLoads(t *testing.T) {
	rows := testenv.Size(20_000, 1_000_000)
	work, _ := stationtest.WorkDir(t)
	s := stationtest.LaunchIn(t, work)
	peaks := during(s, "restore", func() { s.Restore("", stationtest.LargeBackup(rows)) })
	wantSmallStorage(t, peaks)
	s.Shutdown()
	file, err := os.Stat(filepath.Join(work, "data/state/large/base.tsv"))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d rows take %d MB on disk", rows, file.Size()/1e6)

	s = stationtest.LaunchIn(t, work)
	wantSmallStorage(t, during(s, "cold load", func() { wantRow(s, rows-1, `"paid":false`) }))
	if stationtest.Strict {
		during(s, "the next minute", func() { time.Sleep(time.Minute) })
		var total int64
		for _, bytes := range memoryOf(s) {
			total += bytes
		}
		ratio := float64(total) / float64(file.Size())
		t.Logf("all processes use %d MB, %.2f times the data on disk", total/1e6, ratio)
		if ratio > 3.5 {
			t.Error("the limit is 3.5 times the data on disk")
		}
	}
	backUp := func() map[string]string {
		client := stationtest.NewClient(t)
		client.Timeout = 10 * time.Minute
		res, err := client.Get(s.URL + "/api/backup/large")
		if err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("the backup failed: %v, %v", res, err)
		}
		defer res.Body.Close() //nolint:errcheck // read-only
		return entryHashes(t, res.Body)
	}
	wantSmallStorage(t, during(s, "backup", func() { backUp() }))
	during(s, "rewriting a quarter", func() {
		for n := 0; n < rows/4; n += 1000 {
			s.Fetch(http.MethodPost, fmt.Sprint("/objects/large?n=", n), nil, http.StatusNoContent)
		}
	})
	saved := backUp()
	if stationtest.Strict {
		during(s, "settling", func() {
			testenv.Until(t, "storage has returned its memory", func() bool { return memoryOf(s)["storage-tsv"] < smallStorage })
		})
	}
	s.Shutdown()

	s = stationtest.LaunchIn(t, work)
	wantRow(s, rows/4-1, `"paid":true`)
	wantRow(s, rows/4, `"paid":false`)
	if !maps.Equal(backUp(), saved) {
		t.Error("the backup is different after a restart")
	}
	s.Shutdown()
}

// smallStorage is the memory limit that the test applies to the storage process. It is less than half the size of the object in a full-size
// run, so a process that stays within it cannot be holding a copy of the state.
const smallStorage = 100 << 20

func wantSmallStorage(t *testing.T, peaks memoryUsage) {
	t.Helper()
	if bytes := peaks["storage-tsv"]; stationtest.Strict && bytes > smallStorage {
		t.Errorf("the storage process grew to %d MiB", bytes>>20)
	}
}

// wantRow reads a row of the large object, retrying while the object is loading.
func wantRow(s *stationtest.Station, n int, want string) {
	s.T.Helper()
	var got stationtest.Result
	testenv.Until(s.T, "the object is loaded", func() bool {
		got = stationtest.Get(s.T.Context(), stationtest.NewClient(s.T), fmt.Sprint(s.URL, "/objects/large?n=", n))
		return !strings.Contains(got.Body, "object_loading")
	})
	if !strings.Contains(got.Body, want) {
		s.T.Fatalf("row %d: got %d %s, want %s", n, got.Status, got.Body, want)
	}
}

// during runs a step while a client increments the bundled counter, and checks that every increment succeeds. At full size, it
// also checks the counter's latency. It returns the peak memory use of each process.
func during(s *stationtest.Station, what string, step func()) memoryUsage {
	t := s.T
	t.Helper()
	client, stop, done := stationtest.NewClient(t), make(chan struct{}), make(chan struct{})
	var worst time.Duration
	calls := 0
	peaks, began := resetPeaks(s), time.Now()
	go func() {
		defer close(done)
		for {
			sent := time.Now()
			if r := stationtest.Get(t.Context(), client, s.URL+stationtest.CounterPath); r.Status != http.StatusOK {
				t.Errorf("%s: the counter returned %d %s", what, r.Status, r.Body)
				return
			}
			worst, calls = max(worst, time.Since(sent)), calls+1
			select {
			case <-stop:
				return
			case <-time.After(5 * time.Millisecond):
			}
		}
	}()
	func() {
		defer func() { close(stop); <-done }() // also if the step fails the test
		step()
	}()
	peak := peaks()
	t.Logf("%s: %v; MiB at the peak %v and afterward %v", what, time.Since(began).Round(time.Millisecond), peak, memoryOf(s))
	stationtest.Within(t, fmt.Sprintf("  the slowest of %d calls to the counter", calls), worst, time.Second)
	return peak
}
