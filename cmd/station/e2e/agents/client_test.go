//go:build slow || external || browser || soak

package agents_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// args holds the arguments of a tool call.
type args = map[string]any

// agent is a client's session with "station mcp".
type agent struct {
	t     *testing.T
	tools []*mcp.Tool
	call  func(*mcp.CallToolParams) (*mcp.CallToolResult, error)
}

// connectFunc starts a server and connects a client to it for the rest of the test.
type connectFunc func(t *testing.T, server *exec.Cmd) *agent

// connectGo is the connectFunc for the Go client.
func connectGo(t *testing.T, server *exec.Cmd) *agent {
	t.Helper()
	transport := &mcp.CommandTransport{Command: server, TerminateDuration: stationtest.Patience}
	session, err := mcp.NewClient(&mcp.Implementation{Name: "test", Version: "1"}, nil).Connect(t.Context(), transport, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := session.Close(); err != nil {
			t.Errorf("the server did not exit cleanly when its input closed: %v", err)
		}
	})
	list, err := session.ListTools(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	return &agent{t, list.Tools, func(p *mcp.CallToolParams) (*mcp.CallToolResult, error) { return session.CallTool(t.Context(), p) }}
}

// ok calls a tool and checks that it succeeds and that its result contains every string in want. It returns the result's text blocks.
func (a *agent) ok(tool string, in args, want ...string) []string {
	a.t.Helper()
	return a.expect(false, tool, in, want)
}

// fails is like ok, but expects a tool error.
func (a *agent) fails(tool string, in args, want ...string) []string {
	a.t.Helper()
	return a.expect(true, tool, in, want)
}

func (a *agent) expect(isError bool, tool string, in args, want []string) (blocks []string) {
	a.t.Helper()
	result, err := a.call(&mcp.CallToolParams{Name: tool, Arguments: in})
	if err != nil {
		a.t.Fatalf("%s %v: %v", tool, in, err)
	}
	for _, content := range result.Content {
		blocks = append(blocks, content.(*mcp.TextContent).Text)
	}
	text := strings.Join(blocks, "\n")
	if result.IsError != isError {
		a.t.Errorf("%s %v: isError is %t, want %t:\n%.2000s", tool, in, result.IsError, isError, text)
	}
	for _, w := range want {
		if !strings.Contains(text, w) {
			a.t.Errorf("%s %v: the result does not contain %q:\n%.2000s", tool, in, w, text)
		}
	}
	return blocks
}

// command returns a station command that runs in dir.
func command(t *testing.T, dir string, arguments ...string) *exec.Cmd {
	t.Helper()
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, arguments...)
	cmd.Dir, cmd.Env = dir, os.Environ()
	return cmd
}

// project returns a new folder with the given files.
func project(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// run runs shell commands in dir against a station and returns their output.
func run(t *testing.T, s *stationtest.Station, dir, lines string) string {
	t.Helper()
	out, err := stationtest.RunCommands(t, s, dir, "set -e\n"+lines)
	if err != nil {
		t.Fatalf("%s: %v\n%s", lines, err, out)
	}
	return out
}
