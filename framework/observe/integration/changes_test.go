package integration_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

const changing = `function GET(r) log.info(r.text or "said") end
function POST(r)
  state.set(r.key, r.value)
  if r.text then log.info(r.text) end
end
function DELETE(r) state.delete(r.key) end
function PUT(r) files.put(r.name, "text") schedule.after(1000, "later", {}) end
function later() end`

// watcher follows the change feed like a client that polls with its last cursor.
type watcher struct {
	*fixture
	observe.ChangesQuery
	missed  int
	entries []string
}

func (b *fixture) watch(objects ...id.Object) *watcher {
	w := &watcher{fixture: b, ChangesQuery: observe.ChangesQuery{Objects: objects, Logs: &storage.LogsQuery{Limit: 7}}}
	w.poll()
	return w
}

// poll fetches the next changes and describes them.
func (w *watcher) poll() string {
	w.t.Helper()
	c, err := w.Views.Changes(w.t.Context(), w.ChangesQuery)
	w.must(err)
	w.Cursor = c.Next
	var all []string
	say := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	if c.Missed {
		w.missed++
		say("missed")
	}
	for _, o := range c.Objects {
		if o.Gone {
			say("%s is gone", o.Object)
			continue
		}
		say("%s is version %d at %s", o.Object, o.Version, o.Home)
	}
	for _, k := range c.State {
		say("%s.%s=%s%v", k.Object, k.Key, k.Value, k.Deleted)
	}
	for _, f := range c.Files {
		say("%s/%s has %d bytes", f.Object, f.Name, f.Size)
	}
	for _, object := range c.Jobs {
		say("%s has other jobs", object)
	}
	for _, e := range c.Entries {
		say("%s: %s", e.Object, e.Message)
		w.entries = append(w.entries, e.Message)
	}
	return strings.Join(all, ", ")
}

func (w *watcher) want(want string) {
	w.t.Helper()
	if got := w.poll(); got != want {
		w.t.Fatalf("got %q, want %q", got, want)
	}
}

func (b *fixture) call(object id.Object, method string, query ...string) {
	b.t.Helper()
	c := model.Call{Object: object, Method: method, Caller: operator}
	for i := 0; i < len(query); i += 2 {
		c.Query = append(c.Query, model.Field{Name: query[i], Value: query[i+1]})
	}
	_, err := b.Kernel.Invoke(b.t.Context(), c)
	b.must(err)
}

// TestChanges checks that a follower receives every kind of change, that data changes are limited to the requested objects, and
// that reserved keys are never included.
func TestChanges(t *testing.T) {
	b := newFixture(t, "a.lua", changing, "b.lua", changing)
	w := b.watch("a")
	w.want("")
	b.call("a", "POST", "key", "k", "value", "1")
	b.call("b", "POST", "key", "k", "value", "1", "text", "not a")
	w.want(`a.k="1"false`)
	b.call("a", "POST", "key", "k", "value", "2")
	b.call("a", "POST", "key", "k", "value", "3", "text", "three")
	b.call("a", "POST", "key", "long", "value", strings.Repeat("x", 2000))
	w.want(`a.k="3"false, a.long=false, a: three`)
	b.call("a", "DELETE", "key", "k")
	w.want("a.k=true")
	b.call("a", "PUT", "name", "f.txt")
	w.want("a/f.txt has 4 bytes, a has other jobs")
	b.must(b.put("b", changing+" -- 2"))
	b.must(b.put("c", changing))
	w.want("b is version 2 at s1, c is version 1 at s1")
	b.must(b.delete("b"))
	w.want("b is gone")
	w.Objects = nil
	b.call("c", "POST", "key", "k", "value", "1", "text", "c too")
	w.want("c: c too")
	w.Logs = &storage.LogsQuery{Limit: 7, Text: "ERR"}
	b.must(b.logMessage("a", "fine"))
	b.must(b.logMessage("a", "an err"))
	w.want("a: an err")
	w.Cursor = "x"
	if _, err := b.Views.Changes(t.Context(), w.ChangesQuery); !errs.Is(err, errs.Invalid) {
		t.Errorf("invalid cursor: got %v, want Invalid", err)
	}
}

// TestChangesWait checks that a waiting follower receives a change immediately.
func TestChangesWait(t *testing.T) {
	b := newFixture(t, "a.lua", changing)
	w := b.watch()
	w.Wait = testenv.Patience
	began, received := time.Now(), make(chan string)
	go func() { received <- w.poll() }()
	select {
	case got := <-received:
		t.Fatalf("got %q before any change", got)
	case <-time.After(20 * time.Millisecond):
	}
	b.must(b.logMessage("a", "now"))
	if got := <-received; got != "a: now" || time.Since(began) > testenv.Patience/2 {
		t.Errorf("got %q after %v", got, time.Since(began))
	}
}

// TestChangesAfterRestart checks what happens when a follower reconnects after a station restart or with an expired cursor. The
// response must report that changes were missed, and the earliest time at which log entries might be missing.
func TestChangesAfterRestart(t *testing.T) {
	b := newFixture(t, "a.lua", changing, "b.lua", changing)
	w := b.watch()
	b.must(b.logMessage("a", "1"))
	w.want("a: 1")
	left := time.Now()
	missed := func(what string) {
		t.Helper()
		b.must(b.logMessage("b", what))
		c, err := b.Views.Changes(t.Context(), w.ChangesQuery)
		b.must(err)
		if early := left.Sub(c.Since); !c.Missed || early < observe.LogOverlap-time.Minute/2 || early > observe.LogOverlap+time.Minute {
			t.Errorf("%s: got %+v; the follower left at %v", what, c, left)
		}
		w.Cursor = c.Next
		w.want("")
		b.must(b.logMessage("b", "2"))
		w.want("b: 2")
		left = time.Now()
	}
	b.restart()
	missed("after a restart")
	b.Monitor.Changes.Forget()
	missed("after Forget")
	dot := strings.LastIndexByte(w.Cursor, '.') // the last field is the time
	issued, err := strconv.ParseInt(w.Cursor[dot+1:], 10, 64)
	b.must(err)
	left = left.Add(-time.Hour)
	w.Cursor = fmt.Sprint(w.Cursor[:dot+1], issued-3600)
	b.restart()
	missed("after an hour")
}
