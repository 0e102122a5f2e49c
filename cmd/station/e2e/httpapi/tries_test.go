package httpapi_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/scripts"
	"github.com/dbbasic/station/sdk/testenv"
)

var tryCount = testenv.Size(20, 200) // random calls in TestTries

// TestTries makes random calls of the bundled objects, and of drafts of them, first as a try and then for real. The try
// changes nothing that anybody can see, and says what the real call answers and changes.
func TestTries(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	if err := os.CopyFS(folder, scripts.Files); err != nil {
		t.Fatal(err)
	}
	if err := stationtest.WriteNew(filepath.Join(folder, "night.lua"), nightScript); err != nil {
		t.Fatal(err)
	}
	data := t.TempDir()
	cmd := stationtest.ServeCommand(t, folder, data)
	config := filepath.Join(t.TempDir(), "station.hcl")
	if err := stationtest.WriteNew(config, "transport \"http\" {\n  listen = \"127.0.0.1:0\"\n  serves = \"objects\"\n  rate = 0\n}\n"); err != nil {
		t.Fatal(err)
	}
	cmd.Args = append(cmd.Args, "--config", config)
	cmd.Args = append(cmd.Args, "--no-jobs") // else they would run between two looks at the station
	s := stationtest.Launch(t, cmd)
	v := &tries{Station: s, data: data, chance: testenv.Rand(t), client: stationtest.LoopbackClient(), known: map[string]string{}, keys: map[string]string{}}
	v.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	transport, _ := v.client.Transport.(*http.Transport)
	transport.DisableCompression, transport.DisableKeepAlives = true, false
	t.Cleanup(transport.CloseIdleConnections)
	v.all = v.objects()
	for n := range tryCount {
		v.compare(n, v.next())
		if t.Failed() {
			break
		}
	}
	stationtest.Until(t, "no upload is left", func() bool { return len(v.uploads()) == 0 })
	s.Shutdown()
}

// nightScript does what no bundled script does: it has jobs and errors, and reads its log.
const nightScript = `
object = { access = "public", schedules = { { cron = "0 3 1 1 *", run = "count" } } }
function GET(request, call)
  call.cookies.seen = "yes"
  local logged = #log.query{ limit = 10 }
  return { n = state.get("n", 0), logged = logged, ip = call.ip, user = call.user, roles = call.roles, host = call.host, path = call.path }, 200, { ETag = '"' .. state.get("n", 0) .. '"' }
end
function POST(request)
  local n = state.incr("n")
  schedule.after(86400 + n, "count", { n = n }, { name = "later" })
  http.send{ url = "https://example.com/", body = "n=" .. n }
  files.put("all.txt", (files.exists("all.txt") and files.get("all.txt") or "") .. n .. "\n")
  log.info("noted", { n = n })
  if n % 3 == 0 then error("three is too much") end
  return files.response("all.txt")
end
function DELETE() files.delete("all.txt") schedule.cancel("later") fail(410, "over", "It is over.") end
function count() end`

// tries is a station whose calls are tried first.
type tries struct {
	*stationtest.Station
	data   string
	all    []string // objects
	chance *rand.Rand
	client *http.Client
	known  map[string]string // from real answers: a cookie, a link, an ETag
	keys   map[string]string // of all objects, with their values, as the last real call left them
}

// attempt is a request to the site of an object.
type attempt struct {
	object, method, path string
	header               map[string]string
	body                 []byte
	visitor, draft       bool
}

func (a *attempt) String() string {
	return fmt.Sprintf("%s %s%s %v %.200q visitor=%v draft=%v", a.method, a.object, a.path, a.header, a.body, a.visitor, a.draft)
}

// triedAnswer is what POST /api/try says.
type triedAnswer struct {
	Version  int
	Response struct {
		Status  int
		Headers map[string]string
		Body    string
		Bytes   []byte `json:"body_base64"`
	}
	State []struct {
		Object string `json:"object_id"`
		Key    string
		After  json.RawMessage
	}
}

