//go:build slow || external || browser || soak

package httpapi_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// tableScript is the object that the table below calls.
const tableScript = `
object = { name = "of the table" }
function GET(request, call)
  local what = request.what
  if what == "echo" then
    return { a = call.query.a, b = call.query.b, note = call.headers["x-note"], cookie = call.headers.cookie or "none",
      path = call.path, roles = call.roles }
  elseif what == "html" then return "<p>ü</p>", 200, { ["Content-Type"] = "text/html; charset=utf-8" }
  elseif what == "bytes" then return "\0\255\r\nx", 200, { ["Content-Type"] = "application/octet-stream" }
  elseif what == "created" then return { id = 7 }, 201, { Location = "/objects/x?id=7", ["X-Note"] = "a, b" }
  elseif what == "fail" then state.set("lost", 1); fail(409, "taken", "It is taken: \"ü\".")
  elseif what == "teapot" then fail(418, "teapot", "No coffee.")
  elseif what == "bug" then error("boom")
  elseif what == "spin" then -- the fastest way to exhaust the step limit
    local s = ("x"):rep(2 ^ 20) while true do s:find(s, 1, true) end
  elseif what == "self" then local _, status = objects.call(call.object, "GET"); return status
  elseif what == "file" then return files.response(request.name) end
  return { count = state.get("count", 0) }
end
function POST(request, call)
  if #call.uploads > 0 then
    local names = {}
    for i, u in ipairs(call.uploads) do names[i] = u.name .. " " .. u.type .. " " .. files.put(request.prefix .. i, u).size end
    return names, 201
  end
  log.info("adding", { by = tonumber(request.by), deep = { 1, "x" } })
  return { count = state.incr("count", tonumber(request.by) or 1) }
end
function PUT(request, call)
  return call.body, 200, { ["Content-Type"] = "text/x-" .. #call.body }
end
function DELETE() state.set("b:1", { x = json.null }); state.set("b:2", "ü"); state.set("a", 1.5) end
function test_sum() assert(1 + 1 == 2) end
function test_wrong() log.info("before"); error("it is wrong") end
`

const tableScript2 = "function GET() return 2 end\n"

// sized returns n bytes whose pattern varies with the offset.
func sized(n int) string {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i*7 + i>>11)
	}
	return string(b)
}

func call(method, what string) apiRequest {
	return apiRequest{op: "call", object: "OBJ", method: method, query: [][2]string{{"what", what}}}
}

// row is one request and its expected response. Expected strings may be regular expressions, and OBJ stands for the object's ID.
type row struct {
	name   string
	req    apiRequest
	status int
	code   string
	want   string // the expected body, rows or error message
	check  func(t *testing.T, r apiResponse)
	kill   string // a plugin to kill first; the request waits until the plugin has restarted
}

