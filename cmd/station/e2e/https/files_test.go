package https_test

import (
	"fmt"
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

// TestCertificateFiles checks that a site works over HTTP/2 with the operator's certificate, and that its cookies are Secure.
func TestCertificateFiles(t *testing.T) {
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
