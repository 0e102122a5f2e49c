//go:build slow || external || browser || soak

package limits_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"math/rand/v2"
	"mime/multipart"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var fileSize = testenv.Size(int64(8<<20), 100<<20) // file size for TestLargeFile, in bytes

// flatMemory is how much a process's memory use may grow while it streams a large file. The limit allows for gRPC and HTTP buffers and for
// chunks that await garbage collection, but not for buffering a 100 MiB file.
const flatMemory = 48 << 20

// TestLargeFile uploads a file and reads it back. No process may buffer the whole file.
func TestLargeFile(t *testing.T) {
	work, scripts := stationtest.WorkDir(t)
	const source = `
function POST(request, call) return { hash = files.put("large", call.files.f).hash } end
function GET() return files.response("large") end`
	if err := os.WriteFile(filepath.Join(scripts, "large.lua"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	all, err := stationtest.Children(s.Cmd.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	watched := map[string]int{"kernel": s.Cmd.Process.Pid}
	for name, pid := range stationtest.Plugins(all) {
		watched[name] = pid
	}
	sendLarge(s, 1<<20) // warm-up, to exclude one-time allocations
	readLarge(s)
	before, stop := map[string]int64{}, make(chan struct{})
	peaks := map[string]*atomic.Int64{}
	for name, pid := range watched {
		before[name], peaks[name] = stationtest.ResidentBytes(pid), &atomic.Int64{}
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			for name, pid := range watched {
				if m := stationtest.ResidentBytes(pid); m > peaks[name].Load() {
					peaks[name].Store(m)
				}
			}
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	began := time.Now()
	sent := sendLarge(s, fileSize)
	up := time.Since(began)
	began = time.Now()
	got := readLarge(s)
	down := time.Since(began)
	close(stop)
	<-done
	if got != sent {
		t.Errorf("got hash %s, want %s", got, sent)
	}
	for name := range watched {
		grew := peaks[name].Load() - before[name]
		t.Logf("%s: %d KiB before, grew by at most %d KiB", name, before[name]>>10, grew>>10)
		if stationtest.Strict && grew > flatMemory {
			t.Errorf("%s grew by %d KiB while streaming a %d KiB file", name, grew>>10, fileSize>>10)
		}
	}
	t.Logf("%d MiB up in %v, down in %v", fileSize>>20, up.Round(time.Millisecond), down.Round(time.Millisecond))
	s.Shutdown()
}

// sendLarge uploads n bytes and returns their hash. It checks that the station computed the same hash.
func sendLarge(s *stationtest.Station, n int64) string {
	s.T.Helper()
	r, w := io.Pipe()
	form := multipart.NewWriter(w)
	h := sha256.New()
	go func() {
		part, err := form.CreateFormFile("f", "f")
		if err == nil {
			_, err = io.Copy(part, io.TeeReader(io.LimitReader(rand.NewChaCha8([32]byte{1}), n), h))
		}
		if err == nil {
			err = form.Close()
		}
		_ = w.CloseWithError(err) // always nil
	}()
	res, err := stationtest.NewClient(s.T).Post(s.URL+"/objects/large", form.FormDataContentType(), r)
	if err != nil {
		s.T.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }() // nothing to do if closing fails
	body, err := io.ReadAll(res.Body)
	sum := hex.EncodeToString(h.Sum(nil))
	if want := fmt.Sprintf(`{"hash":%q}`, sum); err != nil || string(body) != want {
		s.T.Fatalf("%d %s, %v; want %s", res.StatusCode, body, err, want)
	}
	return sum
}

// readLarge downloads the file and returns its hash.
func readLarge(s *stationtest.Station) string {
	s.T.Helper()
	res, err := stationtest.NewClient(s.T).Get(s.URL + "/objects/large")
	if err != nil {
		s.T.Fatal(err)
	}
	defer func() { _ = res.Body.Close() }() // nothing to do if closing fails
	h := sha256.New()
	if _, err := io.Copy(h, res.Body); err != nil || res.StatusCode != http.StatusOK {
		s.T.Fatalf("%d, %v", res.StatusCode, err)
	}
	return hex.EncodeToString(h.Sum(nil))
}