// operations returns the rows in the order in which they must run.
func operations() []row {
	big := sized(9<<20 + 17)
	obj := func(do string, change func(*apiRequest)) apiRequest {
		q := apiRequest{op: do, object: "OBJ"}
		if change != nil {
			change(&q)
		}
		return q
	}
	with := func(q apiRequest, change func(*apiRequest)) apiRequest { change(&q); return q }
	upload := func(prefix string, files ...formFile) apiRequest {
		return apiRequest{op: "call", object: "OBJ", method: "POST", form: [][2]string{{"prefix", prefix}}, files: files}
	}
	equals := func(what string, got func(apiResponse) any, want any) func(*testing.T, apiResponse) {
		return func(t *testing.T, r apiResponse) {
			if d := cmp.Diff(want, got(r)); d != "" {
				t.Errorf("%s (-want +got):\n%s", what, d)
			}
		}
	}
	media := func(want string) func(*testing.T, apiResponse) {
		return equals("the type", func(r apiResponse) any { return r.Media }, want)
	}
	allow := equals("the methods", func(r apiResponse) any { slices.Sort(r.Allow); return r.Allow }, []string{
		"DELETE", "GET", "HEAD", "OPTIONS", "POST", "PUT",
	})
	return []row{
		{name: "a call", req: call("GET", ""), status: 200, want: `{"count":0}`, check: media("application/json")},
		{name: "a call with a form",
			req: apiRequest{op: "call", object: "OBJ", method: "POST", form: [][2]string{{"by", "9"}, {"by", "2"}}}, status: 200,
			want: `{"count":2}`},
		{name: "a call with JSON", req: apiRequest{op: "call", object: "OBJ", method: "POST", media: "application/json", body: `{"by":3}`},
			status: 200, want: `{"count":5}`},
		{name: "query and headers", req: with(call("GET", "echo"), func(q *apiRequest) {
			q.query = append(q.query, [2]string{"a", "1"}, [2]string{"b", "x & y=ü"}, [2]string{"a", "2"})
			q.header = [][2]string{{"x-note", "one"}, {"X-Note", "two"}, {"cookie", "secret"}}
		}), status: 200,
			want: `{"a":["1","2"],"b":["x & y=ü"],"cookie":"none","note":"one, two","path":"/objects/OBJ","roles":["operator"]}`},
		{name: "text", req: apiRequest{op: "call", object: "OBJ", method: "PUT", media: "text/plain", body: "a\r\nü"},
			status: 200, want: "a\r\nü", check: media("text/x-5")},
		{name: "bytes", req: apiRequest{op: "call", object: "OBJ", method: "PUT", media: "application/x-bytes", body: "\x00\xff{"},
			status: 200, check: equals("the bytes", func(r apiResponse) any { return r.Body }, "\x00\xff{")},
		{name: "a 1 MiB body", req: apiRequest{op: "call", object: "OBJ", method: "PUT", media: "application/x-bytes", body: big[:1<<20]},
			status: 200, check: equals("the bytes", func(r apiResponse) any { return r.Body == big[:1<<20] }, true)},
		{name: "a body that is too large",
			req: apiRequest{op: "call", object: "OBJ", method: "PUT", media: "application/x-bytes", body: big[:8<<20+1]}, status: 413,
			code: "too_large"},
		{name: "an empty response", req: call("DELETE", ""), status: 204},
		{name: "HEAD", req: call("HEAD", "html"), status: 200, check: media("text/html; charset=utf-8")},
		{name: "OPTIONS", req: call("OPTIONS", ""), status: 204},
		{name: "a missing handler", req: call("PATCH", ""), status: 405, code: "method_not_allowed", check: allow},
		{name: "HTML", req: call("GET", "html"), status: 200, want: "<p>ü</p>", check: media("text/html; charset=utf-8")},
		{name: "a binary response", req: call("GET", "bytes"),
			status: 200, check: equals("the bytes", func(r apiResponse) any { return r.Body }, "\x00\xff\r\nx")},
		{name: "status and headers", req: call("GET", "created"),
			status: 201, want: `{"id":7}`,
			check: equals("the headers", func(r apiResponse) any { return r.Location + " " + r.Note }, "/objects/x?id=7 a, b")},
		{name: "fail", req: call("GET", "fail"), status: 409, code: "taken", want: `It is taken: "ü".`},
		{name: "fail with any status", req: call("GET", "teapot"), status: 418, code: "teapot", want: "No coffee."},
		{name: "a bug", req: call("GET", "bug"),
			status: 500, code: "script_failed", want: ".*\\.lua:13: boom",
			check: equals("line and traceback", func(r apiResponse) any { return fmt.Sprint(r.Line, r.Traced) }, "13 true")},
		{name: "too many steps", req: call("GET", "spin"), status: 500, code: "step_limit", want: ".*steps.*"},
		{name: "an object that calls itself", req: call("GET", "self"), status: 200, want: "508"},
		{name: "malformed JSON", req: apiRequest{op: "call", object: "OBJ", method: "POST", media: "application/json", body: `{"by":`},
			status: 400, code: "bad_json"},
		{name: "a missing object", req: apiRequest{op: "call", object: "OBJ-none", method: "GET"},
			status: 404, code: "not_found", want: ".*OBJ-none.*"},
		{name: "an invalid ID", req: apiRequest{op: "call", object: "Not/An Id", method: "GET"}, status: 400, code: "bad_object_id"},
		{name: "this station", req: with(call("GET", ""), func(q *apiRequest) { q.object = "OBJ@station1" }),
			status: 200, want: `{"count":5}`},
		{name: "an unknown station", req: with(call("GET", ""), func(q *apiRequest) { q.object = "OBJ@mars" }),
			status: 404, code: "no_such_station"},

		{name: "state", req: obj("state", nil),
			status: 200,
			want:   `[{"key":"a","value":1.5},{"key":"b:1","value":{"x":null}},{"key":"b:2","value":"ü"},{"key":"count","value":5}]`},
		{name: "state by prefix", req: obj("state", func(q *apiRequest) { q.prefix = "b:" }),
			status: 200, want: `[{"key":"b:1","value":{"x":null}},{"key":"b:2","value":"ü"}]`},
		{name: "one key", req: obj("state", func(q *apiRequest) { q.key = "count" }), status: 200, want: `[{"key":"count","value":5}]`},
		{name: "a missing key", req: obj("state", func(q *apiRequest) { q.key = "lost" }), status: 404, code: "no_such_key"},
		{name: "the first page of state", req: obj("state", func(q *apiRequest) { q.limit = 3 }),
			status: 200, check: equals("has a next page", func(r apiResponse) any { return r.Next != "" }, true)},
		{name: "an invalid limit", req: obj("state", func(q *apiRequest) { q.limit = 1001 }), status: 400, code: "bad_parameter"},
		{name: "state of a missing object", req: apiRequest{op: "state", object: "OBJ-none"}, status: 404, code: "not_found"},
		{name: "the log, oldest first", req: obj("logs", func(q *apiRequest) { q.oldest, q.limit, q.levels = true, 2, []string{"INFO"} }),
			status: 200,
			want: `[{"by":2,"deep":[1,"x"],"level":"INFO","message":"adding","source_version":1},` +
				`{"by":3,"deep":[1,"x"],"level":"INFO","message":"adding","source_version":1}]`},
		{name: "errors in the log", req: obj("logs", func(q *apiRequest) { q.levels, q.limit = []string{"ERROR"}, 1 }),
			status: 200, want: `\[{"code":"step_limit",.*"level":"ERROR".*}\]`},
		{name: "an invalid cursor", req: obj("logs", func(q *apiRequest) { q.cursor = "none" }), status: 400, code: "bad_cursor"},
		{name: "the source", req: obj("source", nil),
			status: 200, want: `\[{"code":"\\nobject = .*","hash":"[0-9a-f]{64}","object":"OBJ","version":1}\]`},
		{name: "tests", req: obj("test", nil),
			status: 200,
			want: `\[{"log":0,"name":"test_sum","outcome":"passed"},` +
				`{"code":"script_failed","line":\d+,"log":1,"name":"test_wrong",` +
				`"outcome":"failed","reason":".*it is wrong","traceback":".*"}\]`},

		{name: "a source that does not load", req: obj("publish", func(q *apiRequest) { q.code = "x = 1\nfunction (" }),
			status: 422, code: "source_invalid", check: equals("the line", func(r apiResponse) any { return r.Line }, 2)},
		{name: "a save with a stale If-Match",
			req: obj("publish", func(q *apiRequest) { q.code, q.ifMatch = tableScript2, strings.Repeat("0", 64) }), status: 412,
			code: "precondition_failed"},
		{name: "a new version",
			req: obj("publish", func(q *apiRequest) { q.code, q.author, q.message = tableScript2, "ada ü", "less\nis more" }), status: 200,
			want: `[{"version":2}]`},
		{name: "a call to the new version", req: call("GET", ""), status: 200, want: "2"},
		{name: "the versions", req: obj("versions", nil),
			status: 200,
			want:   `\[{"author":"operator","hash":"` + hash(tableScript2) + `","message":"less\\nis more","version":2},{.*"version":1}\]`},
		{name: "one version", req: obj("version", func(q *apiRequest) { q.version = 2 }),
			status: 200, want: `\[{"author":"operator","code":"function GET\(\) return 2 end\\n",.*"version":2}\]`},
		{name: "no such version", req: obj("version", func(q *apiRequest) { q.version = 9 }), status: 404, code: "no_such_version"},
		{name: "version 0", req: obj("version", nil), status: 400, code: "bad_version"},
		{name: "a rollback to a missing version", req: obj("rollback", func(q *apiRequest) { q.version = 9 }),
			status: 404, code: "no_such_version"},
		{name: "a rollback", req: obj("rollback", func(q *apiRequest) { q.version, q.author = 1, "ada" }),
			status: 200, want: `[{"version":3}]`},
		{name: "a diff", req: obj("diff", func(q *apiRequest) { q.version, q.to = 2, 3 }),
			status: 200,
			want:   `\[{"text":"--- OBJ.lua\\tversion 2\\n\+\+\+ OBJ.lua\\tversion 3\\n@@ .*\\n-function GET\(\) return 2 end\\n.*"}\]`},
		{name: "a diff with a missing version", req: obj("diff", func(q *apiRequest) { q.version, q.to = 2, 9 }),
			status: 404, code: "no_such_version"},
		{name: "metadata", req: obj("metadata", nil),
			status: 200,
			want: `\[{"declared":{"name":"of the table"},"entries":\d+,"hash":"[0-9a-f]{64}","keys":\["a","b:1","b:2","count"\],` +
				`"methods":\[.*\],"object":"OBJ","path":"OBJ.lua","version":3,"versions":3}\]`},
		{name: "the objects", req: apiRequest{op: "objects", prefix: "OBJ"},
			status: 200, want: `[{"file":"OBJ.lua","object":"OBJ","path":"OBJ.lua","version":3}]`},

		{name: "files", req: upload("s", formFile{"f", `C:\dir\a b.txt`, "text/plain", "one\r\n--"}, formFile{"f", "empty", "", ""}),
			status: 201, want: `["a b.txt text/plain 7","empty  0"]`},
		{name: "a large file", req: upload("large", formFile{"f", "large.bin", "application/x-large", big}),
			status: 201, want: fmt.Sprintf(`["large.bin application/x-large %d"]`, len(big))},
		{name: "downloading the large file",
			req: with(call("GET", "file"), func(q *apiRequest) { q.query = append(q.query, [2]string{"name", "large1"}) }), status: 200,
			check: func(t *testing.T, r apiResponse) {
				if r.Body != big || r.FileHash != hash(big) || r.Media != "application/x-large" {
					t.Errorf("got %d bytes of type %q with hash %s, want the uploaded file", len(r.Body), r.Media, r.FileHash)
				}
			}},
		{name: "a missing file",
			req: with(call("GET", "file"), func(q *apiRequest) { q.query = append(q.query, [2]string{"name", "none"}) }), status: 404,
			code: "no_such_file"},
		{name: "an operator's file",
			req: obj("put_file", func(q *apiRequest) { q.name, q.media, q.body = "ü &%2F.bin", "application/x-large", big }), status: 201,
			want: fmt.Sprintf(`[{"hash":"%s","name":"ü &%%2F.bin","size":%d,"type":"application/x-large"}]`, hash(big), len(big))},
		{name: "downloading the operator's file", req: obj("file", func(q *apiRequest) { q.name = "ü &%2F.bin" }),
			status: 200, check: func(t *testing.T, r apiResponse) {
				if r.Body != big || r.FileHash != hash(big) || r.Media != "application/x-large" {
					t.Errorf("got %d bytes of type %q with hash %s, want the uploaded file", len(r.Body), r.Media, r.FileHash)
				}
			}},
		{name: "replacing a file with a stale If-Match",
			req:    obj("put_file", func(q *apiRequest) { q.name, q.body, q.ifMatch = "ü &%2F.bin", "x", strings.Repeat("0", 64) }),
			status: 412, code: "precondition_failed"},
		{name: "replacing a file", req: obj("put_file", func(q *apiRequest) {
			q.name, q.media, q.body, q.ifMatch = "ü &%2F.bin", "text/plain", "less", hash(big)
		}), status: 200,
			want: `[{"hash":"` + hash("less") + `","name":"ü &%2F.bin","size":4,"type":"text/plain"}]`},
		{name: "an invalid file name", req: obj("put_file", func(q *apiRequest) { q.name, q.body = "a/../b", "x" }),
			status: 400, code: "bad_file_name"},
		{name: "an operator's file for a missing object", req: apiRequest{op: "put_file", object: "OBJ-none", name: "x", body: "x"},
			status: 404, code: "not_found"},
		{name: "the first file", req: obj("files", func(q *apiRequest) { q.limit = 1 }),
			status: 200, want: `\[{.*"name":"large1",.*}\]`,
			check: equals("has a next page", func(r apiResponse) any { return r.Next != "" }, true)},
		{name: "files by prefix", req: obj("files", func(q *apiRequest) { q.prefix = "s" }),
			status: 200,
			want: `\[{"hash":"[0-9a-f]{64}","name":"s1","size":7,"type":"text/plain"},` +
				`{.*"name":"s2","size":0,"type":"application/octet-stream"}\]`},
		{name: "deleting a file", req: obj("delete_file", func(q *apiRequest) { q.name = "ü &%2F.bin" }),
			status: 200, want: `[{"deleted":"ü &%2F.bin"}]`},
		{name: "deleting the file again", req: obj("delete_file", func(q *apiRequest) { q.name = "ü &%2F.bin" }),
			status: 404, code: "no_such_file"},
		{name: "a deleted file", req: obj("file", func(q *apiRequest) { q.name = "ü &%2F.bin" }), status: 404, code: "no_such_file"},
		{name: "setting a key", req: obj("set_state", func(q *apiRequest) { q.key, q.body = "set &=ü", ` [1.50, {"a": null}] ` }),
			status: 200, want: `[{"set":"set &=ü"}]`},
		{name: "reading the key back", req: obj("state", func(q *apiRequest) { q.key = "set &=ü" }),
			status: 200, want: `[{"key":"set &=ü","value":[1.5,{"a":null}]}]`},
		{name: "a value that cannot be stored", req: obj("set_state", func(q *apiRequest) { q.key, q.body = "k", `{"a":[1e300]}` }),
			status: 422, code: "bad_value", want: `The value cannot be stored: value.a\[1\]: .*`},
		{name: "a value that is too large",
			req: obj("set_state", func(q *apiRequest) { q.key, q.body = "k", `"`+strings.Repeat("x", 256<<10)+`"` }), status: 413,
			code: "value_limit"},
		{name: "a key for a missing object", req: apiRequest{op: "set_state", object: "OBJ-none", key: "k", body: "1"},
			status: 404, code: "not_found"},
		{name: "deleting a key", req: obj("delete_state", func(q *apiRequest) { q.key = "set &=ü" }),
			status: 200, want: `[{"deleted":"set &=ü"}]`},
		{name: "deleting a missing key", req: obj("delete_state", func(q *apiRequest) { q.key = "set &=ü" }),
			status: 404, code: "no_such_key"},
		{name: "the status", req: obj("status", nil),
			status: 200,
			want:   `\[{"condition":"normal","object":"OBJ","queued":0,"retries":0,"running":false,"usage":{.*"state":.*},"warm":true}\]`},
		{name: "the log of operator changes", req: obj("logs", func(q *apiRequest) { q.levels, q.limit = []string{"INFO"}, 1 }),
			status: 200, want: `[{"by":"operator","key":"set &=ü","level":"INFO","message":"state deleted"}]`},

		{name: "a file for a missing object",
			req: with(upload("s", formFile{"f", "a", "", "x"}), func(q *apiRequest) { q.object = "OBJ-none" }), status: 404,
			code: "not_found"},
		{name: "a file for a missing handler",
			req: with(upload("s", formFile{"f", "a", "", "x"}), func(q *apiRequest) { q.method = "PATCH" }), status: 405,
			code: "method_not_allowed", check: allow},

		{name: "the plugins", req: apiRequest{op: "plugins"},
			status: 200, want: `\[{"healthy":true,"kind":"storage","name":"tsv",.*"name":"http",.*\]`},
		{name: "the storage plugin is killed", kill: "storage-tsv", req: call("GET", ""), status: 200, want: `{"count":5}`},
		{name: "a commit after the restart", req: apiRequest{op: "call", object: "OBJ", method: "POST", form: [][2]string{{"by", "1"}}},
			status: 200, want: `{"count":6}`},
		{name: "a transport is killed", kill: "transport-http", req: call("GET", ""), status: 200, want: `{"count":6}`},
		{name: "deleting the object with a stale If-Match", req: obj("delete", func(q *apiRequest) { q.ifMatch = strings.Repeat("0", 64) }),
			status: 412, code: "precondition_failed"},
		{name: "deleting the object", req: obj("delete", nil), status: 200, want: `[{"deleted":"OBJ"}]`},
		{name: "a call after the deletion", req: call("GET", ""), status: 404, code: "not_found"},
		{name: "health", req: apiRequest{op: "health"}, status: 200, want: `\[{"name":"plugins",.*}\]`},
	}
}

