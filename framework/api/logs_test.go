package api

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/sdk/storage"
)

// logging is a script that writes two log entries.
const logging = `
function GET()
  state.set("k", { z = 1, a = "<" })
  state.set("l", 5)
  log.info("<m>")
  log.error("<m>", { z = { 1, 2 }, level = "DEBUG", entry_id = 1, message = "other", timestamp = 0, a = "<" })
end`

// TestReads checks the exact JSON that the read operations return.
func TestReads(t *testing.T) { synctest.Test(t, reads) }

func reads(t *testing.T) {
	s := open(t, "a/b.lua", logging, "c.lua", "return '<'")
	s.do("GET", "/objects/a_b", "", "X-Request-Id: r")
	s.do("PUT", "/api/objects/a_b/state?key=l", "9007199254740992")
	s.do("PUT", "/api/objects/c/files/f", "x", "Content-Type: text/plain")
	const now = "2000-01-01T00:00:00.000000Z"
	hash := storage.Hash([]byte("return '<'"))
	const first = `{"entry_id":"here.1.1","timestamp":"` + now + `","level":"INFO","message":"<m>","request_id":"r","source_version":1}`
	const second = `{"entry_id":"here.1.2","timestamp":"` + now + `","level":"ERROR","message":"<m>","a":"<",` +
		`"request_id":"r","source_version":1,"z":[1,2]}`
	const source = `{"status":"ok","object_id":"c","source":"return '<'","version":1,"hash":"`
	const objectAB = `{"object_id":"a_b","path":"a/b.lua","file":"b.lua","version":1}`
	const objectC = `{"object_id":"c","path":"c.lua","file":"c.lua","version":1}`
	version := `{"version_id":1,"timestamp":"` + now + `","author":"station","message":"Read from c.lua","hash":"` + hash + `"`
	file := `{"name":"f","size":1,"type":"text/plain","hash":"` + storage.Hash([]byte("x")) + `","time":"` + now + `"}`
	for target, want := range map[string]string{
		"/api/objects":                 `{"status":"ok","objects":[` + objectAB + `,` + objectC + `],"count":2}`,
		"/api/objects?limit=1":         `{"status":"ok","objects":[` + objectAB + `],"count":1,"next_cursor":"a_b"}`,
		"/api/objects?cursor=a_b":      `{"status":"ok","objects":[` + objectC + `],"count":1}`,
		"/api/objects?prefix=x":        `{"status":"ok","objects":[],"count":0}`,
		"/api/objects/c/source":        source + hash + `"}`,
		"/api/objects/c@here/source":   source + hash + `"}`,
		"/api/objects/c/versions":      `{"status":"ok","object_id":"c","versions":[` + version + `}],"count":1}`,
		"/api/objects/c/versions/1":    `{"status":"ok","object_id":"c","version":` + version + `,"content":"return '<'"}}`,
		"/api/objects/c/files":         `{"status":"ok","object_id":"c","files":[` + file + `],"count":1}`,
		"/api/objects/a_b/state":       `{"status":"ok","object_id":"a_b","state":{"k":{"a":"<","z":1},"l":9007199254740992}}`,
		"/api/objects/a_b/state?key=l": `{"status":"ok","object_id":"a_b","state":{"l":9007199254740992}}`,
		"/api/objects/a_b/state?limit=1": `{"status":"ok","object_id":"a_b","state":{"k":{"a":"<","z":1}},` +
			`"next_cursor":"` + cursorOf("k") + `"}`,
		"/api/objects/c/state":                    `{"status":"ok","object_id":"c","state":{}}`,
		"/api/objects/a_b/logs?limit=1&order=asc": `{"status":"ok","object_id":"a_b","logs":[` + first + `],"count":1,"next_cursor":"`,
		"/api/objects/a_b/logs?q=m&level=error":   `{"status":"ok","object_id":"a_b","logs":[` + second + `],"count":1}`,
		"/api/logs?a=%3C":                         `{"status":"ok","logs":[{"object_id":"a_b",` + second[1:] + `],"count":1}`,
		"/api/objects/a_b/logs?level=debug":       `{"status":"ok","object_id":"a_b","logs":[],"count":0}`,
		"/api/objects/c/status": `{"status":"ok","object_id":"c","running":false,"queued":0,` +
			`"warm":true,"retries":0,"condition":"normal","home":"here","replicas":[],` +
			`"usage":{"file_count":{"used":1,"limit":100000},` +
			`"state":{"used":0,"limit":268435456},"total_file_size":{"used":1,"limit":1073741824}}}`,
	} {
		got := s.do("GET", target, "")
		if got.StatusCode != 200 || got.Header.Get("Content-Type") != "application/json" {
			t.Errorf("%s got %d %v", target, got.StatusCode, got.Header)
		}
		if !strings.HasPrefix(got.body, want) || strings.HasSuffix(want, "}") && got.body != want+"\n" {
			t.Errorf("%s (-want +got):\n%s", target, cmp.Diff(want+"\n", got.body))
		}
	}
}

