package alert

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-smtp"

	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/id"
)

// inbox is a chat webhook and a mail server. Both run outside the tests' fake clocks.
type inbox struct {
	hook, smtp string // their URLs

	mu           sync.Mutex
	refuse       int  // number of upcoming webhook requests that will fail
	reject       bool // the webhook responds with 400
	rejected     int
	chat, emails []string
}

const secret = "hunter2hunter2hunter2"

func newInbox(t *testing.T) *inbox {
	in := &inbox{}
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		in.mu.Lock()
		defer in.mu.Unlock()
		var sent map[string]string
		err := json.NewDecoder(r.Body).Decode(&sent)
		if err != nil || len(sent) != 1 || r.URL.Path != "/"+secret || r.Header.Get("Content-Type") != "application/json" {
			t.Errorf("the webhook received %v at %s: %v", sent, r.URL.Path, err)
		}
		if in.reject {
			in.rejected++
			http.Error(w, "channel_is_archived: "+r.URL.Path, http.StatusBadRequest)
			return
		}
		if in.refuse > 0 {
			in.refuse--
			if in.refuse%2 == 0 {
				w.WriteHeader(http.StatusBadGateway)
				return
			}
			conn, _, err := http.NewResponseController(w).Hijack()
			if err == nil {
				_, err = io.WriteString(conn, r.URL.Path+"\r\n\r\n")
				err = errors.Join(err, conn.Close())
			}
			if err != nil {
				t.Error(err)
			}
			return
		}
		in.chat = append(in.chat, sent["text"])
	}))
	t.Cleanup(web.Close)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	mailServer := smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) { return in, nil }))
	go func() { _ = mailServer.Serve(l) }() // runs until the server is closed
	t.Cleanup(func() { _ = mailServer.Close() })
	in.hook, in.smtp = web.URL+"/"+secret, "smtp://"+l.Addr().String()
	return in
}

func (in *inbox) Mail(string, *smtp.MailOptions) error { return nil }
func (in *inbox) Rcpt(string, *smtp.RcptOptions) error { return nil }
func (in *inbox) Reset()                               {}
func (in *inbox) Logout() error                        { return nil }

func (in *inbox) Data(r io.Reader) error {
	text, err := io.ReadAll(r)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.emails = append(in.emails, string(text))
	return err
}

// messages returns the first line of each chat message.
func (in *inbox) messages() (all []string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, text := range in.chat {
		first, _, _ := strings.Cut(text, "\n")
		all = append(all, first)
	}
	return all
}

// fixture holds the current problems and the stations that send alerts.
type fixture struct {
	t     *testing.T
	in    *inbox
	to    []string
	dir   string
	log   strings.Builder
	stops map[id.Station]func()

	mu          sync.Mutex
	problems    []health.Reason
	running     map[id.Station]*Alerts
	partitioned bool // the stations cannot reach each other
}

func withFixture(t *testing.T, f func(w *fixture)) {
	in, dir := newInbox(t), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w := &fixture{
			t:       t,
			in:      in,
			to:      []string{in.hook, "ann@example.com"},
			dir:     dir,
			running: map[id.Station]*Alerts{},
			stops:   map[id.Station]func(){},
		}
		f(w)
		for _, stop := range w.stops {
			stop()
		}
		if strings.Contains(w.log.String(), secret) {
			t.Errorf("the log reveals the webhook URL:\n%s", w.log.String())
		}
	})
}

func (w *fixture) start(station id.Station) {
	a := New(Options{
		Station: station, To: w.to, Outgoing: outgoing.Settings{SMTP: w.in.smtp, MailFrom: "station@example.com"},
		File: filepath.Join(w.dir, string(station)), Log: slog.New(slog.NewTextHandler(&w.log, nil)),
		Summarize: func(context.Context) (health.Summary, map[id.Station]Memory) {
			w.mu.Lock()
			defer w.mu.Unlock()
			others := map[id.Station]Memory{}
			for name, other := range w.running {
				if name != station && !w.partitioned {
					others[name] = other.Memory()
				}
			}
			return health.Summarize(slices.Clone(w.problems)), others
		},
	})
	ctx, cancel := context.WithCancel(w.t.Context())
	var run sync.WaitGroup
	w.mu.Lock()
	w.running[station] = a
	w.mu.Unlock()
	run.Go(func() { a.Run(ctx) })
	w.stops[station] = func() {
		cancel()
		run.Wait()
		w.mu.Lock()
		delete(w.running, station)
		w.mu.Unlock()
		delete(w.stops, station)
	}
}

