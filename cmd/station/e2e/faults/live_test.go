package faults_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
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

// saving is a station whose one script is saved while it runs.
type saving struct {
	*stationtest.Station
	t   *testing.T
	dir string
}

func newSaving(t *testing.T) *saving {
	s := &saving{t: t, dir: t.TempDir()}
	if err := os.Mkdir(filepath.Join(s.dir, "scripts"), 0o755); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *saving) start() {
	s.t.Helper()
	path, err := stationtest.Binary()
	if err != nil {
		s.t.Fatal(err)
	}
	cmd := exec.Command(path, "serve", "--listen", "127.0.0.1:0")
	cmd.Dir = s.dir
	s.Station = stationtest.Launch(s.t, cmd)
}

// saved is the script that answers n.
func saved(n int) string { return fmt.Sprintf("function GET() return { count = %d } end\n", n) }

func (s *saving) path() string { return filepath.Join(s.dir, "scripts", "a.lua") }

// save replaces the script by one that answers n.
func (s *saving) save(n int) {
	s.t.Helper()
	path := s.path()
	if err := os.WriteFile(path+"~", []byte(saved(n)), 0o644); err != nil {
		s.t.Fatal(err)
	}
	if err := os.Rename(path+"~", path); err != nil {
		s.t.Fatal(err)
	}
}

func (s *saving) answers(n int) bool {
	a := stationtest.Get(s.t.Context(), http.DefaultClient, s.URL+"/objects/a")
	return a.Status == http.StatusOK && a.Count == n
}

// TestSavedIsLive measures the time from the last write to the first answer of the
// new version, with the request that asks for it.
func TestSavedIsLive(t *testing.T) {
	t.Parallel()
	s := newSaving(t)
	s.save(0)
	s.start()
	var worst, sum time.Duration
	const saves = 20
	for n := 1; n <= saves; n++ {
		s.save(n)
		took := stationtest.Until(t, fmt.Sprintf("save %d is live", n), func() bool { return s.answers(n) })
		worst, sum = max(worst, took), sum+took
	}
	t.Logf("%d saves were live after %v on average", saves, (sum / saves).Round(time.Millisecond))
	stationtest.Within(t, "the slowest save", worst, 250*time.Millisecond)
}

// TestKilledWhileSaving kills a station again and again while its script is saved:
// the last save is served after each start, and the versions are saves in their
// order, numbered without a gap.
func TestKilledWhileSaving(t *testing.T) {
	t.Parallel()
	random := testenv.Rand(t)
	s := newSaving(t)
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
	stationtest.Until(t, fmt.Sprintf("save %d is live", n), func() bool { return s.answers(n) })
	s.Shutdown()
	all := s.versions()
	t.Logf("%d saves are %d versions", n+1, len(all))
	if newest := all[len(all)-1]; newest != n {
		t.Errorf("the newest version is save %d, want %d", newest, n)
	}
}

// versions gives the saves that the stored versions are, numbered from 1 without a gap,
// and each later than the one before.
func (s *saving) versions() (all []int) {
	s.t.Helper()
	for v := 1; ; v++ {
		text, err := os.ReadFile(filepath.Join(s.dir, "data/versions/a", fmt.Sprintf("v%d.lua", v)))
		if os.IsNotExist(err) && v > 1 {
			return all
		}
		var n int
		if _, scanErr := fmt.Sscanf(string(text), "function GET() return { count = %d }", &n); err != nil || scanErr != nil || len(all) > 0 && n <= all[len(all)-1] {
			s.t.Fatalf("version %d after those of the saves %v: %q, %v", v, all, text, err)
		}
		all = append(all, n)
	}
}

// put saves the script that answers n over HTTP, and says whether that was acknowledged.
func (s *saving) put(n int) bool {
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
	defer func() { _ = resp.Body.Close() }() // nothing of it is read
	return resp.StatusCode == http.StatusOK
}

