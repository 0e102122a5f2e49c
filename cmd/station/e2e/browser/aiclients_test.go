//go:build browser

package browser_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/model/events"
)

// sessionRoutes lets a test log in as a new user, and log out.
const sessionRoutes = `
route("POST /session", function(request, call)
  local name = crypto.uuid()
  login.add(name)
  if request.cookie then login.enter(call, name) end
  return login.issue(name)
end)
route("DELETE /session", function(_, call) login.revoke(call) end)`

// scriptedProvider serves the Chat Completions API. A prompt's first word names the request, and selects the response. /finish/NAME lets
// the response finish, and /closed/NAME waits until it has ended.
func scriptedProvider(t *testing.T) http.Handler {
	var signals sync.Map
	signal := func(path string) chan struct{} {
		c, _ := signals.LoadOrStore(path, make(chan struct{}))
		return c.(chan struct{})
	}
	wait := func(r *http.Request, path string) {
		select {
		case <-signal(path):
		case <-r.Context().Done():
		}
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/finish/", func(_ http.ResponseWriter, r *http.Request) { close(signal(r.URL.Path)) })
	mux.HandleFunc("/closed/", func(_ http.ResponseWriter, r *http.Request) { wait(r, r.URL.Path) })
	mux.HandleFunc("/chat/completions", func(w http.ResponseWriter, r *http.Request) {
		var request struct{ Messages []struct{ Content string } }
		body, err := io.ReadAll(r.Body) // net/http notices a disconnect only after the end of the body
		err = errors.Join(err, json.Unmarshal(body, &request))
		if err != nil || r.Header.Get("Authorization") != "Bearer "+modelKey {
			t.Errorf("got a request with the headers %v: %v", r.Header, err)
			return
		}
		name, _, _ := strings.Cut(request.Messages[0].Content, " ")
		defer close(signal("/closed/" + name))
		scenario, _, _ := strings.Cut(name, "-")
		if scenario == "refused" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", "text/event-stream")
		send := func(data string) {
			fmt.Fprintf(w, "data: %s\n\n", data)
			_ = http.NewResponseController(w).Flush() // fails if the station has disconnected
		}
		send(`{"choices":[],"error":null}`)
		send(`{"choices":null}`)
		send(`{"choices":[{"delta":{"role":"assistant","content":null},"finish_reason":null}]}`)
		send(`{"choices":[{"delta":{"content":"Hello"},"finish_reason":null}]}`)
		switch scenario {
		case "unfinished":
			return
		case "error":
			send(`{"error":{"message":"overloaded"}}`)
		case "garbled":
			send(`{"choices":[{"del`)
		case "length":
			send(`{"choices":[{"delta":null,"finish_reason":"length"}]}`)
			return
		case "slow", "canceled", "cut":
			wait(r, "/finish/"+name)
		}
		send(`{"choices":[{"delta":{"content":" world"},"finish_reason":"stop"}]}`)
		send("[DONE]")
	})
	return mux
}

// TestAIClients runs the script of the guide against the real clients. It waits for one keep-alive.
func TestAIClients(t *testing.T) {
	t.Parallel()
	folder := npmInstall(t, "openai@6.49.0", "ai@6.0.347", "@ai-sdk/react@3.0.349", "react@19.3.1", "zod@4.6.7")
	provider := httptest.NewServer(scriptedProvider(t))
	t.Cleanup(provider.Close)
	blocks := stationtest.CodeBlocks(t, "docs/how-to/ai-clients.md")
	work := stationtest.WorkDirWith(t, "ai", blocks[0].Text+sessionRoutes)
	cmd := stationtest.ServeCommand(t, filepath.Join(work, "scripts"), filepath.Join(work, "data"))
	cmd.Args = append(cmd.Args, "--outgoing", "127.0.0.0/8", "--env", "MODEL_URL", "--secrets", "MODEL_KEY")
	cmd.Env = append(os.Environ(), "MODEL_URL="+provider.URL, "MODEL_KEY="+modelKey)
	s := stationtest.Launch(t, cmd)

	site, client := stationtest.SiteURL("ai", s.URL), stationtest.LoopbackClient()
	cookie, _, _ := strings.Cut(stationtest.Send(t, client, "POST", site+"/session", "cookie=1", nil).Header.Get("Set-Cookie"), ";")
	page := stationtest.Send(t, client, "POST", site+"/login/keys", "action=create&name=test", map[string]string{"Cookie": cookie})
	key := regexp.MustCompile(`key_[\w-]+\.[\w-]+`).FindString(page.Body)
	if key == "" {
		t.Fatalf("no API key was created: %s", page)
	}

	run := func(program string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), events.PingInterval+stationtest.Patience)
		defer cancel()
		node := exec.CommandContext(ctx, "node", "--input-type=module")
		node.Dir, node.Stdin = folder, strings.NewReader(program)
		node.Env = append(os.Environ(), "STATION="+s.URL+"/objects/ai", "PROVIDER="+provider.URL, "API_KEY="+key)
		node.Env = append(node.Env, "SITE="+site, "COOKIE="+cookie)
		out, err := node.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return string(out)
	}
	if out := run(strings.ReplaceAll(blocks[4].Text, "http://127.0.0.1:8001", s.URL)); !strings.Contains(out, "Hello world") {
		t.Errorf("the guide's client printed %q", out)
	}
	scenarios, err := os.ReadFile("testdata/ai-clients.mjs")
	if err != nil {
		t.Fatal(err)
	}
	if out := run(string(scenarios)); strings.Count(out, "passed:") != 17 {
		t.Errorf("not every scenario has run:\n%s", out)
	}
	s.Shutdown()
}
