package client

import (
	"bytes"
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

func TestOversizedResponse(t *testing.T) {
	defer func(limit int) { maxResponse = limit }(maxResponse)
	maxResponse = 1 << 10
	for _, status := range []int{http.StatusOK, http.StatusInternalServerError} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = w.Write(make([]byte, 1<<20)) // fails if the client stops reading
		}))
		var stderr bytes.Buffer
		code := execute(t, []string{"ls", "--url", srv.URL}, io.Discard, &stderr)
		if code != cli.Unreachable || !strings.Contains(stderr.String(), "larger than 1.0 KiB") {
			t.Errorf("status %d: got the exit code %d and the message %q", status, code, &stderr)
		}
		srv.Close()
	}
}

// TestErrorResponses checks that each kind of failure produces a one-line message and the right exit code.
func TestErrorResponses(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		responses := map[string]struct {
			status int
			body   string
		}{
			"/base/api/objects/ok/source":       {200, `{"status":"ok","source":"return 3"}`},
			"/base/api/objects/missing/source":  {404, `{"status":"error","error":"There is no object \"x\".","code":"no_such_object"}`},
			"/base/api/objects/refused/source":  {412, `{"status":"error","error":"The hash is old.","code":"precondition_failed"}`},
			"/base/api/objects/page/source":     {200, `<html>`},
			"/base/api/objects/gateway/source":  {502, `<html>`},
			"/base/api/objects/redirect/source": {302, ``},
		}
		a := responses[r.URL.Path]
		w.Header().Set("Location", "/base/api/objects/ok/source")
		w.WriteHeader(a.status)
		if _, err := w.Write([]byte(a.body)); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(srv.Close)
	dead := httptest.NewServer(nil)
	dead.Close()
	untrusted := httptest.NewUnstartedServer(nil)
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0) // the handshake is expected to fail
	untrusted.StartTLS()
	t.Cleanup(untrusted.Close)
	for _, c := range []struct {
		url, object string
		code        int
		text        string
	}{
		{srv.URL + "/base", "ok", cli.OK, ""},
		{srv.URL + "/base/", "ok", cli.OK, ""},
		{srv.URL + "/base", "missing", cli.NotFound, `There is no object "x".`},
		{srv.URL + "/base", "refused", cli.Failed, "The hash is old."},
		{srv.URL + "/base", "page", cli.Unreachable, "does not appear to be a station"},
		{srv.URL + "/base", "gateway", cli.Unreachable, "does not appear to be a station: 502 Bad Gateway"},
		{srv.URL + "/base", "redirect", cli.Unreachable, "does not appear to be a station: 302 Found"},
		{dead.URL, "ok", cli.Unreachable, "cannot reach a station at " + dead.URL},
		{untrusted.URL, "ok", cli.Unreachable, "to trust a private certificate authority"},
		{"localhost:8001", "ok", cli.Misused, "--url is not a valid station address"},
		{"unix:", "ok", cli.Misused, `--url: "unix:" must be followed by a socket path`},
		{"http://user:hunter2@%", "ok", cli.Misused, "--url is not a valid station address"},
		{strings.Replace(dead.URL, "//", "//user:hunter2@", 1), "ok", cli.Unreachable, "cannot reach a station at http://user:xxxxx@"},
	} {
		var out, stderr bytes.Buffer
		if got := execute(t, []string{"source", c.object, "--url", c.url}, &out, &stderr); got != c.code {
			t.Errorf("%s at %s: exit code %d, want %d (%s)", c.object, c.url, got, c.code, &stderr)
		}
		if c.code == cli.OK {
			if out.String() != "return 3" {
				t.Errorf("%s: got %q, want the source", c.url, &out)
			}
			continue
		}
		got := stderr.String()
		if !strings.Contains(got, c.text) || strings.Count(got, "\n") != 1 || strings.Contains(got, "hunter2") {
			t.Errorf("%s at %s: got %q, want one line with %q", c.object, c.url, got, c.text)
		}
	}
}

// execute runs a command the same way the main program does.
func execute(t *testing.T, args []string, stdout, stderr io.Writer) int {
	return executeIn(t.Context(), args, stdout, stderr)
}

func executeIn(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	root := cli.Group("station", "", Commands(nil)...)
	root.SilenceUsage, root.SilenceErrors = true, true
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cli.Describe(root)
	cli.CheckArgs(root)
	err := root.ExecuteContext(ctx)
	if err != nil {
		cli.PrintError(stderr, err)
	}
	return cli.ExitCode(err)
}
