//go:build external

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

const script = `
object = { access = "public" }
function GET() return { count = state.get("count", 0) } end
function POST() return { count = state.incr("count") } end
`

// TestBesideHTTP runs a station that answers over HTTP and MQTT, with a broker between.
func TestBesideHTTP(t *testing.T) {
	t.Parallel() // it waits for the compiler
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
  serves  = "objects"
}`, address))
	web := serve(t, work)

	over := func(c http.RoundTripper, method, url string, patience time.Duration) string {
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
		defer res.Body.Close() //nolint:errcheck // it is read
		body, err := io.ReadAll(res.Body)
		return fmt.Sprint(res.StatusCode, " ", strings.TrimSpace(string(body)), err)
	}
	mqtt, mail := client(address), "mqtt://broker"
	for wait := 100 * time.Millisecond; strings.Contains(over(mqtt, "GET", mail+"/health", wait), "deadline") && wait < time.Minute; {
		wait *= 2 // the transport may still be connecting
	}
	for _, c := range []struct {
		over              http.RoundTripper
		method, url, want string
	}{
		{http.DefaultTransport, "POST", web + "/objects/counter", `200 {"count":1}<nil>`},
		{mqtt, "POST", mail + "/objects/counter", `200 {"count":2}<nil>`},
		{mqtt, "GET", mail + "/objects/counter?source=true", `200 {"count":2}<nil>`}, // visitors see no source
		{http.DefaultTransport, "GET", web + "/objects/counter", `200 {"count":2}<nil>`},
	} {
		if got := over(c.over, c.method, c.url, time.Minute); got != c.want {
			t.Errorf("%s %s: %s, want %s", c.method, c.url, got, c.want)
		}
	}
	if got := over(mqtt, "GET", mail+"/api/objects", time.Minute); !strings.HasPrefix(got, "404 ") {
		t.Errorf("a visitor who asks for all objects gets %s", got)
	}
}

func build(t *testing.T, module, what, program string) {
	t.Helper()
	cmd := exec.Command("go", "build", "-o", program, what)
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

// serve runs a station until the test ends, and gives its address.
func serve(t *testing.T, work string) string {
	t.Helper()
	cmd := exec.Command("./station", "serve")
	cmd.Dir, cmd.Stderr = work, t.Output()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Errorf("the station ended with %v", err)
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
