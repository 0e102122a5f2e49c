package extensions

import (
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
)

// TestTimeLimits calls functions that never return, while their script has no free slot.
func TestTimeLimits(t *testing.T) {
	host, err := pluginhost.New(slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer host.Close()
	e := &extension{name: "e", socket: filepath.Join(host.TempDir(), "e")}
	e.functions = []plugin.Function{{Name: "pure", Effect: plugin.Pure}, {Name: "reads", Effect: plugin.Reads}}
	ln, err := net.Listen("unix", e.socket)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	set := &Set{host: host, all: map[string]*extension{"e": e}}
	client, err := outgoing.New(outgoing.Settings{CallExtension: set.Call})
	if err != nil {
		t.Fatal(err)
	}
	call := func(effect plugin.Effect, long bool) outgoing.Response {
		url := outgoing.Plain("ext://e/" + string(effect))
		return client.Do(t.Context(), &outgoing.Request{Method: http.MethodPost, URL: url, Extension: effect, Timeout: 0.05, Long: long})
	}
	var release func()
	for range max(2, host.CPUs()) {
		release, _ = e.pure.Acquire(t.Context(), sharesOf(&outgoing.Request{}, 2*max(2, host.CPUs()))...)
	}
	for range maxImpure / 2 {
		e.impure.Acquire(t.Context(), sharesOf(&outgoing.Request{}, maxImpure)...)
	}

	for _, effect := range []plugin.Effect{plugin.Pure, plugin.Reads} {
		response := call(effect, false)
		if again, _ := response.Again(); !again || !strings.Contains(response.Error, "is busy") {
			t.Errorf("%s: got %q, want a busy error that a job retries", effect, response.Error)
		}
	}

	const wait = 300 * time.Millisecond
	began := time.Now()
	time.AfterFunc(wait, release)
	response := call(plugin.Pure, true)
	if took := time.Since(began); response.Error != "no response within 50ms" || took < wait+50*time.Millisecond {
		t.Errorf("a long job failed with %q after %v, want its whole time limit after the wait", response.Error, took)
	}
}

// requestOf parses OBJECT/WHO. WHO is "job" or the last byte of an address, and ends with "!" for an urgent call.
func requestOf(text string) *outgoing.Request {
	text, urgent := strings.CutSuffix(text, "!")
	object, who, _ := strings.Cut(text, "/")
	visitor, _ := netip.ParseAddr("192.0.2." + who) // the zero Addr for a job
	return &outgoing.Request{Caller: id.Object(object), InJob: who == "job", Visitor: visitor, Urgent: urgent}
}

// TestShares floods the four slots of a small station, and checks how many functions must end before one more call starts.
func TestShares(t *testing.T) {
	for name, c := range map[string]struct {
		flood, call string
		want        int
	}{
		"an address in many tenants":    {"shop:a/1 shop:b/1 shop:c/1", "shop:quiet/2", 0},
		"an address in many scripts":    {"a/1 b/1 c/1", "a/2", 0},
		"a tenant with many addresses":  {"shop:a/1 shop:a/2 shop:a/3", "shop:quiet/4", 0},
		"a tenant's mounted instances":  {"room:shop.a.x/1 room:shop.a.y/2", "room:shop.quiet.x/3", 0},
		"a tenant's jobs":               {"shop:a/job", "shop:quiet/job", 1},
		"the same tenant's jobs":        {"shop:a/job shop:b/job", "shop:b/1", 0},
		"a lock holder's own address":   {"shop:a/1", "shop:a/1!", 0},
		"a job that holds the lock":     {"shop/job", "shop/job!", 0},
		"lock holders in many tenants":  {"shop:a/1! shop:b/1! shop:c/1!", "shop:quiet/2", 0},
		"lock holders and other calls":  {"shop:a/1! shop:b/1! shop:c/1", "shop:quiet/2", 1},
		"a script with a single object": {"shop/1", "shop/2", 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var slots fairqueue.Semaphores
				start := func(text string, running chan func()) {
					go func() {
						release, _ := slots.Acquire(t.Context(), sharesOf(requestOf(text), 4)...)
						running <- release
					}()
					synctest.Wait()
				}
				flood, call := make(chan func(), 100), make(chan func(), 1)
				for text := range strings.FieldsSeq(strings.Repeat(c.flood+" ", 10)) {
					start(text, flood)
				}
				start(c.call, call)
				ended := 0
				for ; len(call) == 0; ended++ {
					(<-flood)()
					synctest.Wait()
				}
				if ended != c.want {
					t.Errorf("the call waited for %d functions, want %d", ended, c.want)
				}
			})
		})
	}
}
