package integration_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestSummary checks that each kind of object problem appears in the summary until the problem is fixed.
func TestSummary(t *testing.T) {
	t.Parallel()
	b := newFixture(t, "shop.lua", `function GET() error("no price") end`,
		"news.lua", `function GET(request) if request.fail then error("no news") end return "none" end`,
		"mail.lua", `function GET() schedule.after(0, "send", nil, { retries = 0 }) schedule.after(3600, "send") end
function send() error("no such address") end`,
		"busy.lua", `function GET() return "free" end`)
	summary := func(want health.Grade, sentence string) (s health.Summary) {
		t.Helper()
		testenv.Until(b.t, sentence, func() bool { s = b.Views.Summary(t.Context(), ""); return s.Sentence == sentence })
		if s.Grade != want {
			t.Errorf("%q is %s, want %s: %+v", sentence, s.Grade, want, s.Reasons)
		}
		return s
	}
	summary(health.OK, "No problems found.")

	b.get("shop")
	s := summary(health.Critical, "The object shop has errors.")
	const failing = `1 of 1 calls and jobs for shop failed in the last 15 minutes. Run "station logs shop --level error" for details.`
	if r := s.Reasons[0]; r.Text() != failing || r.Object != "shop" || r.Station != "s1" || time.Since(r.Since) > time.Minute {
		t.Errorf("the reason is %+v", r)
	}
	night := b.Monitor.Failures(time.Now())["shop"].Calls
	r := b.Views.ErrorReason(night.Last.Add(stats.FailingTime), "shop", 1, &night)
	if r.Kind != health.ReasonEarlier || r.Grade != health.Warning || !strings.HasPrefix(r.Problem, "A call or job for shop failed ") {
		t.Errorf("reason after the failures stopped = %+v", r)
	}
	b.must(b.put("shop", `function GET() error("still no price") end`))
	b.get("shop")
	s = summary(health.Critical, "The object shop has errors.")
	if !strings.HasPrefix(s.Reasons[0].Problem, "1 of 1 calls and jobs for shop ") { // the previous version's failure does not count
		t.Errorf("reason for the new version = %+v", s.Reasons[0])
	}
	b.must(b.put("shop", returns("3")))
	summary(health.OK, "No problems found.") // although the previous version failed
	b.expect("shop", "3")

	for range 20 {
		b.get("news")
	}
	fail := func() { // the test checks the outcome through the summary
		query := []model.Field{{Name: "fail", Value: "1"}}
		_, _ = b.Kernel.Invoke(t.Context(), model.Call{Object: "news", Method: "GET", Query: query, Caller: operator})
	}
	fail()
	summary(health.Warning, "The object news has errors.")
	for range 100 {
		b.get("news")
	}
	for range observe.CriticalErrors - 2 {
		fail()
	}
	summary(health.Warning, "The object news has errors.")
	fail()
	summary(health.Critical, "The object news has errors.") // although fewer than a tenth of its calls failed
	b.must(b.put("news", returns("none")))

	b.get("mail")
	s = summary(health.Critical, "The object mail has errors and a job for mail has failed permanently.")
	p := s.Reasons[1].Text()
	if !strings.HasPrefix(p, "A job for mail failed permanently. ") || strings.Contains(p, "no such address") ||
		!strings.Contains(p, `"station jobs retry mail"`) {
		t.Errorf("the reason is %s", p)
	}
	b.restart()
	summary(health.Critical, "A job for mail has failed permanently.")
	if now, err := b.Kernel.Status("mail"); err != nil || now.Warm {
		t.Errorf("the summary loaded the object: %+v %v", now, err)
	}
	b.must(b.delete("mail"))

	b.save("news.lua", broken)
	s = summary(health.Warning, "The object news is out of sync with its script file.")
	if p := s.Reasons[0].Problem; !strings.HasSuffix(p, "news.lua:2.") || !strings.Contains(p, "version 2 is still running") {
		t.Errorf("the reason is %s", p)
	}
	b.save("news.lua", returns("none"))
	summary(health.OK, "No problems found.")
}

// TestSummaryReportsBacklog checks that the summary names an object whose calls have been waiting for a long time.
func TestSummaryReportsBacklog(t *testing.T) {
	t.Parallel()
	b := newFixture(t, "diary.lua", `
function POST() log.info("in flight") end
function GET() return #log.query{} end`)
	stored, entered := make(chan struct{}), make(chan struct{}, 9)
	hold := hook(func([]storage.Commit) error {
		entered <- struct{}{}
		<-stored
		return nil
	})
	b.before.Store(&hold)
	var ended sync.WaitGroup
	call := func(method string) {
		ended.Go(func() {
			deadline := time.Now().Add(b.Kernel.Limits.MaxTime)
			_, err := b.Kernel.Invoke(t.Context(), model.Call{Object: "diary", Method: method, Caller: operator, Deadline: deadline})
			if err != nil {
				t.Error(err)
			}
		})
	}
	call("POST")
	<-entered
	call("GET") // blocks until the log entry is stored
	testenv.Until(b.t, "a call runs", func() bool {
		now, err := b.Kernel.Status("diary")
		return err == nil && now.Running && now.Queued == 0
	})
	call("GET")
	var s health.Summary
	testenv.Until(b.t, "the summary reports the backlog", func() bool {
		s = b.Views.Summary(t.Context(), "")
		return s.Grade == health.Warning
	})
	r := s.Reasons[0]
	if s.Sentence != "Calls to diary are backing up." ||
		!strings.HasPrefix(r.Problem, "Calls to diary are backing up: 1 queued, the oldest for ") {
		t.Errorf("%s %+v", s.Sentence, r)
	}
	close(stored)
	ended.Wait()
	if s := b.Views.Summary(t.Context(), ""); s.Grade != health.OK {
		t.Errorf("summary after the calls ended = %+v, want ok", s)
	}
}

// TestIsCritical checks that a flood of monitors' requests runs the checks once per second, and that only a critical problem counts.
func TestIsCritical(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBubbleFixture(t)
		runs, grade := 0, health.Warning
		b.Views.Checks = append(b.Views.Checks, func(context.Context) []health.Reason {
			runs++
			return []health.Reason{{Kind: health.ReasonBackup, Grade: grade}}
		})
		for range 100 {
			if b.Views.IsCritical(t.Context()) || runs != 1 {
				t.Fatalf("a warning is critical, or the checks ran %d times", runs)
			}
		}
		grade = health.Critical
		time.Sleep(time.Second)
		if !b.Views.IsCritical(t.Context()) {
			t.Error("the critical problem is not reported")
		}
	})
}

// TestFrozenWriteIsNoFailure checks that renaming or restoring a busy object does not raise an alert about its script.
func TestFrozenWriteIsNoFailure(t *testing.T) {
	b := newFixture(t, "shop.lua", `function POST() state.incr("orders") end`)
	b.must(b.Kernel.Freeze(t.Context(), []id.Object{"shop"}))
	_, err := b.Kernel.Invoke(t.Context(), model.Call{Object: "shop", Method: "POST", Caller: operator})
	wantError(t, "a write", err, errs.Unavailable, model.Restoring)
	if s := b.Views.Summary(t.Context(), ""); s.Grade != health.OK {
		t.Errorf("health reports %+v", s.Reasons)
	}
}
