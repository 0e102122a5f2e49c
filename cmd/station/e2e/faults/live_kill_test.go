//go:build slow || soak

package faults_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var saveKills = testenv.Size(6, 25)

// TestKilledWhileSaving repeatedly kills a station while its script file is being saved. In the end the last save must be live, and the
// versions must be in order and numbered without gaps.
func TestKilledWhileSaving(t *testing.T) {
	t.Parallel()
	random := testenv.Rand(t)
	s := newSavingStation(t)
	n := 0
	for range 5 {
		s.save(n)
		s.start()
		for end := time.Now().Add(time.Duration(200+random.IntN(300)) * time.Millisecond); time.Now().Before(end); {
			n++
			s.save(n)
			time.Sleep(time.Duration(random.IntN(250)) * time.Millisecond)
		}
		s.Kill()
	}
	s.start()
	testenv.Until(t, fmt.Sprintf("save %d is live", n), func() bool { return s.respondsWith(n) })
	s.Shutdown()
	all := s.versions()
	t.Logf("%d saves became %d versions", n+1, len(all))
	if newest := all[len(all)-1]; newest != n {
		t.Errorf("the newest version is save %d, want %d", newest, n)
	}
}

// versions returns the save number of each stored version, starting at version 1, and checks that the numbers increase.
func (s *savingStation) versions() (all []int) {
	s.t.Helper()
	for v := 1; ; v++ {
		text, err := os.ReadFile(filepath.Join(s.dir, "data/versions/a", fmt.Sprintf("v%d.lua", v)))
		if os.IsNotExist(err) && v > 1 {
			return all
		}
		var n int
		_, scanErr := fmt.Sscanf(string(text), "function GET() return { count = %d }", &n)
		if err != nil || scanErr != nil || len(all) > 0 && n <= all[len(all)-1] {
			s.t.Fatalf("version %d, after saves %v: %q, %v", v, all, text, err)
		}
		all = append(all, n)
	}
}

// put saves the script saved(n) over HTTP, and reports whether the save was acknowledged.
func (s *savingStation) put(n int) bool {
	body, err := json.Marshal(map[string]string{"code": saved(n)})
	if err != nil {
		s.t.Error(err)
	}
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodPut, s.URL+"/api/objects/a/source", bytes.NewReader(body))
	if err != nil {
		s.t.Error(err)
		return false
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	defer func() { _ = resp.Body.Close() }() // only the status matters
	return resp.StatusCode == http.StatusOK
}

// fileVersion returns the save number in the script file. ok is false if the file is missing or incomplete.
func (s *savingStation) fileVersion() (n int, ok bool) {
	text, err := os.ReadFile(s.path())
	if err != nil {
		return 0, false
	}
	_, err = fmt.Sscanf(string(text), "function GET() return { count = %d }", &n)
	return n, err == nil && string(text) == saved(n)
}

