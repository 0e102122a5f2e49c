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

// inbox is a chat and a mail server. They run outside of the tests' clocks.
type inbox struct {
	hook, smtp string // their URLs

	mu           sync.Mutex
	refuse       int  // so many more messages to the chat
	reject       bool // the chat responds with 400
	rejected     int
	chat, letter []string
}

const secret = "hunter2hunter2hunter2"

func newInbox(t *testing.T) *inbox {
	in := &inbox{}
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		in.mu.Lock()
		defer in.mu.Unlock()
		var sent map[string]string
		if err := json.NewDecoder(r.Body).Decode(&sent); err != nil || len(sent) != 1 || r.URL.Path != "/"+secret || r.Header.Get("Content-Type") != "application/json" {
			t.Errorf("the chat got %v at %s: %v", sent, r.URL.Path, err)
		}
		if in.reject {
			in.rejected++
			http.Error(w, "channel_is_archived: "+r.URL.Path, http.StatusBadRequest)
			return
		}
		if in.refuse > 0 {
			if in.refuse--; in.refuse%2 == 0 {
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
	post := smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) { return in, nil }))
	go func() { _ = post.Serve(l) }() // until it is closed
	t.Cleanup(func() { _ = post.Close() })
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
	in.letter = append(in.letter, string(text))
	return err
}

// messages gives the first lines of what the chat has got.
func (in *inbox) messages() (all []string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, text := range in.chat {
		first, _, _ := strings.Cut(text, "\n")
		all = append(all, first)
	}
	return all
}

// world has what is bad, and the stations that tell.
type world struct {
	t     *testing.T
	in    *inbox
	to    []string
	dir   string
	log   strings.Builder
	stops map[id.Station]func()

	mu      sync.Mutex
	bad     []health.Reason
	running map[id.Station]*Alerts
	cut     bool // the stations do not reach each other
}

func inWorld(t *testing.T, f func(w *world)) {
	in, dir := newInbox(t), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, in: in, to: []string{in.hook, "ann@example.com"}, dir: dir, running: map[id.Station]*Alerts{}, stops: map[id.Station]func(){}}
		f(w)
		for _, stop := range w.stops {
			stop()
		}
		if strings.Contains(w.log.String(), secret) {
			t.Errorf("the log shows the URL:\n%s", w.log.String())
		}
	})
}

func (w *world) start(station id.Station) {
	a := New(Options{
		Station: station, To: w.to, Outgoing: outgoing.Settings{SMTP: w.in.smtp, MailFrom: "station@example.com"},
		File: filepath.Join(w.dir, string(station)), Log: slog.New(slog.NewTextHandler(&w.log, nil)),
		Summarize: func(context.Context) (health.Summary, map[id.Station]Memory) {
			w.mu.Lock()
			defer w.mu.Unlock()
			others := map[id.Station]Memory{}
			for name, other := range w.running {
				if name != station && !w.cut {
					others[name] = other.Memory()
				}
			}
			return health.Summarize(slices.Clone(w.bad)), others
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

// pass lets time pass in which these objects fail.
func (w *world) pass(d time.Duration, failing ...id.Object) {
	w.mu.Lock()
	w.bad = nil
	for _, object := range failing {
		w.bad = append(w.bad, health.Reason{Kind: health.ReasonErrors, Grade: health.Critical, Object: object, Station: "s1", Problem: "Look at " + string(object) + "."})
	}
	w.mu.Unlock()
	time.Sleep(d)
	synctest.Wait()
}

func (w *world) want(messages ...string) {
	w.t.Helper()
	if got := w.in.messages(); !slices.Equal(got, messages) {
		w.t.Fatalf("people have heard\n%q, want\n%q", got, messages)
	}
}

const (
	shopFails = "s1: The object shop has errors."
	isWell    = "s1: Resolved: no critical problems remain."
)

// TestAlerts: people hear once that something is bad, and once that it is well again, by mail and at a URL.
func TestAlerts(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start("s1")
		w.pass(time.Hour)
		w.pass(defaultDelay-Every, "shop")
		w.want()
		w.pass(time.Hour, "shop")
		w.want(shopFails)
		w.pass(calm - Every)
		w.want(shopFails)
		w.pass(time.Hour)
		w.want(shopFails, isWell)
		w.in.mu.Lock()
		defer w.in.mu.Unlock()
		if m := w.in.letter; len(m) != 2 || !strings.Contains(m[0], "Subject: "+shopFails) || !strings.Contains(m[0], "To: <ann@example.com>") || !strings.Contains(m[0], "- Look at shop.") || !strings.Contains(m[1], "Subject: "+isWell) {
			t.Errorf("the mails are %q", m)
		}
		if !strings.Contains(w.in.chat[0], "\n- Look at shop.\n") {
			t.Errorf("the chat has %q", w.in.chat[0])
		}
	})
}

// TestAlertsOfFlapping: what comes and goes is told once, or never if it is short.
func TestAlertsOfFlapping(t *testing.T) {
	inWorld(t, func(w *world) {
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

// TestAlertsOfMore: what turns bad beside something else is told too, all of a quarter of an hour in one message.
func TestAlertsOfMore(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start("s1")
		w.pass(2*defaultDelay, "shop")
		w.pass(defaultDelay, "shop", "news")
		w.pass(between-4*defaultDelay, "shop", "news", "mail")
		w.want(shopFails)
		w.pass(time.Hour, "shop", "news", "mail")
		w.want(shopFails, "s1: 2 objects have errors.")
		w.pass(time.Hour, "mail")
		w.pass(time.Hour)
		w.want(shopFails, "s1: 2 objects have errors.", isWell)
	})
}

// TestAlertsAfterRestart: a restart repeats nothing and forgets nothing.
func TestAlertsAfterRestart(t *testing.T) {
	inWorld(t, func(w *world) {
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
		w.pass(calm / 2) // nobody knows how it was before
		w.want(shopFails)
		w.pass(time.Hour)
		w.want(shopFails, isWell)
	})
}

// TestAlertsToADeadAddress: other stations know what somebody has heard before this one gives up on the rest.
func TestAlertsToADeadAddress(t *testing.T) {
	inWorld(t, func(w *world) {
		w.in.smtp = "smtp://127.0.0.1:1" // where nothing listens
		w.start("s1")
		w.start("s2")
		w.pass(2*defaultDelay, "shop")
		w.want(shopFails)
		w.stops["s1"]()
		w.pass(time.Hour, "shop")
		w.want(shopFails)
	})
}

// TestADeadAddressDelaysNothing: attempts to reach it go on for minutes, and others hear in time what turns bad meanwhile.
func TestADeadAddressDelaysNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.in.smtp = "smtp://127.0.0.1:1" // where nothing listens
		w.start("s1")
		w.pass(2*defaultDelay, "shop")
		w.pass(calm + 2*Every)
		w.want(shopFails, isWell)
		w.pass(defaultDelay+2*Every, "news")
		w.want(shopFails, isWell, "s1: The object news has errors.")
	})
}

