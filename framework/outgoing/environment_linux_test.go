package outgoing

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestEnvironment checks that SSL_CERT_FILE is honored and that the proxy variables are ignored. The client runs in a new process because
// Go reads these variables only once.
func TestEnvironment(t *testing.T) {
	if url := os.Getenv("TEST_ENVIRONMENT_URL"); url != "" {
		c, err := New(Settings{Allow: []string{"127.0.0.0/8"}})
		if err != nil {
			t.Fatal(err)
		}
		// The host must not be local, because Go never uses a proxy for a local host.
		if proxy, err := c.short.Proxy(httptest.NewRequest("GET", "https://example.com", nil)); proxy != nil || err != nil {
			t.Errorf("the proxy is %v, %v", proxy, err)
		}
		if response := c.Do(t.Context(), &Request{Method: "GET", URL: Plain(url)}); response.Body.String() != "trusted" {
			t.Errorf("got %+v", response)
		}
		return
	}
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "trusted") }))
	defer s.Close()
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestEnvironment$")
	cmd.Env = append(os.Environ(), "TEST_ENVIRONMENT_URL="+s.URL, "SSL_CERT_FILE="+file, "HTTPS_PROXY=http://127.0.0.1:1", "NO_PROXY=")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
