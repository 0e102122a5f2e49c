//go:build external

package agents_test

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestTypeScriptClient runs the checks of TestMCP through the official TypeScript client, on which most coding agents are built.
func TestTypeScriptClient(t *testing.T) {
	t.Parallel()
	testenv.Program(t, "npm")
	folder := t.TempDir()
	if err := os.CopyFS(folder, os.DirFS("testdata/client")); err != nil {
		t.Fatal(err)
	}
	install := exec.CommandContext(t.Context(), "npm", "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund")
	install.Dir = folder
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("npm ci: %v\n%s", err, out)
	}
	testTools(t, func(t *testing.T, server *exec.Cmd) *agent {
		return connectNode(t, filepath.Join(folder, "client.mjs"), server)
	})
}

// connectNode runs client.mjs, which starts the server and relays calls to it.
func connectNode(t *testing.T, script string, server *exec.Cmd) *agent {
	t.Helper()
	node := exec.Command("node", append([]string{script}, server.Args...)...)
	node.Dir, node.Env, node.Stderr = server.Dir, server.Env, t.Output()
	in, err := node.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := node.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close() // Wait reports the outcome
		if err := node.Wait(); err != nil {
			t.Errorf("the TypeScript client failed: %v", err)
		}
	})
	results := json.NewDecoder(out)
	var list mcp.ListToolsResult
	if err := results.Decode(&list); err != nil {
		t.Fatal(err)
	}
	return &agent{t, list.Tools, func(p *mcp.CallToolParams) (*mcp.CallToolResult, error) {
		if err := json.NewEncoder(in).Encode(p); err != nil {
			return nil, err
		}
		var outcome struct {
			Result *mcp.CallToolResult
			Error  string
		}
		err := results.Decode(&outcome)
		if outcome.Error != "" {
			err = errors.New(outcome.Error)
		}
		return outcome.Result, err
	}}
}
