package scheduler_test

import (
	"context"
	"encoding/json"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/kernel/kerneltest"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// fakeMailer succeeds or fails depending on the recipient.
type fakeMailer struct {
	mu   sync.Mutex
	sent map[string][]string // the ID of each attempt, by recipient
}

func (p *fakeMailer) Mail(ctx context.Context, m *outgoing.Mail, id string) error {
	to := m.To[0]
	p.mu.Lock()
	p.sent[to] = append(p.sent[to], id)
	attempt := len(p.sent[to])
	p.mu.Unlock()
	switch {
	case to == "slow@example.com":
		<-ctx.Done()
		return errs.New(errs.Unavailable, "", "too slow")
	case to == "nobody@example.com":
		return errs.New(errs.Invalid, "", "no such user")
	case attempt == 1:
		return errs.New(errs.Unavailable, "", "come back later")
	}
	return nil
}

func (p *fakeMailer) attempts(to string) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]string(nil), p.sent[to]...)
}

const writer = `
function POST()
  for _, name in ipairs{ "slow", "nobody", "ann" } do mail.send{ to = name .. "@example.com", text = "Hello!", name = name } end
  schedule.after(0, "work")
end
function work() state.set("worked", true) end
function GET() return tostring(state.get("worked")) end`

// fixture is an object "a" with a running scheduler.
type fixture struct {
	*kernel.Dispatcher
	scheduler.Queue
	source    kernel.Source
	store     kerneltest.Store
	scheduler *scheduler.Scheduler
	away      *atomic.Bool // another station is the home
	call      func(method string) string
	stop      func() // stops the scheduler
}

func newFixture(t *testing.T, source string, sender scheduler.Sender) fixture {
	t.Helper()
	limits := kernel.DefaultLimits()
	limits.Staged, limits.State = 256<<10, 1<<20 // small enough for tests to reach
	store := kerneltest.Open(t, storagetest.NewMemory(), "s1")
	s := scheduler.New(scheduler.Options{RunningJobsFile: filepath.Join(t.TempDir(), "running"), Grace: time.Second})
	d := kerneltest.Start(t, kernel.Options{Store: store, Limits: limits, Jobs: s, Outgoing: sender})
	p, err := luahost.Compile([]byte(source))
	if err != nil {
		t.Fatal(err)
	}
	p.Settings.Outgoing = outgoing.Settings{SMTP: "smtp://example.com", MailRate: 100}
	served := kernel.Source{Version: 1, Program: kerneltest.Program{Lua: p}}
	d.Serve("a", served)
	with := dependencies(d, store)
	with.Outgoing = sender
	away := &atomic.Bool{}
	with.IsHome = func(id.Object) bool { return !away.Load() }
	s.Attach(with)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.Run(ctx)
	}()
	stop := func() {
		cancel()
		<-ended
	}
	t.Cleanup(stop)
	return fixture{d, scheduler.Queue{Kernel: d}, served, store, s, away, func(method string) string {
		deadline := time.Now().Add(limits.MaxTime) // with the race detector, the jobs ahead of it can exceed the usual time limit
		r, err := d.Invoke(context.Background(), model.Call{Object: "a", Method: method, Deadline: deadline})
		if err != nil {
			t.Fatal(err)
		}
		return string(r.Body)
	}, stop}
}

// logged returns the object's log as a set of "message: job: error" strings.
func (a fixture) logged(t *testing.T) map[string]bool {
	t.Helper()
	page, err := a.store.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 100, Oldest: true})
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]bool{}
	for _, e := range page.Entries {
		var fields struct{ Job, Error string }
		if len(e.Fields) > 0 {
			if err := json.Unmarshal(e.Fields, &fields); err != nil {
				t.Error(err)
			}
		}
		all[e.Message+": "+fields.Job+": "+fields.Error] = true
	}
	return all
}

// TestSend checks that emails are sent alongside the object's other jobs, and are retried after a temporary failure. An email
// that is still being sent at shutdown is sent at the next startup.
func TestSend(t *testing.T) { testenv.Bubble(t, testSend) }

func testSend(t *testing.T) {
	sender := &fakeMailer{sent: map[string][]string{}}
	a := newFixture(t, writer, sender)
	a.call("POST")
	testenv.Until(t, "the other job has run and an email was retried", func() bool {
		return a.call("GET") == "true" && len(sender.attempts("ann@example.com")) == 2 && len(sender.attempts("slow@example.com")) == 1
	})
	if ids := sender.attempts("ann@example.com"); ids[0] != ids[1] {
		t.Errorf("the attempts have different IDs: %q", ids)
	}
	a.stop()
	due, _, err := a.DueJobs(t.Context(), "a")
	if err != nil || len(due) != 1 || due[0].Name != "slow" || due[0].Failed != 0 {
		t.Errorf("jobs due at the next start = %+v, %v; want the slow one", due, err)
	}
	got := a.logged(t)
	for _, want := range []string{"email failed permanently: nobody: no such user", "email failed; will retry: ann: come back later"} {
		if !got[want] {
			t.Errorf("the log has %v; want %s", got, want)
		}
	}
}