// TestKilledWhilePutting alternately kills the storage plugin and the whole station while a script is being saved over HTTP. The object
// must always run either the last acknowledged save or the save in flight, and the script file must be updated to match shortly afterward.
// Every acknowledged save must become exactly one version.
func TestKilledWhilePutting(t *testing.T) {
	t.Parallel()
	random := testenv.Rand(t)
	s := newSavingStation(t)
	s.save(0)
	var last, begun atomic.Int64 // the last save acknowledged, and the last one sent
	acknowledged := []int{0}
	for i := range saveKills {
		kill := func() { s.Kill() }
		if i%2 == 0 {
			s.start()
			storage := s.Plugins()["storage-tsv"]
			kill = func() { _ = syscall.Kill(storage, syscall.SIGKILL) } // cannot fail because the plugin is still running
		}
		testenv.Until(t, "the file matches the live version", func() bool {
			n, ok := s.fileVersion()
			if !ok || int64(n) < last.Load() {
				t.Fatalf("the file holds save %d (%v), but save %d was acknowledged", n, ok, last.Load())
			}
			return s.respondsWith(n)
		})
		killed := make(chan struct{})
		var both sync.WaitGroup
		both.Go(func() {
			defer close(killed)
			time.Sleep(time.Duration(20+random.IntN(60)) * time.Millisecond)
			kill()
		})
		both.Go(func() {
			for !isClosed(killed) {
				least := last.Load()
				a := stationtest.Get(t.Context(), http.DefaultClient, s.URL+"/objects/a")
				if n := int64(a.Count); a.Status == http.StatusOK && (n < least || n > begun.Load()) {
					t.Errorf("the object runs save %d, want %d to %d", n, least, begun.Load())
				}
			}
		})
		for !isClosed(killed) && s.put(int(begun.Add(1))) {
			last.Store(begun.Load())
			acknowledged = append(acknowledged, int(begun.Load()))
		}
		both.Wait()
	}
	if saveKills%2 == 0 {
		s.start()
	}
	testenv.Until(t, "storage is available again", func() bool { return s.put(int(begun.Add(1))) })
	acknowledged = append(acknowledged, int(begun.Load()))
	s.Shutdown()
	all := s.versions()
	for _, n := range acknowledged {
		if !slices.Contains(all, n) {
			t.Errorf("save %d was acknowledged but is not a version", n)
		}
	}
	if n, ok := s.fileVersion(); !ok || n != all[len(all)-1] {
		t.Errorf("the file holds save %d (%v), but the newest version is save %d", n, ok, all[len(all)-1])
	}
	t.Logf("%d of %d saves were acknowledged, %d are versions", len(acknowledged), begun.Load()+1, len(all))
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// remove deletes the object over HTTP, and reports whether the deletion was acknowledged.
func (s *savingStation) remove() bool {
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodDelete, s.URL+"/api/objects/a", nil)
	if err != nil {
		s.t.Error(err)
		return false
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	defer func() { _ = resp.Body.Close() }() // only the status matters
	return resp.StatusCode == http.StatusOK
}

// liveVersion waits until the script file matches the live version, and returns that version's save number, or 0 if neither exists.
func (s *savingStation) liveVersion() (n int) {
	s.t.Helper()
	testenv.Until(s.t, "the file matches the live version", func() bool {
		a := stationtest.Get(s.t.Context(), http.DefaultClient, s.URL+"/objects/a")
		text, err := os.ReadFile(s.path())
		if a.Status == http.StatusNotFound {
			n = 0
			return os.IsNotExist(err)
		}
		n = a.Count
		return a.Status == http.StatusOK && err == nil && string(text) == saved(n)
	})
	return n
}

// TestKilledWhileDeleting repeatedly kills a station while its object is created and deleted over HTTP. After each restart, the object
// must reflect the last acknowledged change or the one in flight, and the scripts folder must contain no stray files.
func TestKilledWhileDeleting(t *testing.T) {
	t.Parallel()
	random := testenv.Rand(t)
	s := newSavingStation(t)
	s.save(1)
	n, last, inFlight := 1, 1, 1 // 0 means that the object does not exist
	acknowledged, undecided := 0, 0
	for range 8 {
		s.start()
		now := s.liveVersion()
		if now != last && now != inFlight {
			t.Fatalf("save %d is served (0: none); %d was acknowledged, and %d was in flight", now, last, inFlight)
		}
		if now != last {
			undecided++
		}
		killed := make(chan struct{})
		go func() {
			defer close(killed)
			time.Sleep(time.Duration(10+random.IntN(60)) * time.Millisecond)
			s.Kill()
		}()
		for last = now; ; last = inFlight {
			done := false
			inFlight = 0
			if last > 0 {
				done = s.remove()
			} else {
				n++
				inFlight = n
				done = s.put(n)
			}
			if !done {
				break
			}
			acknowledged++
		}
		<-killed
	}
	s.start()
	s.liveVersion()
	names, err := os.ReadDir(filepath.Dir(s.path()))
	for _, f := range names {
		if f.Name() != "a.lua" {
			t.Errorf("stray file %s in the scripts folder", f.Name())
		}
	}
	if err != nil {
		t.Error(err)
	}
	s.Shutdown()
	t.Logf("%d changes were acknowledged; %d of 8 in flight were stored", acknowledged, undecided)
}
