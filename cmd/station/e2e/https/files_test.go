//go:build slow || external || browser || soak

package https_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// site returns the source of a public object with the given host name.
func site(host string) string {
	return fmt.Sprintf(`object.access = "public"
object.host = %q
function GET(request, call)
  call.cookies.seen = "yes"
  return { greeting = "hello" }
end
function POST(request) return { length = #request.text } end
`, host)
}

// TestCertificateFiles checks that a site works over HTTP/2 with the operator's certificate and that its cookies are Secure.
func TestCertificateFiles(t *testing.T) {
	t.Parallel()
	s := stationtest.LaunchHTTPS(t, stationtest.WorkDirWith(t, "shop", site("shop.example.com")), "", "*.example.com")
	res := stationtest.Send(t, s.Client, http.MethodGet, "https://shop.example.com/", "", nil)
	if res.Status != http.StatusOK || !strings.Contains(res.Header.Get("Set-Cookie"), "; Secure") {
		t.Errorf("got %v with the cookie %q, want 200 and a Secure cookie", res, res.Header.Get("Set-Cookie"))
	}
	res = stationtest.Send(t, s.Client, http.MethodPost, "https://shop.example.com/", "text="+strings.Repeat("x", 200_000), nil)
	if !strings.Contains(res.Body, "200000") {
		t.Errorf("upload: got %v", res)
	}
	res = stationtest.Send(t, s.Client, http.MethodPost, "https://shop.example.com/", "text="+strings.Repeat("x", 20<<20), nil)
	if res.Status != http.StatusRequestEntityTooLarge {
		t.Errorf("oversized upload: got %v, want 413", res)
	}
	s.Shutdown()
	if strings.Contains(s.Logs.String(), "shutdown timed out") {
		t.Error("an idle HTTP/2 connection delayed the shutdown")
	}
}

// TestEventStream checks that an event stream and other requests share an HTTP/2 connection.
func TestEventStream(t *testing.T) {
	t.Parallel()
	const votes = `object.access = "public"
object.host = "votes.example.com"
function GET() return events.subscribe("votes") end
function POST() events.publish("votes", "one more") end
`
	s := stationtest.LaunchHTTPS(t, stationtest.WorkDirWith(t, "votes", votes), "", "votes.example.com")
	stream, err := s.Client.Get("https://votes.example.com/")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close() //nolint:errcheck // read-only
	stationtest.Send(t, s.Client, http.MethodPost, "https://votes.example.com/", "", nil)
	for lines := bufio.NewScanner(stream.Body); !strings.Contains(lines.Text(), "one more"); {
		if !lines.Scan() {
			t.Fatalf("the stream (%s, %s) ended without the event: %v", stream.Proto, stream.Status, lines.Err())
		}
	}
	s.Shutdown()
	if strings.Contains(s.Logs.String(), "shutdown timed out") {
		t.Error("an event stream delayed the shutdown")
	}
}

// TestStreamedResponse checks that over HTTP/2, the stream of a POST fails unless the script completes it.
func TestStreamedResponse(t *testing.T) {
	t.Parallel()
	const chat = `object.access, object.host = "public", "chat.example.com"
function POST() return events.subscribe("answer") end
function PUT() events.close("answer") end`
	s := stationtest.LaunchHTTPS(t, stationtest.WorkDirWith(t, "chat", chat), "", "chat.example.com")
	for _, complete := range []bool{true, false} {
		stream, err := s.Client.Post("https://chat.example.com/", "", nil)
		if err != nil {
			t.Fatal(err)
		}
		if complete {
			stationtest.Send(t, s.Client, http.MethodPut, "https://chat.example.com/", "", nil)
		} else {
			s.Shutdown()
		}
		_, err = io.ReadAll(stream.Body)
		_ = stream.Body.Close() // read-only
		if stream.ProtoMajor != 2 || (err == nil) != complete {
			t.Errorf("complete = %v, but the %s stream ended with the error %v", complete, stream.Proto, err)
		}
	}
}

// TestHSTS checks that only the station's own domain gets Strict-Transport-Security, even in an error response.
func TestHSTS(t *testing.T) {
	t.Parallel()
	work := stationtest.WorkDirWith(t, "shop", site("shop.example.com"))
	s := stationtest.LaunchHTTPS(t, work, `domain = "station.example.com"`, "*.example.com")
	for url, want := range map[string]string{
		"https://station.example.com/health":      "max-age=31536000",
		"https://station.example.com/api/objects": "max-age=31536000",
		"https://shop.example.com/":               "",
	} {
		if got := stationtest.Send(t, s.Client, http.MethodGet, url, "", nil).Header.Get("Strict-Transport-Security"); got != want {
			t.Errorf("%s: got %q, want %q", url, got, want)
		}
	}
}