// compare tries a request, and then makes it.
func (v *tries) compare(n int, a *attempt) {
	v.T.Helper()
	draft := v.draftOf(a, n)
	objects := []string{a.object, called, v.one(v.all...)}
	if n%25 == 0 {
		objects = v.all
	}
	before := v.everything(objects)
	tried := v.try(a, draft)
	if after := v.everything(objects); !maps.Equal(after, before) {
		for what := range after {
			if after[what] != before[what] {
				v.T.Errorf("%d: %v, as a try, has changed %s from\n%s\nto\n%s", n, a, what, before[what], after[what])
			}
		}
	}
	if draft != nil {
		v.send("PUT", "/api/objects/"+a.object+"/source", draft)
	}
	r := v.call(a)
	want, got := answerText(r), triedText(tried)
	if got != want {
		v.T.Errorf("%d: %v, as a try, would answer\n%s\nand really answers\n%s", n, a, got, want)
	}
	old := v.keys
	if v.keys = v.states(a.object); changedKeys(tried) != newKeys(old, v.keys) {
		v.T.Errorf("%d: %v, as a try, would change\n%s\nand really changes\n%s", n, a, changedKeys(tried), newKeys(old, v.keys))
	}
	var source struct{ Version int }
	if v.GetJSON("/api/objects/"+a.object+"/source", &source); tried.Version != source.Version && tried.Version > 0 { // none runs if the body is refused
		v.T.Errorf("%d: %v was tried on version %d and made on %d", n, a, tried.Version, source.Version)
	}
	v.learn(a, r)
}

// draftOf gives a mended source of the object: GET and POST say which one it is.
func (v *tries) draftOf(a *attempt, n int) map[string]any {
	if !a.draft {
		return nil
	}
	var source struct{ Source string }
	v.GetJSON("/api/objects/"+a.object+"/source", &source)
	mended, _, _ := strings.Cut(source.Source, "\n-- mended\n")
	mended += fmt.Sprintf(`
-- mended
if object.error_page then object.error_page = "<p>{{message}} (%d)" end
for _, method in ipairs{ "GET", "POST" } do
  local old = _G[method]
  if old then
    _G[method] = function(request, call)
      state.set("mended", %[1]d)
      local answer, status, headers = old(request, call)
      if type(answer) == "table" then answer.mended = %[1]d end
      return answer, status, headers
    end
  end
end
`, n)
	return map[string]any{"code": mended}
}

func (v *tries) try(a *attempt, draft map[string]any) (tried triedAnswer) {
	header := maps.Clone(a.header)
	if header == nil {
		header = map[string]string{}
	}
	header["User-Agent"] = "tries"
	sent := map[string]any{"object_id": a.object, "method": a.method, "path": a.path, "headers": header, "visitor": a.visitor}
	if a.body != nil {
		sent["body_base64"] = a.body
	}
	if draft != nil {
		sent["draft"] = draft
	}
	if err := json.Unmarshal(v.send("POST", "/api/try", sent), &tried); err != nil {
		v.T.Fatal(err)
	}
	return tried
}

// send sends JSON to the station's API, which must take it.
func (v *tries) send(method, path string, what any) []byte {
	v.T.Helper()
	text, err := json.Marshal(what)
	if err != nil {
		v.T.Fatal(err)
	}
	r := v.do(method, v.URL+path, map[string]string{"Content-Type": "application/json"}, text)
	if r.Status != http.StatusOK {
		v.T.Fatalf("%s %s: %v", method, path, r)
	}
	return []byte(r.Body)
}

// call makes a request at the object's site.
func (v *tries) call(a *attempt) stationtest.Response {
	header := maps.Clone(a.header)
	if header == nil {
		header = map[string]string{}
	}
	header["User-Agent"] = "tries"
	header["Host"] = strings.TrimPrefix(stationtest.SiteURL(a.object, v.URL), "http://") // as in a try
	if a.visitor {
		return v.do(a.method, v.PublicURL+a.path, header, a.body)
	}
	return v.do(a.method, v.URL+a.path, header, a.body)
}

func (v *tries) do(method, url string, header map[string]string, body []byte) stationtest.Response {
	v.T.Helper()
	req, err := http.NewRequestWithContext(v.T.Context(), method, url, bytes.NewReader(body))
	if err != nil {
		v.T.Fatal(err)
	}
	req.Host = header["Host"]
	for name, value := range header {
		req.Header.Set(name, value)
	}
	resp, err := v.client.Do(req)
	if err != nil {
		v.T.Fatal(err)
	}
	text, err := io.ReadAll(resp.Body)
	if closeErr := resp.Body.Close(); err != nil || closeErr != nil {
		v.T.Fatal(err, closeErr)
	}
	return stationtest.Response{Status: resp.StatusCode, Header: resp.Header, Body: string(text)}
}

// look gives what the station says at a path.
func (v *tries) look(path string) string { return v.do("GET", v.URL+path, nil, nil).Body }

