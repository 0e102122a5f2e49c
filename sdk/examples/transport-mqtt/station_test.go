//go:build external

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const script = `
object = { access = "public" }
function GET() return { count = state.get("count", 0) } end
function POST() return { count = state.incr("count") } end
`

// TestAlongsideHTTP runs a station that serves both HTTP and, through a broker, MQTT.
func TestAlongsideHTTP(t *testing.T) {
	t.Parallel() // most of the time is spent compiling
	work := t.TempDir()
	build(t, "../../..", "./cmd/station", filepath.Join(work, "station"))
	build(t, ".", ".", filepath.Join(work, "transport-mqtt"))
	address := broker(t)
	write(t, filepath.Join(work, "scripts/counter.lua"), script)
	write(t, filepath.Join(work, "station.hcl"), fmt.Sprintf(`
transport "http" { listen = "127.0.0.1:0" }
transport "mqtt" {
  program = "./transport-mqtt"
  broker  = %q
}`, address))
	web := serve(t, work)

	send := func(c http.RoundTripper, method, url string, patience time.Duration) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		r, err := http.NewRequestWithContext(ctx, method, url, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		res, err := c.RoundTrip(r)
		if err != nil {
			return err.Error()
		}
		defer res.Body.Close() //nolint:errcheck // ReadAll reports any error
		body, err := io.ReadAll(res.Body)
		return fmt.Sprint(res.StatusCode, " ", strings.TrimSpace(string(body)), err)
	}
	mqtt, brokerURL := client(address), "mqtt://broker"
	connecting := func(wait time.Duration) bool {
		return strings.Contains(send(mqtt, "GET", brokerURL+"/health", wait), "deadline")
	}
	for wait := 100 * time.Millisecond; connecting(wait) && wait < time.Minute; {
		wait *= 2 // the transport may still be connecting
	}
	for _, c := range []struct {
		transport         http.RoundTripper
		method, url, want string
	}{
		{http.DefaultTransport, "POST", web + "/objects/counter", `200 {"count":1}<nil>`},
		{mqtt, "POST", brokerURL + "/objects/counter", `200 {"count":2}<nil>`},
		{mqtt, "GET", brokerURL + "/objects/counter?source=true", `200 {"count":2}<nil>`}, // visitors cannot read the source
		{http.DefaultTransport, "GET", web + "/objects/counter", `200 {"count":2}<nil>`},
	} {
		if got := send(c.transport, c.method, c.url, time.Minute); got != c.want {
			t.Errorf("%s %s: got %s, want %s", c.method, c.url, got, c.want)
		}
	}
	if got := send(mqtt, "GET", brokerURL+"/api/objects", time.Minute); !strings.HasPrefix(got, "404 ") {
		t.Errorf("listing objects as a visitor: got %s, want 404", got)
	}
}

func build(t *testing.T, module, pkg, program string) {
	t.Helper()
	cmd := exec.Command("go", "build", "-o", program, pkg)
	cmd.Dir = module
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
}

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// serve runs a station until the test ends, and returns its URL.
func serve(t *testing.T, work string) string {
	t.Helper()
	// The shell stops the station when its standard input closes, which happens even if the test binary is killed.
	cmd := exec.Command("/bin/sh", "-c", `exec 3<&0; (read -r _ <&3; kill $$) >&- 2>&- & exec ./station serve`)
	cmd.Dir, cmd.Stderr = work, t.Output()
	lifeline, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(lifeline.Close(), cmd.Wait()); err != nil {
			t.Errorf("the station exited with %v", err)
		}
	})
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if _, url, ok := strings.Cut(lines.Text(), " is ready at "); ok {
			return url[:strings.IndexAny(url+",", ",;")]
		}
	}
	t.Fatal("the station did not start")
	return ""
}
