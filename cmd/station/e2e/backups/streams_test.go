//go:build slow || external || soak

package backups_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const allowLoopback = "STATION_OUTGOING=127.0.0.0/8"

// chatScript stores the items of a stream, and each result that done receives.
const chatScript = `object.instances = { max = 100 }
local function append(key, text) state.set(key, state.get(key, "") .. text) end
function POST(r)
  http.send{ url = r.url, body = "question", name = "model", chunk = "tokens", done = "answered", timeout = tonumber(r.timeout) }
end
function tokens(batch)
  for _, item in ipairs(batch) do
    append("text", item.data .. " ")
    assert(item.json, "not a number")
  end
end
function answered(r) append("done", (r.error or r.status .. r.body) .. "|") end
function DELETE() schedule.cancel("model") end
function PUT() schedule.after(3600, "GET", nil, { name = "model" }) end
function GET() return { text = state.get("text"), done = state.get("done") } end
`

// provider creates chats on a cluster.
type provider struct {
	cluster *stationtest.Cluster
	chats   atomic.Int64
}

func newProvider(t *testing.T, c *stationtest.Cluster) *provider {
	c.SaveSource(t, c.Members[0], "chat", chatScript)
	return &provider{cluster: c}
}

// chat is an instance of chatScript, with a server that streams the numbers from 1.
type chat struct {
	t       *testing.T
	cluster *stationtest.Cluster
	id      string

	requests, open, sent atomic.Int64

	end chan http.HandlerFunc // receives the rest of the response, or is closed to complete it
}

// ask sends a request. Its first attempts go to the given handlers.
func (p *provider) ask(t *testing.T, args string, first ...http.HandlerFunc) *chat {
	a := &chat{t: t, cluster: p.cluster, id: fmt.Sprint("chat:c", p.chats.Add(1)), end: make(chan http.HandlerFunc)}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a.open.Add(1)
		defer a.open.Add(-1)
		_, _ = io.Copy(io.Discard, r.Body) // so that the server notices when the connection closes
		if n := int(a.requests.Add(1)); n <= len(first) {
			first[n-1](w, r)
		} else {
			a.stream(w, r)
		}
	}))
	t.Cleanup(server.Close)
	t.Cleanup(server.CloseClientConnections)
	query := strings.ReplaceAll(cmp.Or(args, "url=$URL"), "$URL", server.URL)
	if r := p.cluster.Request(http.MethodPost, p.cluster.Running()[0], "/objects/"+a.id+"?"+query, ""); r.Status != http.StatusNoContent {
		t.Fatalf("POST %s: %+v", a.id, r)
	}
	return a
}

// open returns a chat whose stream has begun to arrive.
func (p *provider) open(t *testing.T) *chat { return p.ask(t, "").awaitMore() }

func (a *chat) stream(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	for r.Context().Err() == nil {
		fmt.Fprintf(w, "data: %d\n\n", a.sent.Add(1))
		_ = http.NewResponseController(w).Flush()
		select {
		case rest := <-a.end:
			if rest != nil {
				rest(w, r)
			}
			return
		case <-time.After(40 * time.Millisecond):
		}
	}
}

func respond(status int, retryAfter string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", retryAfter)
		http.Error(w, " refused", status)
	}
}