// holds gives the save that the file is; ok is false if there is none.
func (s *saving) holds() (n int, ok bool) {
	text, err := os.ReadFile(s.path())
	if err != nil {
		return 0, false
	}
	_, err = fmt.Sscanf(string(text), "function GET() return { count = %d }", &n)
	return n, err == nil && string(text) == saved(n)
}

// TestKilledWhilePutting kills the storage and the whole station by turns while a script is saved over HTTP. All the time
// the object runs the last save that was acknowledged, or the one that is on its way, and its file holds the same soon
// after. Every save that was acknowledged is a version, once.
func TestKilledWhilePutting(t *testing.T) {
	t.Parallel()
	random := testenv.Rand(t)
	s := newSaving(t)
	s.save(0)
	var last, begun atomic.Int64 // the saves that were acknowledged, and that were sent
	acknowledged := []int{0}
	for i := range saveKills {
		kill := func() { s.Kill() }
		if i%2 == 0 {
			s.start()
			storage := s.Plugins()["storage-tsv"]
			kill = func() { _ = syscall.Kill(storage, syscall.SIGKILL) } // it runs as long as nobody kills it
		}
		stationtest.Until(t, "the file holds what is served", func() bool {
			n, ok := s.holds()
			if !ok || int64(n) < last.Load() {
				t.Fatalf("the file holds save %d (%v), and save %d was acknowledged", n, ok, last.Load())
			}
			return s.answers(n)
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
					t.Errorf("the object runs save %d; %d was acknowledged, and %d the last one", n, least, begun.Load())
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
	stationtest.Until(t, "the storage is there again", func() bool { return s.put(int(begun.Add(1))) })
	acknowledged = append(acknowledged, int(begun.Load()))
	s.Shutdown()
	all := s.versions()
	for _, n := range acknowledged {
		if !slices.Contains(all, n) {
			t.Errorf("save %d was acknowledged and is no version", n)
		}
	}
	if n, ok := s.holds(); !ok || n != all[len(all)-1] {
		t.Errorf("the file holds save %d (%v), and the newest version is save %d", n, ok, all[len(all)-1])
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

// remove deletes the object over HTTP, and says whether that was acknowledged.
func (s *saving) remove() bool {
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodDelete, s.URL+"/api/objects/a", nil)
	if err != nil {
		s.t.Error(err)
		return false
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	defer func() { _ = resp.Body.Close() }() // nothing of it is read
	return resp.StatusCode == http.StatusOK
}

// serves gives the save that the running station serves, 0 where there is no object, and
// waits until the file is that one or gone.
func (s *saving) serves() (n int) {
	s.t.Helper()
	stationtest.Until(s.t, "the file is what is served", func() bool {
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

// TestKilledWhileDeleting kills a station again and again while its object is made and
// deleted over HTTP. After each start the object is as the last change left it that was
// acknowledged, or the one that was on its way, and nothing lies beside its file.
func TestKilledWhileDeleting(t *testing.T) {
	t.Parallel()
	random := testenv.Rand(t)
	s := newSaving(t)
	s.save(1)
	n, last, onItsWay := 1, 1, 1 // 0 stands for no object
	acknowledged, undecided := 0, 0
	for range 8 {
		s.start()
		now := s.serves()
		if now != last && now != onItsWay {
			t.Fatalf("save %d is served (0: none); %d was acknowledged, and %d on its way", now, last, onItsWay)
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
		for last = now; ; last = onItsWay {
			done := false
			if onItsWay = 0; last > 0 {
				done = s.remove()
			} else {
				n++
				onItsWay = n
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
	s.serves()
	names, err := os.ReadDir(filepath.Dir(s.path()))
	for _, f := range names {
		if f.Name() != "a.lua" {
			t.Errorf("in the scripts folder there is %s", f.Name())
		}
	}
	if err != nil {
		t.Error(err)
	}
	s.Shutdown()
	t.Logf("%d changes were acknowledged; %d of 8 that were on their way are stored", acknowledged, undecided)
}