// pass advances the clock while the given objects are failing.
func (w *fixture) pass(d time.Duration, failing ...id.Object) {
	w.mu.Lock()
	w.problems = nil
	for _, object := range failing {
		w.problems = append(w.problems, health.Reason{
			Kind: health.ReasonErrors, Grade: health.Critical, Object: object, Station: "s1", Problem: "Look at " + string(object) + ".",
		})
	}
	w.mu.Unlock()
	time.Sleep(d)
	synctest.Wait()
}

func (w *fixture) want(messages ...string) {
	w.t.Helper()
	if got := w.in.messages(); !slices.Equal(got, messages) {
		w.t.Fatalf("got alerts\n%q, want\n%q", got, messages)
	}
}

const (
	shopFails = "s1: The object shop has errors."
	resolved  = "s1: Resolved: no critical problems remain."
)

// TestAlerts checks that a critical problem and its resolution are each reported once, by email and by webhook.
func TestAlerts(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.start("s1")
		w.pass(time.Hour)
		w.pass(defaultDelay-Every, "shop")
		w.want()
		w.pass(time.Hour, "shop")
		w.want(shopFails)
		w.pass(calm - Every)
		w.want(shopFails)
		w.pass(time.Hour)
		w.want(shopFails, resolved)
		w.in.mu.Lock()
		defer w.in.mu.Unlock()
		m := w.in.emails
		if len(m) != 2 || !strings.Contains(m[0], "Subject: "+shopFails) || !strings.Contains(m[0], "To: <ann@example.com>") ||
			!strings.Contains(m[0], "- Look at shop.") || !strings.Contains(m[1], "Subject: "+resolved) {
			t.Errorf("unexpected emails %q", m)
		}
		if !strings.Contains(w.in.chat[0], "\n- Look at shop.\n") {
			t.Errorf("unexpected chat message %q", w.in.chat[0])
		}
	})
}

// TestFullObject checks that an almost full object triggers one alert while the problem is only a warning and another when it becomes
// critical.
func TestFullObject(t *testing.T) {
	withFixture(t, func(w *fixture) {
		fill := func(percent int64) {
			r := health.FullReason("club", []health.Usage{{Setting: health.LimitState, Used: percent << 20, Limit: 100 << 20}})
			w.mu.Lock()
			w.problems = []health.Reason{r}
			w.mu.Unlock()
			time.Sleep(time.Hour)
			synctest.Wait()
		}
		const full = "s1: The object club is running out of space."
		w.start("s1")
		fill(80)
		fill(94)
		w.want(full)
		fill(95)
		w.want(full, full)
		w.pass(time.Hour)
		w.want(full, full, resolved)
		w.in.mu.Lock()
		defer w.in.mu.Unlock()
		const want = "The object club uses 80% of its limit of 100 MiB for state. Delete data, or raise limits.state."
		if !strings.Contains(w.in.chat[0], want) {
			t.Errorf("unexpected chat message %q", w.in.chat[0])
		}
	})
}

// TestFlapping checks that an intermittent problem is reported once, or never if each episode is short.
func TestFlapping(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.start("s1")
		for range 50 {
			w.pass(defaultDelay/2, "shop")
			w.pass(defaultDelay / 2)
		}
		w.want()
		for range 50 {
			w.pass(2*defaultDelay, "shop")
			w.pass(calm / 2)
		}
		w.want(shopFails)
	})
}

// TestFurtherProblems checks that later problems are reported too, batched into one message every 15 minutes.
func TestFurtherProblems(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.start("s1")
		w.pass(2*defaultDelay, "shop")
		w.pass(defaultDelay, "shop", "news")
		w.pass(between-4*defaultDelay, "shop", "news", "mail")
		w.want(shopFails)
		w.pass(time.Hour, "shop", "news", "mail")
		w.want(shopFails, "s1: 2 objects have errors.")
		w.pass(time.Hour, "mail")
		w.pass(time.Hour)
		w.want(shopFails, "s1: 2 objects have errors.", resolved)
	})
}

// TestAlertsAfterRestart checks that a restart neither repeats nor forgets an alert.
func TestAlertsAfterRestart(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.start("s1")
		w.pass(time.Hour, "shop")
		w.stops["s1"]()
		w.pass(time.Hour, "shop")
		w.start("s1")
		w.pass(time.Hour, "shop")
		w.want(shopFails)
		w.stops["s1"]()
		w.pass(time.Hour)
		w.start("s1")
		w.pass(calm / 2) // the station cannot know what happened while it was down
		w.want(shopFails)
		w.pass(time.Hour)
		w.want(shopFails, resolved)
	})
}

// TestDeadRecipientDoesNotRepeatAlert checks that other stations learn of a delivered alert while the sender is still retrying
// another recipient.
func TestDeadRecipientDoesNotRepeatAlert(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.in.smtp = "smtp://127.0.0.1:1" // nothing listens on this port
		w.start("s1")
		w.start("s2")
		w.pass(2*defaultDelay, "shop")
		w.want(shopFails)
		w.stops["s1"]()
		w.pass(time.Hour, "shop")
		w.want(shopFails)
	})
}