// TestAlertsOfVeryMany: if everything fails, people hear so once, though each look lists others.
func TestAlertsOfVeryMany(t *testing.T) {
	inWorld(t, func(w *world) {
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

// TestAlertsOfCluster: one station tells for all. If it is gone, the next one goes on, and knows what was told.
func TestAlertsOfCluster(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start("s1")
		w.start("s2")
		w.start("s3")
		w.pass(time.Hour)
		w.pass(defaultDelay+Every/2, "shop")
		w.mu.Lock()
		w.cut = true // for one look, when it is time to tell
		w.mu.Unlock()
		w.pass(Every, "shop")
		w.mu.Lock()
		w.cut = false
		w.mu.Unlock()
		w.pass(time.Hour, "shop")
		w.want(shopFails)
		w.stops["s1"]()
		w.pass(time.Hour, "shop")
		w.want(shopFails)
		w.pass(time.Hour, "shop", "news")
		w.want(shopFails, "s2: The object news has errors.")
		w.start("s1") // which knows less
		w.pass(time.Hour, "shop", "news")
		w.stops["s2"]()
		w.pass(time.Hour)
		w.want(shopFails, "s2: The object news has errors.", isWell)
	})
}

// TestAlertsThatGetLost: what is not taken is sent again, and nobody hears twice.
func TestAlertsThatGetLost(t *testing.T) {
	inWorld(t, func(w *world) {
		w.to, w.in.refuse = []string{w.in.hook}, 10 // more than the attempts for one message
		w.start("s1")
		w.pass(2*time.Hour, "shop")
		w.want(shopFails)
		if text := w.log.String(); !strings.Contains(text, "the answer has the status 502") || !strings.Contains(text, "malformed HTTP response") || !strings.Contains(text, "to=http://127.0.0.1:") {
			t.Errorf("the log says\n%s", text)
		}
	})
}

// TestRejectedAlert checks that a rejected alert is logged with the reason, and is retried only after a long pause.
func TestRejectedAlert(t *testing.T) {
	inWorld(t, func(w *world) {
		w.to, w.in.reject = []string{w.in.hook}, true
		w.start("s1")
		w.pass(rejectedPause, "shop")
		w.in.mu.Lock()
		rejected := w.in.rejected
		w.in.reject = false
		w.in.mu.Unlock()
		if rejected != 1 || !strings.Contains(w.log.String(), "status 400: channel_is_archived") {
			t.Errorf("the alert was sent %d times, and the log says\n%s", rejected, w.log.String())
		}
		w.pass(rejectedPause, "shop")
		w.want(shopFails)
	})
}

// TestAlertsOfClocksThatDiffer: what a station remembers whose clock is ahead does not count for ever.
func TestAlertsOfClocksThatDiffer(t *testing.T) {
	inWorld(t, func(w *world) {
		w.start("s2")
		w.pass(time.Hour)
		w.pass(defaultDelay-Every/2, "shop")
		w.running["s2"].memory.Judged = time.Now().Add(5 * time.Minute) // nobody looks at this moment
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
