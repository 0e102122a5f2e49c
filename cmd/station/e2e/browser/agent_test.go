//go:build browser

package browser_test

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const (
	modelKey = "sk-test-4f9a1c77"
	// recordedText is the text in testdata/llama-server.txt, which is the response of llama-server with the model of TestAgentWithLlama.
	recordedText = " mat the and 😀 on ran on cat mat a far naïve 😀 sat and café far then a mat the the sat a on naïve and 日本 and 😀 " +
		"the away mat on cat far sat mat naïve then"
	markdownAnswer = "# Your trip\n- **Friday**: fly\n- Sunday: return\n\n| Item | Price |\n|-|-|\n| Flight | 120 |\n\n" +
		"```\nbook --now\n```\n![A map](https://example.com/?secret) <img src=x>"
)

// fakeModel serves the Chat Completions API. The last message selects the response.
type fakeModel struct {
	t              *testing.T
	requests, open atomic.Int64
	more           chan string // continues a story; "" ends it
}

func (m *fakeModel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.requests.Add(1)
	m.open.Add(1)
	defer m.open.Add(-1)
	var request struct {
		Messages []struct{ Role, Content string }
	}
	err := json.NewDecoder(r.Body).Decode(&request)
	if err != nil || r.ProtoMajor != 2 || r.Header.Get("Authorization") != "Bearer "+modelKey {
		m.t.Errorf("got an %s request with the headers %v: %v", r.Proto, r.Header, err)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	write := func(text string) {
		fmt.Fprint(w, text)
		_ = http.NewResponseController(w).Flush() // fails if the station has disconnected
	}
	send := func(delta, finish string) {
		write(fmt.Sprintf("data: {\"choices\":[{\"delta\":%s,\"finish_reason\":%s}]}\n\n", delta, finish))
	}
	switch last := request.Messages[len(request.Messages)-1]; {
	case last.Role == "tool":
		send(fmt.Sprintf(`{"content":%q}`, "The result was "+last.Content+"."), `"stop"`)
	case strings.HasPrefix(last.Content, "Remember"):
		send(`{"content":null,"tool_calls":[{"index":0,"id":"a","function":{"name":"save_note","arguments":"{\"text\":"}}]}`, "null")
		send(`{"tool_calls":[{"index":0,"id":null,"function":{"name":null,"arguments":"\"Flight on Friday\"}"}}]}`, `"tool_calls"`)
	case strings.HasPrefix(last.Content, "What"):
		send(`{"tool_calls":[{"index":0,"id":"a","function":{"name":"list_notes","arguments":""}}]}`, `"tool_calls"`)
	case last.Content == "Replay.":
		recording, err := os.ReadFile("testdata/llama-server.txt")
		if err != nil {
			m.t.Error(err)
		}
		for i := range recording { // splits every line and character
			write(string(recording[i : i+1]))
		}
	case last.Content == "Format.":
		send(fmt.Sprintf(`{"content":%q}`, markdownAnswer), `"stop"`)
	case last.Content == "Fail.":
		http.Error(w, "Incorrect API key provided: "+modelKey, http.StatusUnauthorized)
	default:
		for text := "Once upon a <b>time</b>"; text != ""; {
			send(fmt.Sprintf(`{"content":%q}`, text), "null")
			select {
			case text = <-m.more:
			case <-r.Context().Done():
				return
			}
		}
		send("{}", `"stop"`)
	}
}

// startAgent serves a fakeModel over TLS and HTTP/2, and returns a function that starts a station with the agent recipe.
func startAgent(t *testing.T) (model *fakeModel, start func() *stationtest.Station) {
	model = &fakeModel{t: t, more: make(chan string)}
	server := httptest.NewUnstartedServer(model)
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	work, scripts := stationtest.WorkDir(t)
	for _, b := range stationtest.CodeBlocks(t, "docs/recipes/agent") {
		stationtest.WriteBlock(t, scripts, b)
	}
	roots := filepath.Join(work, "roots.pem")
	if err := os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	address := stationtest.FreeAddress(t) // the same after a restart, so that the page reconnects
	return model, func() *stationtest.Station {
		cmd := stationtest.ServeCommand(t, scripts, filepath.Join(work, "data"))
		cmd.Args = append(cmd.Args, "--listen", address, "--outgoing", "127.0.0.0/8", "--env", "MODEL_URL", "--secrets", "MODEL_KEY")
		cmd.Env = append(os.Environ(), "SSL_CERT_FILE="+roots, "MODEL_URL="+server.URL, "MODEL_KEY="+modelKey)
		return stationtest.Launch(t, cmd)
	}
}

// TestAgentRecipe holds a conversation with streamed answers, a reload, a cancellation, tools and a crash.
func TestAgentRecipe(t *testing.T) {
	t.Parallel()
	model, start := startAgent(t)
	s, v := start(), newVisitor(t)
	site := stationtest.SiteURL("assistant", s.URL)
	invitation := stationtest.Send(t, stationtest.LoopbackClient(), "POST", site+"/login/accounts", "action=add&name=ada", nil)
	v.open(site + stationtest.MemberLink.FindStringSubmatch(invitation.Body)[1])
	v.fill("New password (at least 8 characters)", "correct horse\r")
	v.waitForText("How can I help?")
	v.checkAccessibility()
	const story = "Once upon a <b>time</b>"
	ask := func(question string) {
		waitForCondition(t, v.ctx, "the page is idle", `!document.querySelector("#send").hidden`)
		v.fill("Your message", question+"\r")
	}
	streaming := func(want string) { waitForElementText(t, v.ctx, "#reply", want) }
	answered := func(want string) { waitForElementText(t, v.ctx, "[role=log] .assistant:last-child > p", want) }

	ask("Tell me a story.")
	streaming(story)
	do(t, v.ctx, chromedp.Reload())
	model.more <- ", there was"
	streaming(story + ", there was")
	v.checkAccessibility()
	model.more <- " a station."
	model.more <- ""
	answered(story + ", there was a station.")

	ask("Tell me another one.")
	streaming(story)
	v.press("Stop")
	answered(story)
	testenv.Until(t, "the connection is closed", func() bool { return model.open.Load() == 0 })

	ask("Remember my flight.")
	v.waitForText("wants to use save_note")
	v.press("Refuse")
	answered(`The result was "refused by the user".`)
	ask("Remember it after all.")
	v.waitForText("wants to use save_note")
	v.checkAccessibility()
	s.Kill()
	s = start()
	v.press("Allow")
	answered(`The result was "saved".`)
	ask("What do you know?")
	answered(`The result was ["Flight on Friday"].`)

	ask("Replay.")
	answered(strings.TrimSpace(recordedText))
	ask("Format.")
	answered("A map <img src=x>")
	do(t, v.ctx, chromedp.Reload())
	waitForElementText(t, v.ctx, ".assistant li strong", "Friday")
	waitForElementText(t, v.ctx, `.assistant a[href="https://example.com/?secret"]`, "A map")
	waitForCondition(t, v.ctx, "the page has no image", `document.images.length == 0`)
	v.checkAccessibility()
	ask("Fail.")
	v.waitForText("The model is not available.")

	ask("One more story.")
	streaming(story)
	s.Kill()
	s = start()
	answered(story)
	v.waitForText("The answer was interrupted.")
	v.waitForText("Questions left today: 41")
	if n := model.requests.Load(); n != 12 {
		t.Errorf("the model received %d requests, want one for each of 9 questions and 3 tool results", n)
	}

	v.press("New chat")
	v.waitForText("How can I help?")
	v.press("Tell me a story.")
	v.waitForText("there was a station.")
	do(t, v.ctx, chromedp.Evaluate[chromedp.Void](`void fetch("/logout", { method: "POST" })`)) // as from another tab
	v.waitForText("Log in")
	if backup := s.Fetch(http.MethodGet, "/api/backup", nil, http.StatusOK); strings.Contains(string(backup), modelKey) {
		t.Error("the station has stored the key that the model quoted")
	}
	s.Shutdown()
}
