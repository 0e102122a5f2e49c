//go:build slow || soak

package limits_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const exhaustionScript = `object.access = "public"
function GET(request)
  crypto.uuid() -- prevents caching
  return request.file and files.response(request.file) or "Hello"
end
function POST() fail(422, "no", "No.") end
function PUT(_, call) return { json = call.json ~= nil, form = call.form ~= nil, length = #call.body } end
`

// launchPublic starts a station with one warm public object, and applies the given settings to the public listener.
func launchPublic(t *testing.T, settings string) *stationtest.Station {
	t.Helper()
	work, scripts := stationtest.WorkDir(t)
	for path, text := range map[string]string{
		filepath.Join(scripts, "site.lua"): exhaustionScript,
		filepath.Join(work, "station.hcl"): "transport \"http\" {\nlisten = \"127.0.0.1:0\"\nserves = \"objects\"\n" + settings + "\n}\n",
	} {
		if err := stationtest.WriteNew(path, text); err != nil {
			t.Fatal(err)
		}
	}
	s := stationtest.LaunchIn(t, work)
	if a := stationtest.Get(t.Context(), stationtest.NewClient(t), s.PublicURL+"/objects/site"); a.Body != "Hello" {
		t.Fatalf("warming up: %d %s", a.Status, a.Body)
	}
	return s
}

// peakGrowth returns the increase in peak memory across all station processes while f runs, in MiB.
func peakGrowth(s *stationtest.Station, f func()) int64 {
	peaks := resetPeaks(s)
	before := peaks().sum()
	f()
	return (peaks().sum() - before) >> 20
}

// TestAnonymousRequestMemory sends the most expensive requests known, each to a fresh station with default settings.
func TestAnonymousRequestMemory(t *testing.T) {
	const (
		mib       = 1 << 20
		jsonType  = "application/json"
		formType  = "application/x-www-form-urlencoded"
		multipart = "multipart/form-data; boundary=b"
	)
	fill := func(prefix, item, suffix string, size int) string {
		return prefix + strings.Repeat(item, (size-len(prefix)-len(suffix))/len(item)) + suffix
	}
	const field = "--b\r\nContent-Disposition: form-data; name=a\r\n\r\n\r\n"
	for _, c := range []struct {
		name, method, contentType, body string
		status                          int
		maxMiB                          int64
	}{
		{"8 MiB password", "POST", formType, fill("password=", "\x01", "", 8*mib), 413, 20},
		{"8 MiB of JSON", "GET", jsonType, fill("[", `{"":{"":{"":0}}},`, "0]", 8*mib), 413, 20},
		{"1 MiB password", "POST", formType, fill("password=", "\x01", "", mib), 422, 150},
		{"nested objects", "GET", jsonType, fill("[", `{"":{"":{"":0}}},`, "0]", mib), 413, 150},
		{"empty objects", "GET", jsonType, fill("[", "{},", "0]", mib), 413, 150},
		{"empty arrays", "GET", jsonType, fill("[", "[],", "0]", mib), 413, 150},
		{"objects decoded twice", "PUT", jsonType, fill(`{"a":[`, `{"a":0},`, "0]}", mib/4), 413, 150},
		{"numbers decoded twice", "PUT", jsonType, fill("[", "1,", "0]", mib), 200, 150},
		{"deep nesting", "GET", jsonType, fill("", "[", "", mib), 400, 150},
		{"many fields", "PUT", formType, fill("", "a&", "", mib), 413, 150},
		{"many parts", "PUT", multipart, fill("", field, "--b--", mib), 413, 150},
		{"long part header", "PUT", multipart, fill("--b\r\nContent-Disposition: x", ";name=", "\r\n\r\n\r\n--b--", mib), 400, 150},
	} {
		t.Run(c.name, func(t *testing.T) {
			var body bytes.Buffer
			w := gzip.NewWriter(&body)
			_, _ = io.WriteString(w, c.body) // writing to a buffer cannot fail
			_ = w.Close()
			s := launchPublic(t, "")
			header := map[string]string{"Content-Type": c.contentType, "Content-Encoding": "gzip"}
			var got stationtest.Response
			grew := peakGrowth(s, func() {
				got = stationtest.Send(t, stationtest.NewClient(t), c.method, s.PublicURL+"/objects/site", body.String(), header)
			})
			t.Logf("%d compressed bytes added %d MiB", body.Len(), grew)
			if got.Status != c.status || grew >= c.maxMiB {
				t.Errorf("got %.200s and %d MiB more memory, want %d and less than %d MiB", got, grew, c.status, c.maxMiB)
			}
			if got.Status == 413 && got.Header.Get("X-Error-From") != "station" || strings.Contains(s.Logs.String(), "script failed") {
				t.Errorf("the script was blamed for %s", got)
			}
			s.Shutdown()
		})
	}
}

