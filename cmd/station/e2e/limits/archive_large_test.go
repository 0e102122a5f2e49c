//go:build slow || soak

package limits_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestArchives moves an object from tsv storage to bolt storage and back, renaming it each time. Every copy must be identical
// to the original and must keep working.
func TestArchives(t *testing.T) {
	t.Parallel()
	work, scripts := stationtest.WorkDir(t)
	other, _ := stationtest.WorkDir(t)
	if err := errors.Join(
		os.WriteFile(filepath.Join(scripts, "awkward.lua"), []byte(awkward), 0o600),
		os.WriteFile(filepath.Join(other, "station.hcl"), []byte(stationtest.BoltConfig(t)), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	onTSV, onBolt := stationtest.LaunchIn(t, work), stationtest.LaunchIn(t, other)
	text, err := json.Marshal(map[string]string{"code": awkward + "\r\n-- ü\ttwo", "author": "ü\t\\", "message": "line 1\nline 2\t"})
	if err != nil {
		t.Fatal(err)
	}
	onTSV.Exchange(http.MethodPut, "/api/objects/awkward/source", bytes.NewReader(text), 0, "Content-Type", "application/json")
	onTSV.Fetch(http.MethodPost, "/objects/awkward", nil, http.StatusNoContent)
	onTSV.Fetch(http.MethodDelete, "/objects/awkward", nil, http.StatusNoContent)
	first := onTSV.Fetch(http.MethodGet, "/api/backup/awkward", nil, http.StatusOK)
	onBolt.Restore("?as=moved", bytes.NewReader(first))
	second := onBolt.Fetch(http.MethodGet, "/api/backup/moved", nil, http.StatusOK)
	onTSV.Restore("?as=back", bytes.NewReader(second))
	third := onTSV.Fetch(http.MethodGet, "/api/backup/back", nil, http.StatusOK)
	want := parts(t, first)
	if len(want) < 8 {
		t.Fatalf("got archive entries %v, want at least 8", want)
	}
	for name, got := range map[string][]byte{"on bolt": second, "on tsv again": third} {
		if d := cmp.Diff(want, parts(t, got)); d != "" {
			t.Errorf("the object %s (-want +got):\n%s", name, d)
		}
	}
	for s, object := range map[*stationtest.Station]string{onTSV: "back", onBolt: "moved"} {
		if got := s.Fetch(http.MethodGet, "/objects/"+object, nil, http.StatusOK); string(got) != "0.1" {
			t.Errorf("%s: got %q, want 0.1", object, got)
		}
		s.Fetch(http.MethodPost, "/objects/"+object, nil, http.StatusNoContent)
		s.Fetch(http.MethodPut, "/api/restore?as="+object, bytes.NewReader(first), http.StatusConflict)
		s.Fetch(http.MethodPut, "/api/restore?as=cut", bytes.NewReader(first[:len(first)/2]), http.StatusBadRequest)
		s.Fetch(http.MethodGet, "/objects/cut", nil, http.StatusNotFound)
		s.Shutdown()
	}
}

// TestLargeArchive pipes the backup of an object with ten large files into a restore on the same station. No process may buffer the data.
func TestLargeArchive(t *testing.T) {
	work, scripts := stationtest.WorkDir(t)
	if err := os.WriteFile(filepath.Join(scripts, "large.lua"), []byte("function GET() end"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	move := func(to string) {
		res, err := stationtest.NewClient(t).Get(s.URL + "/api/backup/large")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = res.Body.Close() }() // nothing to do if closing fails
		s.Restore("?as="+to, res.Body)
	}
	putTen(s, "large", 1<<20) // warm-up, to exclude one-time allocations
	move("settled")
	putTen(s, "large", eachFile)
	before, peaks := memoryOf(s), resetPeaks(s)
	began := time.Now()
	move("moved")
	t.Logf("backing up and restoring %d MiB took %v", 10*eachFile>>20, time.Since(began).Round(time.Millisecond))
	checkGrowth(s, "an archive", before, peaks())
	readTen(s, "moved", eachFile)
	s.Shutdown()
}
