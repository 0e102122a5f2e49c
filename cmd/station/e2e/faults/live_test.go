//go:build slow || external || browser || soak

package faults_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// savingStation is a station with a single script, which tests save while the station runs.
type savingStation struct {
	*stationtest.Station
	t   *testing.T
	dir string
}

func newSavingStation(t *testing.T) *savingStation {
	s := &savingStation{t: t, dir: t.TempDir()}
	if err := os.Mkdir(filepath.Join(s.dir, "scripts"), 0o755); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *savingStation) start() {
	s.t.Helper()
	path, err := stationtest.Binary()
	if err != nil {
		s.t.Fatal(err)
	}
	cmd := exec.Command(path, "serve", "--listen", "127.0.0.1:0")
	cmd.Dir = s.dir
	s.Station = stationtest.Launch(s.t, cmd)
}

// saved returns a script that responds with the count n.
func saved(n int) string { return fmt.Sprintf("function GET() return { count = %d } end\n", n) }

func (s *savingStation) path() string { return filepath.Join(s.dir, "scripts", "a.lua") }

// save replaces the script file with saved(n).
func (s *savingStation) save(n int) {
	s.t.Helper()
	path := s.path()
	if err := os.WriteFile(path+"~", []byte(saved(n)), 0o644); err != nil {
		s.t.Fatal(err)
	}
	if err := os.Rename(path+"~", path); err != nil {
		s.t.Fatal(err)
	}
}

func (s *savingStation) respondsWith(n int) bool {
	a := stationtest.Get(s.t.Context(), http.DefaultClient, s.URL+"/objects/a")
	return a.Status == http.StatusOK && a.Count == n
}

// TestSavedIsLive measures the time from writing a script file to the first response from the new version.
func TestSavedIsLive(t *testing.T) {
	t.Parallel()
	s := newSavingStation(t)
	s.save(0)
	s.start()
	var worst, sum time.Duration
	const saves = 20
	for n := 1; n <= saves; n++ {
		s.save(n)
		took := testenv.Until(t, fmt.Sprintf("save %d is live", n), func() bool { return s.respondsWith(n) })
		worst, sum = max(worst, took), sum+took
	}
	t.Logf("%d saves were live after %v on average", saves, (sum / saves).Round(time.Millisecond))
	stationtest.Within(t, "the slowest save", worst, 250*time.Millisecond)
}
