package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// changingScript is a script that changes its state, files, jobs and log.
const changingScript = `
function GET(r) for i = 1, r.times do log.info(r.from + i) end end
function POST(r)
  state.set(r.key, r.value or 1)
  files.put("f.txt", "text", "text/plain")
  schedule.after(1000, "later", {})
  log.info("changed")
end
function DELETE(r) state.delete(r.key) files.delete("f.txt") end
function later() end`

// TestChangesOnTheWire checks the JSON encoding of each event type.
func TestChangesOnTheWire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", changingScript)
		changes := s.follow(t, "/api/changes?object=a,none&logs=true")
		first, _ := changes.next()
		var now struct {
			Reset    bool
			Stations []any
			Stats    struct{ Objects []any }
			Queued   map[string]int
		}
		must(t, json.Unmarshal([]byte(first.data), &now))
		if !now.Reset || len(now.Stations) != 1 || now.Stats.Objects == nil || len(now.Queued) != 1 {
			t.Errorf("the first event is %+v", first)
		}
		next := func(want string) {
			t.Helper()
			if got, _ := changes.next(); got.data != want || got.id == "" {
				t.Errorf("got %+v\nwant %s", got, want)
			}
		}
		s.do("POST", "/objects/a?key=k", "", "X-Request-Id: r")
		next(`{"state":[{"object_id":"a","key":"k","value":1}],` +
			`"files":[{"object_id":"a","name":"f.txt","size":4,"type":"text/plain","hash":"` + storage.Hash([]byte("text")) + `",` +
			`"time":"2000-01-01T00:00:00.000000Z"}],` +
			`"logs":[{"object_id":"a","entry_id":"here.1.1","timestamp":"2000-01-01T00:00:00.000000Z","level":"INFO",` +
			`"message":"changed","request_id":"r","source_version":1}],"jobs":["a"]}`)
		s.do("DELETE", "/objects/a?key=k", "")
		next(`{"state":[{"object_id":"a","key":"k","deleted":true}],"files":[{"object_id":"a","name":"f.txt","deleted":true}]}`)
		s.put("b", logScript)
		next(`{"objects":[{"object_id":"b","path":"b.lua","file":"b.lua","version":1,"home":"here"}]}`)
		s.do("DELETE", "/api/objects/b", "")
		next(`{"objects":[{"object_id":"b","deleted":true}]}`)
		began := time.Now()
		got, _ := changes.next()
		if strings.Contains(got.data, "reset") || !strings.Contains(got.data, `"stations":[{`) || time.Since(began) > heartbeatInterval {
			t.Errorf("got %+v after %v, want a heartbeat", got, time.Since(began))
		}
		s.stop()
		if got, _ := changes.next(); got.name != "end" || !strings.Contains(got.data, `"code":"stopping"`) {
			t.Errorf("got %+v, want an end event", got)
		}
	})
}

// TestClientsShareHeartbeat checks that clients share one cached heartbeat, which is expensive to compute.
func TestClientsShareHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", changingScript)
		calls := func() string {
			event, _ := s.follow(t, "/api/changes").next()
			_, after, _ := strings.Cut(event.data, `"stats":`)
			return after
		}
		first := calls()
		s.do("DELETE", "/objects/a?key=k", "")
		if again := calls(); again != first {
			t.Errorf("a client got\n%s\nand the next one\n%s", first, again)
		}
		time.Sleep(time.Second)
		if later := calls(); !strings.Contains(later, `"calls":1,`) {
			t.Errorf("a second later a client got %s", later)
		}
	})
}

// TestChangesAreBatched checks that frequent changes are batched into about five events per second.
func TestChangesAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", changingScript)
		changes := s.follow(t, "/api/changes?object=a")
		changes.next()
		go func() {
			for i := range 200 {
				s.do("POST", fmt.Sprintf("/objects/a?key=k&value=%d", i), "")
				time.Sleep(10 * time.Millisecond)
			}
		}()
		began, n := time.Now(), 0
		for got := (event{}); !strings.Contains(got.data, `"199"`); n++ {
			got, _ = changes.next()
		}
		if took := time.Since(began); n > 12 || took > 3*time.Second {
			t.Errorf("got %d events in %v, want at most 12 in 3s", n, took)
		}
	})
}

// TestSlowClientIsReset checks that a slow client receives a reset event that includes the time from which to reread the log.
func TestSlowClientIsReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls, times = 4, 4200 // more entries than the change buffer holds
		s := open(t, "a.lua", changingScript)
		changes := s.follow(t, "/api/changes?object=a&logs=true")
		changes.next()
		began := time.Now()
		for i := range calls {
			s.do("GET", fmt.Sprintf("/objects/a?times=%d&from=%d", times, i*times), "").want(t, 204, "")
		}
		for {
			got, more := changes.next()
			var c struct {
				Reset bool
				Since time.Time
			}
			if err := json.Unmarshal([]byte(got.data), &c); err != nil || !more {
				t.Fatalf("got %+v", got)
			}
			if !c.Reset {
				continue
			}
			if early := began.Sub(c.Since); early <= 0 || early > 2*time.Minute {
				t.Errorf("since is %v before the first missed entry, want between 0 and 2m", early)
			}
			return
		}
	})
}

// TestChangesParameters checks how valid and invalid parameters of /api/changes are parsed.
func TestChangesParameters(t *testing.T) {
	s := open(t, "a.lua", logScript)
	for _, c := range []struct {
		args args
		id   string // the Last-Event-ID header
		want observe.ChangesQuery
	}{
		{args{}, "", observe.ChangesQuery{}},
		{args{"object": "a,lib_b", "cursor": "c"}, "", observe.ChangesQuery{Objects: []id.Object{"a", "lib_b"}, Cursor: "c"}},
		{args{"cursor": "c"}, "header", observe.ChangesQuery{Cursor: "header"}},
		{args{"logs": "true", "level": "error", "q": "x", "request_id": "r", "cursor": "c"}, "", observe.ChangesQuery{
			Cursor: "c",
			Logs: &storage.LogsQuery{
				Levels: []storage.Level{storage.Error},
				Text:   "x",
				Fields: []storage.FieldFilter{{Name: "request_id", Value: "r"}},
				Limit:  storage.MaxPage,
			},
		}},
	} {
		x := bound[monitorHandler](s.Handler.(*frontend), &http.Request{Header: http.Header{"Last-Event-Id": {c.id}}})
		got, err := x.changesQuery(c.args)
		if diff := cmp.Diff(c.want, got); diff != "" || err != nil {
			t.Errorf("%q: error %v (-want +got):\n%s", c.args, err, diff)
		}
	}
	for query, code := range map[string]string{
		"object=": "bad_object_id", "object=a,,b": "bad_object_id", "object=a" + strings.Repeat(",a", maxFollowed): "bad_parameter",
		"logs=a": "bad_parameter", "level=error": "bad_parameter", "q=x": "bad_parameter", "name=x": "bad_parameter",
		"logs=true&level=LOUD": "bad_parameter", "logs=true&limit=1": "unknown_parameter", "logs=true&since=1": "unknown_parameter",
		"cursor=x": "bad_cursor", "cursor=here.1.2": "bad_cursor",
	} {
		s.do("GET", "/api/changes?"+query, "").wantError(t, 400, code)
	}
}