// TestGreedyClient holds as many downloads, uploads and connections as possible from one address.
// A client at another address and the operator must still be served.
func TestGreedyClient(t *testing.T) {
	const (
		maxConnections = 1000 // below the default, to stay within common descriptor limits
		batch          = 50
		host           = " HTTP/1.1\r\nHost: localhost\r\n"
		form           = "--b\r\nContent-Disposition: form-data; name=f; filename=f\r\n\r\ncontent"
		formType       = "multipart/form-data; boundary=b"
	)
	s := launchPublic(t, fmt.Sprintf("rate = 0\nmax_connections = %d", maxConnections))
	putFile := func(name, content string) {
		t.Helper()
		got := stationtest.Send(t, stationtest.NewClient(t), "PUT", s.URL+"/api/objects/site/files/"+name, content, nil)
		if got.Status != http.StatusCreated {
			t.Fatalf("storing %s as the operator: %s", name, got)
		}
	}
	putFile("film", strings.Repeat("x", 20<<20))
	putFile("page", "Page")
	hold := func(n int, request string) (conns []net.Conn) {
		t.Helper()
		for range n {
			c, err := net.DialTimeout("tcp", strings.TrimPrefix(s.PublicURL, "http://"), stationtest.Patience)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = c.Close() })
			_ = c.(*net.TCPConn).SetReadBuffer(4096) // best effort: this only saves memory
			_, _ = io.WriteString(c, request)        // the station may close the connection
			conns = append(conns, c)
		}
		return conns
	}
	upload := func(c *http.Client) stationtest.Response {
		return stationtest.Send(t, c, "PUT", s.PublicURL+"/objects/site", form+"\r\n--b--", map[string]string{"Content-Type": formType})
	}
	grew := peakGrowth(s, func() {
		admitted := 0
		testenv.Until(t, "the address has used up its downloads", func() bool {
			for _, c := range hold(batch, "GET /objects/site?file=film"+host+"\r\n") {
				line := make([]byte, len("HTTP/1.1 200"))
				_ = c.SetReadDeadline(time.Now().Add(stationtest.Patience)) // if this fails, so does the read
				if _, err := io.ReadFull(c, line); err != nil {
					t.Fatal(err)
				}
				if string(line) == "HTTP/1.1 429" {
					return true
				}
				admitted++
			}
			return false
		})
		if admitted < 40*6 {
			t.Errorf("%d downloads were admitted, too few for 40 browsers", admitted)
		}
		testenv.Until(t, "the address has used up its uploads", func() bool {
			hold(batch, "PUT /objects/site"+host+"Content-Type: "+formType+"\r\nContent-Length: 999999\r\n\r\n"+form)
			return upload(stationtest.NewClient(t)).Status == http.StatusTooManyRequests
		})
	})
	t.Logf("the stalled transfers added %d MiB", grew)

	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	transport := &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}
	other := &http.Client{Transport: transport, Timeout: stationtest.Patience}
	checkOthers := func(phase string) {
		t.Helper()
		began := time.Now()
		if a := stationtest.Get(t.Context(), other, s.PublicURL+"/objects/site?file=page"); a.Body != "Page" {
			t.Errorf("%s: download from another address: %d %s", phase, a.Status, a.Body)
		}
		stationtest.Within(t, phase+": a download from another address", time.Since(began), time.Second)
		if got := upload(other); got.Status != http.StatusOK {
			t.Errorf("%s: upload from another address: %s", phase, got)
		}
		putFile(phase, "new")
	}
	checkOthers("transfers")
	hold(maxConnections, "GET /objects/site"+host+"\r\n") // the connections then idle for 2 minutes unless evicted
	checkOthers("connections")
}