func hang(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func disconnect(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func (a *chat) run(commands, want string) string {
	a.t.Helper()
	return run(a.t, stationOf(a.t, a.cluster.Running()[0]), "ID="+a.id+"\n"+commands, want)
}

// read returns the number of stored items, which must have no gap, and the results.
func (a *chat) read() (items int, done string) {
	a.t.Helper()
	var got struct{ Text, Done string }
	testenv.Until(a.t, a.id+" responds", func() bool {
		r := a.cluster.Request(http.MethodGet, a.cluster.Running()[0], "/objects/"+a.id, "")
		return r.Status == http.StatusNotFound || r.Status == http.StatusOK && json.Unmarshal([]byte(r.Body), &got) == nil
	})
	for word := range strings.FieldsSeq(got.Text) {
		items++
		if word != strconv.Itoa(items) {
			a.t.Fatalf("item %d of %s is wrong: %s", items, a.id, got.Text)
		}
	}
	return items, got.Done
}

func (a *chat) awaitMore() *chat {
	a.t.Helper()
	before, _ := a.read()
	testenv.Until(a.t, "more items are stored", func() bool { n, _ := a.read(); return n > before })
	return a
}

// awaitEnd waits until the connection is closed and no request is left, and checks how many the server has received.
func (a *chat) awaitEnd(requests int64) {
	a.t.Helper()
	testenv.Until(a.t, "the request has ended", func() bool {
		var list struct{ Jobs []struct{ Action string } }
		r := a.cluster.Request(http.MethodGet, a.cluster.Running()[0], "/api/objects/"+a.id+"/jobs", "")
		return a.open.Load() == 0 && json.Unmarshal([]byte(r.Body), &list) == nil && (len(list.Jobs) == 0 || list.Jobs[0].Action == "GET")
	})
	if n := a.requests.Load(); n != requests {
		a.t.Errorf("the server received %d requests, want %d", n, requests)
	}
}

// awaitDone checks that done runs once, with a result that matches a pattern, and returns that result.
func (a *chat) awaitDone(pattern string, requests int64) string {
	a.t.Helper()
	testenv.Until(a.t, "done has run", func() bool { _, done := a.read(); return done != "" })
	a.awaitEnd(requests)
	items, done := a.read()
	result, more, _ := strings.Cut(done, "|")
	if more != "" || !regexp.MustCompile(pattern).MatchString(result) || result == "200" && int64(items) != a.sent.Load() {
		a.t.Errorf("done received %q after %d of %d items, want %q", done, items, a.sent.Load(), pattern)
	}
	return result
}

// TestLongRequestEvents covers the events in the reference's table that leave the station running.
func TestLongRequestEvents(t *testing.T) {
	t.Parallel()
	p := newProvider(t, standalone(t, allowLoopback))
	t.Run("retries", func(t *testing.T) {
		recovers := p.ask(t, "", respond(408, ""), respond(425, ""))
		fails := p.ask(t, "", respond(429, ""), respond(500, ""), respond(503, ""))
		offline := p.ask(t, "url=http://127.0.0.1:1")
		p.ask(t, "", respond(401, "")).awaitDone("401 refused", 1)
		p.ask(t, "", respond(429, "86400")).awaitDone("429 refused", 1)
		close(recovers.awaitMore().end)
		recovers.awaitDone("200", 3)
		fails.awaitDone("503 refused", 3)
		offline.awaitDone("connection refused", 0)
		offline.run("station logs $ID", "attempt=3")
	})
	t.Run("broken connection", func(t *testing.T) {
		late, silent := p.ask(t, "url=$URL&timeout=3"), p.ask(t, "url=$URL&timeout=3", hang)
		p.ask(t, "", disconnect).awaitDone("closed the connection", 1)
		a := p.open(t)
		a.end <- disconnect
		a.awaitDone("unexpected EOF", 1)
		if items, _ := a.read(); int64(items) != a.sent.Load() {
			t.Errorf("%d of %d items are stored", items, a.sent.Load())
		}
		late.awaitDone("did not arrive in time", 1)
		silent.awaitDone("no response within", 1)
	})
	t.Run("chunk fails", func(t *testing.T) {
		a := p.open(t)
		a.end <- func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, "data: oops\n\n")
			a.stream(w, r)
		}
		a.awaitDone("tokens failed.*not a number", 1)
	})
	for _, command := range []string{"run $ID DELETE", "run $ID PUT", "jobs cancel $ID model", "rm $ID --yes"} {
		t.Run(command, func(t *testing.T) {
			for _, a := range []*chat{p.open(t), p.ask(t, "", hang)} {
				testenv.Until(t, "the request has arrived", func() bool { return a.requests.Load() == 1 })
				a.run("station jobs ls $ID | grep -E '^open.*model.*POST http'\nstation "+command, "")
				before, _ := a.read()
				a.awaitEnd(1)
				if after, done := a.read(); after != before || done != "" {
					t.Errorf("after the cancellation, %d items and the result %q arrived", after-before, done)
				}
			}
		})
	}
	t.Run("deployment, undo and rollback", func(t *testing.T) {
		a := p.open(t)
		p.cluster.SaveSource(t, p.cluster.Members[0], "chat", chatScript+`
local old = tokens
function tokens(batch) state.set("code", "new") old(batch) end`)
		a.awaitMore().run("station state get $ID code", "new")
		for _, flags := range []string{"", "--prefix text", "--prefix text --skip-conflicts"} {
			a.run("! station undo $ID --version 2 --yes "+flags, "this request is open")
		}
		a.run("! station undo 'chat:*' --version 2 --yes", a.id+": The state was not changed because of 1 conflict")
		a.run("station state get $ID code", "new")
		a.run("station rollback chat 1 --yes", "")
		close(a.awaitMore().end)
		a.awaitDone("200", 1)
	})
	t.Run("restore", func(t *testing.T) { checkRestore(t, p) })
}

