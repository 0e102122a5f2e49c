//go:build slow || soak

package limits_test

import (
	"fmt"
	"image"
	"image/jpeg"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const gallerySource = `
function POST(request, call)
  local name = "photo-" .. state.incr("total")
  image.resize(call.files.photo, name .. ".jpg", { width = 1600, height = 1600 })
  image.resize(name .. ".jpg", name .. "-small.jpg", { width = 480, height = 360, fit = "cover" })
end
function PUT() state.incr("writes") end
function GET() return state.get("total", 0) .. " photos in " .. #files.list() .. " files" end
`

// startImageStation starts a station with one object. Unless the test is strict, the call time limit is raised to allow for a busy machine.
func startImageStation(t *testing.T, object, source string) *stationtest.Station {
	t.Helper()
	work := stationtest.WorkDirWith(t, object, source)
	if !stationtest.Strict {
		if err := stationtest.WriteNew(work+"/station.hcl", `limits { call_time = "60s" }`); err != nil {
			t.Fatal(err)
		}
	}
	return stationtest.LaunchIn(t, work)
}

// noisyPhoto returns a JPEG file that is about as large as a photo from a camera.
func noisyPhoto(t *testing.T, width, height int) string {
	t.Helper()
	m, random := image.NewYCbCr(image.Rect(0, 0, width, height), image.YCbCrSubsampleRatio420), testenv.Rand(t)
	for _, plane := range [][]byte{m.Y, m.Cb, m.Cr} {
		for i := range plane {
			plane[i] = byte(64 + 128*i/len(plane) + random.IntN(20))
		}
	}
	var file strings.Builder
	if err := jpeg.Encode(&file, m, &jpeg.Options{Quality: 90}); err != nil {
		t.Fatal(err)
	}
	return file.String()
}

// uploadPhoto submits a form and reports whether the station accepted it. The only acceptable error is one that asks the client to retry.
func uploadPhoto(t *testing.T, c *http.Client, url, contentType, body string) bool {
	response, err := c.Post(url, contentType, strings.NewReader(body))
	if err != nil {
		t.Error(err)
		return false
	}
	defer response.Body.Close() //nolint:errcheck // read-only
	text, err := io.ReadAll(response.Body)
	retry := response.StatusCode == http.StatusTooManyRequests && response.Header.Get("Retry-After") != ""
	if err != nil || response.StatusCode != http.StatusNoContent && !retry {
		t.Errorf("got %d %s, %v; want 204, or 429 with Retry-After", response.StatusCode, text, err)
	}
	return response.StatusCode == http.StatusNoContent
}

// TestConcurrentPhotos uploads many photos at once. The station and its plugins must stay within 400 MiB of additional memory, and
// the object must keep accepting writes.
func TestConcurrentPhotos(t *testing.T) {
	uploads, width, height := testenv.Size(12, 50), testenv.Size(800, 4000), testenv.Size(600, 3000)
	contentType, body := stationtest.FormWithFile("photo", "photo.jpg", noisyPhoto(t, width, height))
	s, c := startImageStation(t, "gallery", gallerySource), stationtest.NewClient(t)
	pids := s.Plugins()
	pids["station"] = s.Cmd.Process.Pid
	resident := func() (sum int64) {
		for _, pid := range pids {
			sum += stationtest.ResidentBytes(pid)
		}
		return sum
	}

	before, began := resident(), time.Now()
	results := make(chan bool, uploads)
	for range uploads {
		go func() { results <- uploadPhoto(t, c, s.URL+"/objects/gallery", contentType, body) }()
	}
	var peak int64
	var slowestWrite time.Duration
	for len(results) < uploads {
		peak = max(peak, resident())
		sent := time.Now()
		s.Exchange(http.MethodPut, "/objects/gallery", nil, http.StatusNoContent)
		slowestWrite = max(slowestWrite, time.Since(sent))
		time.Sleep(20 * time.Millisecond)
	}
	accepted := 0
	for range uploads {
		accepted += stationtest.BoolToInt(<-results)
	}

	t.Logf("%d of %d uploads of %d KiB were accepted in %v, and added %d MiB",
		accepted, uploads, len(body)>>10, time.Since(began), (peak-before)>>20)
	stationtest.Within(t, "the slowest write", slowestWrite, 2*time.Second)
	if peak-before > 400<<20 {
		t.Errorf("the uploads added %d MiB; the limit is 400 MiB", (peak-before)>>20)
	}
	got := string(s.Fetch(http.MethodGet, "/objects/gallery", nil, http.StatusOK))
	want := fmt.Sprintf("%d photos in %d files", accepted, 2*accepted)
	if accepted == 0 || !strings.Contains(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
	s.Shutdown()
}

// TestResizeWhileSourceChanges checks that a call sees files and state from the same point in time: a file is never newer than the state
// that the call has read.
func TestResizeWhileSourceChanges(t *testing.T) {
	t.Parallel()
	s := startImageStation(t, "logo", `
function POST(request, call)
  state.set("width", image.info(call.files.photo).width)
  files.put("source", call.files.photo)
end
function PUT()
  local width = state.get("width")
  assert(image.resize("source", "copy.jpg").width == width and image.info("copy.jpg").width == width)
end
`)
	c := stationtest.NewClient(t)
	replace := func(width int) {
		contentType, body := stationtest.FormWithFile("photo", "logo.png", stationtest.GrayPNG(width, 100))
		uploadPhoto(t, c, s.URL+"/objects/logo", contentType, body)
	}
	replace(100)
	var calls sync.WaitGroup
	for i := range 20 {
		calls.Go(func() { replace(101 + i) })
		calls.Go(func() { s.Exchange(http.MethodPut, "/objects/logo", nil, http.StatusNoContent) })
	}
	calls.Wait()
	s.Shutdown()
}
