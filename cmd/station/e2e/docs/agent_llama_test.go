//go:build soak

package docs_test

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// startLlama runs llama-server with a model of random weights, which produces nonsense and never calls a tool. It returns the URL of a
// proxy, which copies the responses to a buffer.
func startLlama(t *testing.T) (address string, responses *stationtest.LockedBuffer) {
	program, err := exec.LookPath("llama-server")
	if err != nil {
		t.Skip("llama-server is not on the PATH")
	}
	model := filepath.Join(t.TempDir(), "tiny.gguf")
	if out, err := exec.Command(testenv.Program(t, "python3"), "testdata/tiny-model.py", model).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	llama := &url.URL{Scheme: "http", Host: stationtest.FreeAddress(t)}
	_, port, _ := net.SplitHostPort(llama.Host)
	stationtest.RunProxy(t, exec.Command(program, "-m", model, "--port", port, "-t", "1", "-c", "8192", "-n", "1000",
		"--chat-template", "chatml", "--jinja"))
	testenv.Until(t, "the model has loaded", func() bool {
		return stationtest.Get(t.Context(), stationtest.NewClient(t), llama.String()+"/health").Status == http.StatusOK
	})
	responses = &stationtest.LockedBuffer{}
	proxy := httputil.NewSingleHostReverseProxy(llama)
	proxy.ModifyResponse = func(r *http.Response) error {
		r.Body = struct {
			io.Reader
			io.Closer
		}{io.TeeReader(r.Body, responses), r.Body}
		return nil
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	return server.URL, responses
}

// TestAgentWithLlama checks that the agent recipe stores exactly the text that a real model server streams.
func TestAgentWithLlama(t *testing.T) {
	address, responses := startLlama(t)
	s := stationtest.LaunchRecipes(t, "MODEL_URL="+address+"/v1")
	var stored, sent string
	for _, answer := range []string{"message:000002", "message:000004"} { // the second request includes the first answer
		s.Fetch(http.MethodPost, "/objects/conversation:a?text=Hello", nil, http.StatusAccepted)
		var got struct {
			State map[string]struct{ Content string }
		}
		testenv.Until(t, "the answer is stored", func() bool {
			s.GetJSON("/api/objects/conversation:a/state?prefix="+answer, &got)
			return len(got.State) > 0
		})
		stored += got.State[answer].Content
	}
	for line := range strings.Lines(responses.String()) {
		var event struct {
			Choices []struct{ Delta struct{ Content string } }
		}
		if json.Unmarshal([]byte(strings.TrimPrefix(line, "data: ")), &event) == nil && len(event.Choices) > 0 {
			sent += event.Choices[0].Delta.Content
		}
	}
	if stored != sent || len(strings.Fields(stored)) != 2000 {
		t.Errorf("stored %q, but the server sent %q", stored, sent)
	}
	s.Shutdown()
}
