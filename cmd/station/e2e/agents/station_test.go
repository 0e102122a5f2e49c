//go:build slow || external || browser || soak

package agents_test

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/cmd/station/internal/remote"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestSelectsStation checks that "station mcp" uses a remote station only when a flag selects one, and that it sends the correct token.
func TestSelectsStation(t *testing.T) {
	production := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"received": %q}`, r.Header.Get("Authorization"))
	}))
	t.Cleanup(production.Close)
	dir := project(t, map[string]string{"scripts/hello.lua": hello})
	if _, err := stationtest.Binary(); err != nil { // Go finds its caches through HOME, so build first
		t.Fatal(err)
	}
	t.Chdir(dir)
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", "")
	if err := remote.SaveToken(remote.Origin(production.URL), "station_stored"); err != nil {
		t.Fatal(err)
	}
	if err := remote.WriteLink(remote.Origin(production.URL)); err != nil {
		t.Fatal(err)
	}
	connectGo(t, command(t, dir, "mcp")).fails("objects", args{}, "no station is running")
	connectGo(t, command(t, dir, "mcp", "--remote")).ok("objects", args{}, "Bearer station_stored")

	t.Setenv("STATION_TOKEN", "station_fromenv")
	connectGo(t, command(t, dir, "mcp", "--url", production.URL)).ok("objects", args{}, "Bearer station_fromenv")
	connectGo(t, command(t, dir, "mcp", "--remote")).ok("objects", args{}, "Bearer station_stored")

	t.Setenv("STATION_URL", production.URL)
	connectGo(t, command(t, dir, "mcp", "--remote")).ok("objects", args{}, "Bearer station_fromenv")
	var stderr stationtest.LockedBuffer
	server := command(t, dir, "mcp")
	server.Stderr = &stderr
	connectGo(t, server).fails("objects", args{}, "no station is running")
	testenv.Until(t, "the notice", func() bool { return strings.Contains(stderr.String(), "ignoring STATION_URL") })
}

// TestMalformedLines checks that each invalid line gets a JSON-RPC error and that the session continues.
func TestMalformedLines(t *testing.T) {
	const ping = `{"jsonrpc":"2.0","id":1,"method":"ping"}`
	server := command(t, project(t, map[string]string{"scripts/hello.lua": hello}), "mcp")
	in, inErr := server.StdinPipe()
	out, outErr := server.StdoutPipe()
	if err := cmp.Or(inErr, outErr, server.Start()); err != nil {
		t.Fatal(err)
	}
	responses := bufio.NewScanner(out)
	for _, c := range []struct{ line, want string }{
		{`hello`, `"id":null,"error":{"code":-32700`},
		{`{"jsonrpc":"2.0","id":1,`, `"code":-32700`},
		{ping + ping, `"code":-32700`},
		{`{"id":1,"method":"ping"}`, `"code":-32600`},
		{`[]`, `"code":-32600`},
		{strings.Repeat("x", mcp.DefaultMaxLineLength+1), "too long"},
		{"\r\n " + ping + " \r", `"id":1,"result"`},
	} {
		if _, err := fmt.Fprintln(in, c.line); err != nil {
			t.Fatal(err)
		}
		if !responses.Scan() || !strings.Contains(responses.Text(), c.want) {
			t.Fatalf("%.50q: got %q, want %s", c.line, responses.Text(), c.want)
		}
	}
	if err := cmp.Or(in.Close(), server.Wait()); err != nil {
		t.Errorf("the server did not exit cleanly when its input closed: %v", err)
	}
}

// TestCancel checks that canceling a tool call cancels its request to the station.
func TestCancel(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	canceled := make(chan struct{})
	station := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
		close(canceled)
	}))
	defer station.Close()
	transport := &mcp.CommandTransport{Command: command(t, t.TempDir(), "mcp", "--url", station.URL)}
	session, err := mcp.NewClient(&mcp.Implementation{Name: "test", Version: "1"}, nil).Connect(t.Context(), transport, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close() //nolint:errcheck // TestMCP checks the exit
	if _, err := session.CallTool(ctx, &mcp.CallToolParams{Name: "objects"}); err == nil {
		t.Error("the canceled call succeeded")
	}
	testenv.Until(t, "the request to be canceled", func() bool {
		select {
		case <-canceled:
			return true
		default:
			return false
		}
	})
}