// checkRestore restores an open request and one that waits for a retry, first in place and then into an empty station.
func checkRestore(t *testing.T, p *provider) {
	open, waiting := p.open(t), p.ask(t, "", respond(429, "590"))
	testenv.Until(t, "the first attempt has failed", func() bool {
		return strings.Contains(waiting.run("station logs $ID", ""), "retry")
	})
	file, _ := backUp(t, p.cluster.Members[0])
	open.awaitMore().run("station restore 'chat:*' --from "+file+" --yes\nstation jobs resume --all", "")
	for _, c := range []*stationtest.Cluster{p.cluster, restoreAndResume(t, file)} {
		open.cluster, waiting.cluster = c, c
		waiting.run("station jobs run $ID model", "")
		waiting.awaitDone("restored from a backup", 1)
		open.awaitDone("restored from a backup", 1)
	}
}

func TestLongRequestsAcrossCrashes(t *testing.T) {
	t.Parallel()
	c := standalone(t, allowLoopback, stationtest.CallTimeVariable+"=") // one request must outlast the time limit
	p, m := newProvider(t, c), c.Members[0]
	stopped := p.open(t)
	must(t, m.Stop())
	c.Start(t, m)
	killed := p.open(t)
	m.Kill()
	c.Start(t, m)
	stored := p.open(t)
	renewed := p.ask(t, "url=$URL", func(http.ResponseWriter, *http.Request) { time.Sleep(17 * time.Second) }) // outlasts a stand-in
	testenv.Until(t, "the request has arrived", func() bool { return renewed.requests.Load() == 1 })
	must(t, syscall.Kill(stationOf(t, m).PluginPID("storage-tsv"), syscall.SIGKILL))
	for _, a := range []*chat{stopped, killed} {
		a.awaitDone("interrupted", 1)
		a.run("station logs $ID", "request interrupted")
	}
	metrics := string(stationOf(t, m).Fetch(http.MethodGet, "/metrics", nil, http.StatusOK))
	for _, want := range []string{`requests_interrupted_total [1-9]`, `stream_batches_total [1-9]`, `_used{kind="long_request"}`} {
		if !regexp.MustCompile(want).MatchString(metrics) {
			t.Errorf("the metrics lack %s:\n%s", want, metrics)
		}
	}
	close(stored.end)
	stored.awaitDone("200|interrupted", 1)
	renewed.awaitDone("200", 1)
}

func TestLongRequestsOnRaft(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3, allowLoopback)
	p := newProvider(t, c)
	checkRestore(t, p)
	moved := p.open(t)
	c.Move(t, "chat", c.Members[1])
	c.Move(t, "chat", c.Members[2])
	failed := []*chat{p.open(t), p.open(t), p.ask(t, "", hang)}
	testenv.Until(t, "the request has arrived", func() bool { return failed[2].requests.Load() == 1 })
	c.Members[2].Kill()
	for _, a := range append(failed, moved) {
		a.awaitDone("interrupted", 1)
	}
}

// TestConflictOfBatches checks that the batches that an isolated home has stored cannot be added after done has run.
func TestConflictOfBatches(t *testing.T) {
	t.Parallel()
	stationtest.CanPartition(t)
	c := &stationtest.Cluster{T: t, Client: stationtest.OneShotClient(), Env: []string{allowLoopback}, Network: &stationtest.Network{}}
	p := newProvider(t, c.Grow(t, 3))
	c.Move(t, "chat", c.Members[2])
	a := p.open(t)
	heal := c.Partition(c.Members[2])
	a.cluster = &stationtest.Cluster{T: t, Client: c.Client, Members: c.Members[2:]}
	a.awaitMore().awaitMore().cluster = c
	c.Members[2].Kill()
	heal()
	a.awaitDone("interrupted", 1)
	c.Start(t, c.Members[2])
	testenv.Until(t, "the conflict is listed", func() bool { return strings.Contains(a.run("station cluster conflicts ls", ""), a.id) })
	a.run("! station cluster conflicts apply $ID --force --yes", "includes a job")
	a.run("station cluster conflicts discard 'chat:*' --yes", "")
	a.awaitDone("interrupted", 1)
}
