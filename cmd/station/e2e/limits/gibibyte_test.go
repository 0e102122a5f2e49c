//go:build slow || soak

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
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var eachFile = testenv.Size(int64(1600<<10), 100<<20) // bytes in each of the ten files

// streamMemory is how much a process's memory use may grow while it streams 1 GiB.
const streamMemory = 32 << 20

// TestTenFiles uploads ten files in one form and again one by one, and then downloads each in full and in part. No process may buffer
// the data.
func TestTenFiles(t *testing.T) {
	work, scripts := stationtest.WorkDir(t)
	const source = `function POST(request, call) for _, f in pairs(call.files) do files.put(f.name, f) end end`
	for _, name := range []string{"ten_formed", "ten_put"} {
		if err := os.WriteFile(filepath.Join(scripts, name+".lua"), []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.LaunchIn(t, work)
	sendTen(s, "ten_formed", 1<<20) // warm-up, to exclude one-time allocations
	putTen(s, "ten_put", 1<<20)
	readTen(s, "ten_formed", 1<<20)
	readTen(s, "ten_put", 1<<20)
	before := memoryOf(s)
	peaks := resetPeaks(s)
	for _, pass := range []struct {
		what string
		run  func(s *stationtest.Station, object string, each int64)
		of   string
	}{
		{"uploading ten files in a form", sendTen, "ten_formed"}, {"uploading ten files with PUT", putTen, "ten_put"},
		{"downloading the form's files", readTen, "ten_formed"}, {"downloading the PUT files", readTen, "ten_put"},
	} {
		began := time.Now()
		pass.run(s, pass.of, eachFile)
		t.Logf("%s, %d MiB each, took %v", pass.what, eachFile>>20, time.Since(began).Round(time.Millisecond))
		checkGrowth(s, pass.what, before, peaks())
	}
	s.Shutdown()
}

// checkGrowth checks that no process's memory use grew by more than streamMemory during a transfer.
func checkGrowth(s *stationtest.Station, what string, before, peaks memoryUsage) {
	s.T.Helper()
	for name, peak := range peaks {
		s.T.Logf("  %s: %d KiB before, grew by at most %d KiB", name, before[name]>>10, (peak-before[name])>>10)
		if stationtest.Strict && peak-before[name] > streamMemory {
			s.T.Errorf("%s: %s grew by %d KiB", what, name, (peak-before[name])>>10)
		}
	}
}

// fileContent returns the content of file number n.
func fileContent(n int, each int64) io.Reader {
	return io.LimitReader(rand.NewChaCha8([32]byte{byte(n)}), each)
}

// sendTen uploads ten files in one form.
func sendTen(s *stationtest.Station, object string, each int64) {
	s.T.Helper()
	r, w := io.Pipe()
	form := multipart.NewWriter(w)
	go func() {
		var err error
		for n := 0; n < 10 && err == nil; n++ {
			var part io.Writer
			if part, err = form.CreateFormFile(fmt.Sprintf("f%d", n), fmt.Sprintf("f%d", n)); err == nil {
				_, err = io.Copy(part, fileContent(n, each))
			}
		}
		if err == nil {
			err = form.Close()
		}
		_ = w.CloseWithError(err) // always nil
	}()
	s.Exchange(http.MethodPost, "/objects/"+object, r, http.StatusNoContent, "Content-Type", form.FormDataContentType())
}

// putTen uploads ten files, one per request.
func putTen(s *stationtest.Station, object string, each int64) {
	s.T.Helper()
	for n := range 10 {
		path := fmt.Sprintf("/api/objects/%s/files/f%d", object, n)
		s.Exchange(http.MethodPut, path, fileContent(n, each), 0, "Content-Type", "application/octet-stream")
	}
}

// readTen downloads ten files in full, and then the second half of each.
func readTen(s *stationtest.Station, object string, each int64) {
	s.T.Helper()
	for n := range 10 {
		path := fmt.Sprintf("/api/objects/%s/files/f%d", object, n)
		whole, half := sha256.New(), sha256.New()
		if _, err := io.Copy(whole, fileContent(n, each)); err != nil {
			s.T.Fatal(err)
		}
		r := fileContent(n, each)
		if _, err := io.CopyN(io.Discard, r, each/2); err != nil {
			s.T.Fatal(err)
		}
		if _, err := io.Copy(half, r); err != nil {
			s.T.Fatal(err)
		}
		if got := s.Exchange(http.MethodGet, path, nil, http.StatusOK); got != hex.EncodeToString(whole.Sum(nil)) {
			s.T.Errorf("%s: wrong content", path)
		}
		got := s.Exchange(http.MethodGet, path, nil, http.StatusPartialContent, "Range", fmt.Sprintf("bytes=%d-", each/2))
		if got != hex.EncodeToString(half.Sum(nil)) {
			s.T.Errorf("%s: wrong content in the second half", path)
		}
	}
}