// TestLogParameters checks how log query parameters are converted to a storage query. Unknown parameters and parameters that
// start with "field." become field filters.
func TestLogParameters(t *testing.T) {
	s := open(t, "a.lua", echo)
	at := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	unix := strconv.FormatInt(at.Unix(), 10)
	field := func(pairs ...string) (list []storage.FieldFilter) {
		for i := 0; i < len(pairs); i += 2 {
			list = append(list, storage.FieldFilter{Name: pairs[i], Value: pairs[i+1]})
		}
		return list
	}
	for query, want := range map[string]storage.LogsQuery{
		"":                                 {},
		"&q=a+b&q=Ü":                       {Text: "Ü"},
		"&since=2026-01-31T12:00:00Z":      {Since: at},
		"&since=2026-01-31t12:00:00z":      {Since: at},
		"&since=2026-01-31+12:00:00Z":      {Since: at},
		"&since=2026-01-31T13:00:00+01:00": {Since: at},
		"&since=2026-01-31T13:00:00%2B01:00&until=2026-01-31T11:00:00.000001-01:00": {Since: at, Until: at.Add(time.Microsecond)},
		"&since=" + unix + "&until=" + unix + ".25":                                 {Since: at, Until: at.Add(time.Second / 4)},
		"&since=0":                       {Since: time.UnixMicro(1).UTC()},
		"&user=ann&n=1&user=eve":         {Fields: field("n", "1", "user", "eve")},
		"&field.level=x&level=info":      {Levels: []storage.Level{storage.Info}, Fields: field("level", "x")},
		"&field.state=true&field.file=a": {Fields: field("file", "a", "state", "true")},
		"&state=no&field.user=a&user=b":  {Fields: field("state", "no", "user", "a")},
		"&field.field.x=&field.=y":       {Fields: field("", "y", "field.x", "")},
		"&order=asc&limit=1000":          {Oldest: true, Limit: 1000},
	} {
		want.Object = "a"
		if want.Limit == 0 {
			want.Limit = 100
		}
		if got := s.do("GET", "/api/objects/a/logs?"+query, ""); got.StatusCode != 200 {
			t.Fatalf("%q: got %d %s", query, got.StatusCode, got.body)
		}
		last := *s.store.lastLogsQuery.Load()
		last.Since, last.Until = last.Since.UTC(), last.Until.UTC()
		if diff := cmp.Diff(want, last); diff != "" {
			t.Errorf("%q (-want +got):\n%s", query, diff)
		}
	}
	many := ""
	for i := range storage.MaxFields + 1 {
		many += "&f" + itoa(i) + "=x"
	}
	s.do("GET", "/api/objects/a/logs?"+many, "").wantError(t, 400, "bad_field")
	s.do("GET", "/api/objects/a/logs?cursor=x", "").wantError(t, 400, "bad_cursor")
	for _, name := range []string{"message", "timestamp", "entry_id"} {
		got := s.do("GET", "/api/objects/a/logs?"+name+"=1", "")
		got.wantError(t, 400, "unknown_parameter")
		if !strings.Contains(got.body, `\"`+name+`\"`) {
			t.Errorf("the error does not name %s: %s", name, got.body)
		}
	}
}
