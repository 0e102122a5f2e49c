package pluginhost_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestBrokenLinkIsReplaced checks that a plugin whose link breaks is replaced even if it still responds to pings, and that its pending
// commit has an unknown outcome.
func TestBrokenLinkIsReplaced(t *testing.T) {
	var s pluginhost.Storage
	sup := supervise(t, newHost(t), "garbage on the link", s.Use(config))
	before := sup.Status().PID
	var err, loaded error
	done := make(chan struct{})
	s.Begin(commit("a"), func(results []error) {
		err = results[0]
		_, loaded = s.Load(context.Background(), "a") // the old process is still alive and may yet store the commit
		close(done)
	})
	<-done
	if e := errs.From(loaded); loaded == nil || e.Code != "storage_down" {
		t.Errorf("Load after a commit with an unknown outcome: got %v, want storage_down", loaded)
	}
	if !errs.Is(err, errs.Unknown) || !strings.Contains(err.Error(), "malformed frame") {
		t.Errorf("commit: got %v, want kind %v and the reason", err, errs.Unknown)
	}
	testenv.Until(t, "another process serves", func() bool {
		st := sup.Status()
		return st.Restarts == 1 && st.PID != 0 && st.PID != before
	})
	if !gone(before) {
		t.Errorf("process %d is still running", before)
	}
	if st := sup.Status(); !strings.Contains(st.LastProblem, "link broken") {
		t.Errorf("LastProblem = %q, want a broken link", st.LastProblem)
	}
}

// TestPluginWithoutALink checks that a plugin exits with an explanation if it is started without a link, as older stations do.
func TestPluginWithoutALink(t *testing.T) {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close() //nolint:errcheck // read-only
	defer w.Close() //nolint:errcheck // nothing was written
	cmd := exec.CommandContext(t.Context(), self, "plugin", "ok")
	cmd.Env = append(os.Environ(), kernelside.Handshake.MagicCookieKey+"="+kernelside.Handshake.MagicCookieValue,
		kernelside.LifelineEnv+"=3")
	cmd.ExtraFiles = []*os.File{r}
	out, err := cmd.CombinedOutput()
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || exit.ExitCode() != 1 ||
		!strings.Contains(string(out), kernelside.LinkEnv+" is not set: the plugin and station versions do not match") {
		t.Errorf("got %v with output %q, want exit status 1 and a version mismatch", err, out)
	}
}
