package scheduler

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// TestRuns checks that each object keeps its recent runs, and that the oldest runs are dropped when the total size exceeds the
// limit.
func TestRuns(t *testing.T) {
	s := New(Options{})
	run := func(object id.Object, n int, why string) {
		j := jobs.Job{Name: fmt.Sprint(n), ID: fmt.Sprint(n), Due: time.Now()}
		s.runs.finish(s.runs.start(object, &j, "r", false), true, errs.New(errs.Script, "", "%s", why))
	}
	for n := range keptRuns + 5 {
		run("a", n, "no")
	}
	if _, ended := s.Runs("a"); len(ended) != keptRuns || ended[0].Name != fmt.Sprint(keptRuns+4) || ended[0].Error == "" {
		t.Errorf("%d runs, the newest %+v", len(ended), ended[0])
	}
	long := strings.Repeat("x", 2*errorSize)
	many := runsBytes/(runSize+errorSize) + 10*keptRuns
	for n := range many {
		run(id.Object(fmt.Sprint("b", n/keptRuns)), n, long)
	}
	if _, ended := s.Runs("a"); len(ended) > 0 {
		t.Errorf("the oldest runs are still there: %d", len(ended))
	}
	if _, ended := s.Runs(id.Object(fmt.Sprint("b", (many-1)/keptRuns))); len(ended) == 0 {
		t.Error("the newest run is gone")
	}
	if s.runs.bytes > runsBytes || s.runs.all.Len()*(runSize+errorSize) > runsBytes+keptRuns*errorSize {
		t.Errorf("%d runs have %d bytes", s.runs.all.Len(), s.runs.bytes)
	}

	j := jobs.Job{Name: "mail", ID: "m"}
	now := s.runs.start("c", &j, "r", true)
	if running, _ := s.Runs("c"); len(running) != 1 || !s.IsSending("c", j) || s.IsSending("c", jobs.Job{ID: "other"}) {
		t.Errorf("running: %+v", running)
	}
	s.runs.finish(now, false, nil)
	if running, ended := s.Runs("c"); len(running)+len(ended) > 0 || s.IsSending("c", j) {
		t.Errorf("a job that did not start is still listed: %+v %+v", running, ended)
	}
}