func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// TestOperations exercises the operations of the HTTP API on one object.
func TestOperations(t *testing.T) {
	t.Parallel()
	work := t.TempDir()
	for file, text := range map[string]string{
		"station.hcl":          "transport \"http\" {\n  listen = \"127.0.0.1:0\"\n}\n",
		"scripts/by-table.lua": tableScript,
	} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(work, file)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(work, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "serve")
	cmd.Dir = work
	cmd.Env = append(os.Environ(), stationtest.CallTimeVariable+"=") // one case exceeds the step limit
	s := stationtest.Launch(t, cmd)

	rows := operations()
	if len(rows) < 40 {
		t.Errorf("the table has %d rows", len(rows))
	}
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	client := &http.Client{
		Timeout:       stationtest.Patience,
		Transport:     &http.Transport{DisableKeepAlives: true, ExpectContinueTimeout: stationtest.Patience},
		CheckRedirect: noRedirect,
	}
	runRows(t, s, apiClient{client, s.URL}, "by-table", rows)
	s.Shutdown()
}

// runRows sends each row's request to the given object, and checks the responses.
func runRows(t *testing.T, s *stationtest.Station, by apiClient, object string, rows []row) {
	t.Helper()
	for _, r := range rows {
		r.req.object = strings.ReplaceAll(r.req.object, "OBJ", object)
		r.req.prefix = strings.ReplaceAll(r.req.prefix, "OBJ", object)
		r.req.files = slices.Clone(r.req.files)
		if r.kill != "" {
			killed := s.PluginPID(r.kill)
			if err := syscall.Kill(killed, syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			testenv.Until(t, r.kill+" has restarted", func() bool { now := s.PluginPID(r.kill); return now != 0 && now != killed })
			testenv.Until(t, "the station is ready", func() bool { return by.send(t, apiRequest{op: "ready"}).Status == http.StatusOK })
		}
		got := by.send(t, r.req)
		for _, text := range []*string{&got.Message, &got.Body, &got.Rows} {
			*text = strings.ReplaceAll(*text, object, "OBJ")
		}
		found := got.Body + got.Rows
		if got.Code != "" {
			found = got.Message
		}
		name, pattern := r.name, strings.ReplaceAll("(?s)^("+r.want+")$", "\r", `\r`)
		if got.Lost != "" || got.Status != r.status || got.Code != r.code || got.Station != "station1" {
			t.Errorf("%s: got %d %q %.500q from station %q, want %d %q %q%s",
				name, got.Status, got.Code, found, got.Station, r.status, r.code, r.want, got.Lost)
		} else if r.want != "" && found != r.want && !regexp.MustCompile(pattern).MatchString(found) {
			t.Errorf("%s: got %.2000s\nwant %s", name, found, r.want)
		}
		if r.check != nil {
			t.Run(name, func(t *testing.T) { r.check(t, got) })
		}
	}
}
