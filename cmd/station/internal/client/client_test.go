package client

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// What a station answers becomes one sentence and an exit code.
func TestAnswers(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answers := map[string]struct {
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
		a := answers[r.URL.Path]
		w.Header().Set("Location", "/base/api/objects/ok/source")
		w.WriteHeader(a.status)
		if _, err := w.Write([]byte(a.body)); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(srv.Close)
	dead := httptest.NewServer(nil)
	dead.Close()
	for _, c := range []struct {
		url, object string
		code        int
		text        string
	}{
		{srv.URL + "/base", "ok", cli.OK, ""},
		{srv.URL + "/base/", "ok", cli.OK, ""},
		{srv.URL + "/base", "missing", cli.NotFound, `There is no object "x".`},
		{srv.URL + "/base", "refused", cli.Failed, "The hash is old."},
		{srv.URL + "/base", "page", cli.Unreachable, "does not answer like a station"},
		{srv.URL + "/base", "gateway", cli.Unreachable, "does not answer like a station: 502 Bad Gateway"},
		{srv.URL + "/base", "redirect", cli.Unreachable, "does not answer like a station: 302 Found"},
		{dead.URL, "ok", cli.Unreachable, "no station answers at " + dead.URL},
		{"localhost:8001", "ok", cli.Misused, "--url is no address of a station"},
		{"unix:", "ok", cli.Misused, `--url: "unix:" needs the path of a socket`},
		{"http://user:hunter2@%", "ok", cli.Misused, "--url is no address of a station"},
		{strings.Replace(dead.URL, "//", "//user:hunter2@", 1), "ok", cli.Unreachable, "no station answers at http://user:xxxxx@"},
	} {
		var out, fault bytes.Buffer
		if got := execute(t, []string{"source", c.object, "--url", c.url}, &out, &fault); got != c.code {
			t.Errorf("%s of %s: exit code %d, want %d (%s)", c.object, c.url, got, c.code, &fault)
		}
		if c.code == cli.OK {
			if out.String() != "return 3" {
				t.Errorf("%s gives %s", c.url, &out)
			}
			continue
		}
		if said := fault.String(); !strings.Contains(said, c.text) || strings.Count(said, "\n") != 1 || strings.Contains(said, "hunter2") {
			t.Errorf("%s of %s: %q, want one line with %q", c.object, c.url, said, c.text)
		}
	}
}

// execute runs a command as the program does.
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
