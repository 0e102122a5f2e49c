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

// streamMemory is how much a process may grow while 1 GiB passes through it.
const streamMemory = 32 << 20

// TestTenFiles sends ten files in one form, and again each by itself, and reads all of
// them, whole and in part. No process holds what passes through it.
func TestTenFiles(t *testing.T) {
	work, scripts := stationtest.WorkDir(t)
	const source = `function POST(request, call) for _, f in pairs(call.files) do files.put(f.name, f) end end`
	for _, name := range []string{"ten_formed", "ten_put"} {
		if err := os.WriteFile(filepath.Join(scripts, name+".lua"), []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.LaunchIn(t, work)
	sendTen(s, "ten_formed", 1<<20) // settles what grows once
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
		{"a form of ten files", sendTen, "ten_formed"}, {"ten files by PUT", putTen, "ten_put"},
		{"the files of the form", readTen, "ten_formed"}, {"the files of PUT", readTen, "ten_put"},
	} {
		began := time.Now()
		pass.run(s, pass.of, eachFile)
		t.Logf("%s, %d MiB each, took %v", pass.what, eachFile>>20, time.Since(began).Round(time.Millisecond))
		checkGrowth(s, pass.what, before, peaks())
	}
	s.Shutdown()
}

// checkGrowth compares what processes had at most while something passed through them.
func checkGrowth(s *stationtest.Station, what string, before, peaks memories) {
	s.T.Helper()
	for name, peak := range peaks {
		s.T.Logf("  %s: %d KiB before, %d KiB more at most", name, before[name]>>10, (peak-before[name])>>10)
		if stationtest.Strict && peak-before[name] > streamMemory {
			s.T.Errorf("%s: %s grew by %d KiB", what, name, (peak-before[name])>>10)
		}
	}
}

// tenth gives the bytes of one of ten files.
func tenth(n int, each int64) io.Reader {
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
				_, err = io.Copy(part, tenth(n, each))
			}
		}
		if err == nil {
			err = form.Close()
		}
		_ = w.CloseWithError(err) // always nil
	}()
	s.Exchange(http.MethodPost, "/objects/"+object, r, http.StatusNoContent, "Content-Type", form.FormDataContentType())
}

// putTen puts ten files, each by a request.
func putTen(s *stationtest.Station, object string, each int64) {
	s.T.Helper()
	for n := range 10 {
		s.Exchange(http.MethodPut, fmt.Sprintf("/api/objects/%s/files/f%d", object, n), tenth(n, each), 0, "Content-Type", "application/octet-stream")
	}
}

// readTen reads ten files, and the second half of each.
func readTen(s *stationtest.Station, object string, each int64) {
	s.T.Helper()
	for n := range 10 {
		path := fmt.Sprintf("/api/objects/%s/files/f%d", object, n)
		whole, half := sha256.New(), sha256.New()
		if _, err := io.Copy(whole, tenth(n, each)); err != nil {
			s.T.Fatal(err)
		}
		r := tenth(n, each)
		if _, err := io.CopyN(io.Discard, r, each/2); err != nil {
			s.T.Fatal(err)
		}
		if _, err := io.Copy(half, r); err != nil {
			s.T.Fatal(err)
		}
		if got := s.Exchange(http.MethodGet, path, nil, http.StatusOK); got != hex.EncodeToString(whole.Sum(nil)) {
			s.T.Errorf("%s came back as another file", path)
		}
		if got := s.Exchange(http.MethodGet, path, nil, http.StatusPartialContent, "Range", fmt.Sprintf("bytes=%d-", each/2)); got != hex.EncodeToString(half.Sum(nil)) {
			s.T.Errorf("%s came back with another second half", path)
		}
	}
}
