package observe_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/storage"
)

// TestSummary: whatever goes wrong with objects gives a sentence, until it is mended.
func TestSummary(t *testing.T) {
	b := newBench(t, "shop.lua", `function GET() error("no price") end`,
		"news.lua", `function GET(request) if request.fail then error("no news") end return "none" end`,
		"mail.lua", `function GET() schedule.after(0, "send", nil, { retries = 0 }) schedule.after(3600, "send") end
function send() error("no such address") end`,
		"busy.lua", `function GET() return "free" end`)
	summary := func(want health.Grade, sentence string) (s health.Summary) {
		t.Helper()
		b.until(sentence, func() bool { s = b.Views.Summary(t.Context()); return s.Sentence == sentence })
		if s.Grade != want {
			t.Errorf("%q is %s, want %s: %+v", sentence, s.Grade, want, s.Reasons)
		}
		return s
	}
	summary(health.OK, "No problems found.")

	b.answer("shop")
	s := summary(health.Critical, "The object shop has errors.")
	if r := s.Reasons[0]; r.Text() != `1 of 1 calls and jobs of shop failed in the last 15 minutes. "station logs shop --level error" says why.` || r.Object != "shop" || r.Station != "s1" || time.Since(r.Since) > time.Minute {
		t.Errorf("the reason is %+v", r)
	}
	night := b.Monitor.Failures(time.Now())["shop"].Calls
	if r := observe.ErrorReason(b.Views, night.Last.Add(stats.FailingTime), "shop", 1, &night); r.Kind != health.ReasonEarlier || r.Grade != health.Warning || !strings.HasPrefix(r.Problem, "A call or job of shop failed ") {
		t.Errorf("in the morning the reason is %+v", r)
	}
	b.must(b.put("shop", `function GET() error("still no price") end`))
	b.answer("shop")
	if s = summary(health.Critical, "The object shop has errors."); !strings.HasPrefix(s.Reasons[0].Problem, "1 of 1 calls and jobs of shop ") { // without that of the version before
		t.Errorf("the reason of the new version is %+v", s.Reasons[0])
	}
	b.must(b.put("shop", returns("3")))
	summary(health.OK, "No problems found.") // though the version before has failed
	b.expect("shop", "3")

	for range 20 {
		b.answer("news")
	}
	fail := func() { // the summary says that it failed
		_, _ = b.Kernel.Invoke(t.Context(), model.Call{Object: "news", Method: "GET", Query: []model.Field{{Name: "fail", Value: "1"}}, Caller: operator})
	}
	fail()
	summary(health.Warning, "The object news has errors.")
	for range 100 {
		b.answer("news")
	}
	for range observe.CriticalErrors - 2 {
		fail()
	}
	summary(health.Warning, "The object news has errors.")
	fail()
	summary(health.Critical, "The object news has errors.") // though less than a tenth of its calls
	b.must(b.put("news", returns("none")))

	b.answer("mail")
	s = summary(health.Critical, "The object mail has errors and a job of mail has failed permanently.")
	if p := s.Reasons[1].Text(); !strings.HasPrefix(p, "A job of mail failed permanently, the last one: send: ") || !strings.Contains(p, "no such address") || !strings.Contains(p, `"station jobs retry mail"`) {
		t.Errorf("the reason is %s", p)
	}
	b.restart()
	summary(health.Critical, "A job of mail has failed permanently.")
	if now, err := b.Kernel.Status("mail"); err != nil || now.Warm {
		t.Errorf("the summary has woken the object: %+v %v", now, err)
	}
	b.must(b.kill("mail"))

	b.save("news.lua", broken)
	s = summary(health.Warning, "The object news does not run what its file holds.")
	if p := s.Reasons[0].Problem; !strings.Contains(p, "news.lua:2: ") || !strings.Contains(p, "version 2 goes on") {
		t.Errorf("the reason is %s", p)
	}
	b.save("news.lua", returns("none"))
	summary(health.OK, "No problems found.")
}

// TestSummaryOfWaitingCalls: an object is named whose calls wait for long.
func TestSummaryOfWaitingCalls(t *testing.T) {
	b := newBench(t, "diary.lua", `
function POST() log.info("on its way") end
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
			_, err := b.Kernel.Invoke(t.Context(), model.Call{Object: "diary", Method: method, Caller: operator, Deadline: time.Now().Add(b.Kernel.Limits.MaxTime)})
			if err != nil {
				t.Error(err)
			}
		})
	}
	call("POST")
	<-entered
	call("GET") // waits for the entry
	b.until("a call runs", func() bool {
		now, err := b.Kernel.Status("diary")
		return err == nil && now.Running && now.Queued == 0
	})
	call("GET")
	var s health.Summary
	b.until("the summary says that calls wait", func() bool { s = b.Views.Summary(t.Context()); return s.Grade == health.Warning })
	if r := s.Reasons[0]; s.Sentence != "Calls of diary wait for long." || !strings.HasPrefix(r.Problem, "Calls of diary wait for their turn: 1 now, the first for ") {
		t.Errorf("%s %+v", s.Sentence, r)
	}
	close(stored)
	ended.Wait()
	if s := b.Views.Summary(t.Context()); s.Grade != health.OK {
		t.Errorf("then %+v", s)
	}
}