// TestDeadRecipientDelaysNothing checks that the other recipients get new alerts on time while one recipient is being retried.
func TestDeadRecipientDelaysNothing(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.in.smtp = "smtp://127.0.0.1:1" // nothing listens on this port
		w.start("s1")
		w.pass(2*defaultDelay, "shop")
		w.pass(calm + 2*Every)
		w.want(shopFails, resolved)
		w.pass(defaultDelay+2*Every, "news")
		w.want(shopFails, resolved, "s1: The object news has errors.")
	})
}

// TestManyProblems checks that a mass failure is reported once, although each check lists different objects.
func TestManyProblems(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.start("s1")
		all := make([]id.Object, 300)
		for i := range all {
			all[i] = id.Object(fmt.Sprint("o", i))
		}
		w.pass(2*defaultDelay, all...)
		for i := range 6 {
			w.pass(between, all[i*10:]...)
		}
		w.want("s1: 300 objects have errors.")
		if !strings.Contains(w.in.chat[0], "- and 290 more:") {
			t.Errorf("the message is %q", w.in.chat[0])
		}
	})
}

// TestClusterAlerts checks that one station sends all of a cluster's alerts. If that station stops, the next station takes over and
// knows which alerts were already sent.
func TestClusterAlerts(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.start("s1")
		w.start("s2")
		w.start("s3")
		w.pass(time.Hour)
		w.pass(defaultDelay+Every/2, "shop")
		w.mu.Lock()
		w.partitioned = true // during the one check at which the alert is due
		w.mu.Unlock()
		w.pass(Every, "shop")
		w.mu.Lock()
		w.partitioned = false
		w.mu.Unlock()
		w.pass(time.Hour, "shop")
		w.want(shopFails)
		w.stops["s1"]()
		w.pass(time.Hour, "shop")
		w.want(shopFails)
		w.pass(time.Hour, "shop", "news")
		w.want(shopFails, "s2: The object news has errors.")
		w.start("s1") // this station's saved state is outdated
		w.pass(time.Hour, "shop", "news")
		w.stops["s2"]()
		w.pass(time.Hour)
		w.want(shopFails, "s2: The object news has errors.", resolved)
	})
}

// TestFailedDeliveryIsRetried checks that a failed delivery is retried, and that the alert arrives only once.
func TestFailedDeliveryIsRetried(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.to, w.in.refuse = []string{w.in.hook}, 10 // more failures than one message has attempts
		w.start("s1")
		w.pass(2*time.Hour, "shop")
		w.want(shopFails)
		text := w.log.String()
		if !strings.Contains(text, "the server responded with status 502") || !strings.Contains(text, "malformed HTTP response") ||
			!strings.Contains(text, "to=http://127.0.0.1:") {
			t.Errorf("unexpected log:\n%s", text)
		}
	})
}

// TestRejectedAlert checks that a rejected alert is logged with the reason, and is retried only after a long pause.
func TestRejectedAlert(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.to, w.in.reject = []string{w.in.hook}, true
		w.start("s1")
		w.pass(rejectedPause, "shop")
		w.in.mu.Lock()
		rejected := w.in.rejected
		w.in.reject = false
		w.in.mu.Unlock()
		if rejected != 1 || !strings.Contains(w.log.String(), "status 400: channel_is_archived") {
			t.Errorf("the alert was sent %d times, want 1; log:\n%s", rejected, w.log.String())
		}
		w.pass(rejectedPause, "shop")
		w.want(shopFails)
	})
}

// TestClockSkew checks that the state of a station whose clock is ahead does not override newer state indefinitely.
func TestClockSkew(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.start("s2")
		w.pass(time.Hour)
		w.pass(defaultDelay-Every/2, "shop")
		w.running["s2"].memory.Judged = time.Now().Add(5 * time.Minute) // no check is running now, so this is not a data race
		w.start("s1")
		w.pass(time.Hour, "shop")
		w.want(shopFails)
	})
}

func TestStoredAlertsWithOldKinds(t *testing.T) {
	file := filepath.Join(t.TempDir(), "alerts.json")
	stored := `{"troubles":{"mails shop":{"told":true},"copies s2":{"told":true},"errors mails":{"told":true}}}`
	if err := os.WriteFile(file, []byte(stored), 0o600); err != nil {
		t.Fatal(err)
	}
	got := slices.Sorted(maps.Keys(New(Options{File: file}).memory.Problems))
	if want := []string{"email shop", "errors mails", "replication s2"}; !slices.Equal(got, want) {
		t.Errorf("got the problems %q, want %q", got, want)
	}
}
