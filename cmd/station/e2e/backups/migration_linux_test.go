//go:build (slow || soak) && !race

package backups_test

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// TestLargeMigration reverses a bad migration of 100,000 records on a small server.
func TestLargeMigration(t *testing.T) {
	s := site{stationOf(t, standalone(t, "GOMEMLIMIT=512MiB").Members[0]), t.TempDir()}
	pids, peak := s.PIDs(), 0
	var stop atomic.Bool
	var sampler sync.WaitGroup
	defer stop.Store(true)
	sampler.Go(func() {
		for ; !stop.Load(); time.Sleep(20 * time.Millisecond) {
			peak = max(peak, anonymousMiB(pids))
		}
	})
	s.deploy("shop", orders)
	for range 200 {
		s.Fetch(http.MethodPost, "/objects/shop?count=500", nil, http.StatusNoContent)
	}
	const digest = "station state ls shop -n 0 -o csv | cksum"
	want, before := s.run(digest), time.Now()
	t.Log(s.deploy("shop", orders+badMigration))
	if s.run(digest) == want {
		t.Fatal("the migration has changed nothing")
	}
	s.goBack("shop --with-code", before)
	if s.run(digest) != want {
		t.Error("the data differs from that before the migration")
	}
	stop.Store(true)
	sampler.Wait()
	t.Logf("peak: %d MiB", peak)
	if peak == 0 || peak > 600 {
		t.Errorf("the processes used %d MiB of anonymous memory, want at most 600", peak)
	}
}

func anonymousMiB(pids map[string]int) (total int) {
	for _, pid := range pids {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // a process that has exited uses none
		_, line, _ := strings.Cut(string(status), "RssAnon:")
		kib := 0
		_, _ = fmt.Sscan(line, &kib)
		total += kib
	}
	return total >> 10
}