func (v *tries) objects() (all []string) {
	var list struct {
		Objects []struct {
			ID string `json:"object_id"`
		}
	}
	v.GetJSON("/api/objects", &list)
	for _, o := range list.Objects {
		all = append(all, o.ID)
	}
	return all
}

// called is the object that others call.
const called = "basics_counter"

// figuresOfCalls are those of /metrics that calls change. The others are about processes, connections and disks.
var figuresOfCalls = regexp.MustCompile(`(?m)^station_(call|commit|vms|warm_bytes|script|storage_journal_written).*$`)

// everything gives what people can see of the station, and all of some objects. Their exports come first: they wait for an object's
// last call.
func (v *tries) everything(objects []string) map[string]string {
	v.T.Helper()
	all := map[string]string{}
	for _, o := range objects {
		for _, what := range []string{"export", "status", "calls"} {
			all[what+" of "+o] = v.look("/api/objects/" + o + "/" + what)
		}
	}
	all["/metrics"] = strings.Join(figuresOfCalls.FindAllString(v.look("/metrics"), -1), "\n")
	for _, path := range []string{"/api/jobs", "/api/logs?limit=1000", "/api/objects"} {
		all[path] = v.look(path)
	}
	all["/api/stats"] = minutes.ReplaceAllString(v.look("/api/stats"), "")
	return all
}

// minutes are what an answer of /api/stats has of single minutes, which go by.
var minutes = regexp.MustCompile(`"since":"[^"]*"|"[a-z0-9_]+_by_minute":\[[^]]*\]`)

// uploads gives the uploads that lie in the data folder. Storage makes those of real calls files when it has time.
func (v *tries) uploads() []string {
	found, err := filepath.Glob(filepath.Join(v.data, "files", "*", ".upload-*"))
	if err != nil {
		v.T.Fatal(err)
	}
	return found
}

// states gives the keys of all objects with their values, after a call of one of them.
func (v *tries) states(object string) map[string]string {
	all := maps.Clone(v.keys)
	maps.DeleteFunc(all, func(key, _ string) bool {
		return strings.HasPrefix(key, object+" ") || strings.HasPrefix(key, called+" ")
	})
	for _, o := range []string{object, called} {
		var answer struct{ State map[string]json.RawMessage }
		if err := json.Unmarshal([]byte(v.look("/api/objects/"+o+"/state")), &answer); err != nil {
			v.T.Fatal(err)
		}
		for key, value := range answer.State {
			all[o+" "+key] = string(value)
		}
	}
	return all
}

// newKeys and changedKeys give what a call changes, apart from what differs in each call.
func newKeys(before, after map[string]string) string {
	var list []string
	for key, value := range after {
		if before[key] != value {
			list = append(list, alike(key+" "+value))
		}
	}
	for key := range before {
		if after[key] == "" {
			list = append(list, alike(key+" null"))
		}
	}
	slices.Sort(list)
	return strings.Join(list, "\n")
}

func changedKeys(tried triedAnswer) string {
	list := make([]string, len(tried.State))
	for i, k := range tried.State {
		list[i] = alike(k.Object + " " + k.Key + " " + cmp.Or(string(k.After), "null"))
	}
	slices.Sort(list)
	return strings.Join(list, "\n")
}

// stationsOwn are the headers that say which station answered which request when.
var stationsOwn = []string{"Date", "X-Request-Id", "X-Station-Id", "X-Content-Type-Options"}

func answerText(r stationtest.Response) string {
	var b strings.Builder
	fmt.Fprintln(&b, r.Status)
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if !slices.Contains(stationsOwn, name) {
			fmt.Fprintf(&b, "%s: %s\n", name, strings.Join(r.Header[name], "\n"))
		}
	}
	return alike(b.String() + "\n" + r.Body)
}

func triedText(tried triedAnswer) string {
	header := http.Header{}
	for name, value := range tried.Response.Headers {
		header.Set(name, value)
	}
	return answerText(stationtest.Response{Status: tried.Response.Status, Header: header, Body: tried.Response.Body + string(tried.Response.Bytes)})
}

// differs is what no two calls have alike: times, and what is made by chance.
var differs = regexp.MustCompile(`[\w+/-]{32,}|"ends":[\d.]+|\d{4}-\d\d-\d\dT[\d:.]+Z|\w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT|\d{1,2} \w+ 20\d\d|1[789]\d{8}(\.\d+)?|\d+ min\.|wrong:\d+|\$[\w+/]{22}\$`)

func alike(text string) string { return differs.ReplaceAllString(text, "…") }
