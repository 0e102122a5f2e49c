//go:build slow || soak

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

var dryRunCount = testenv.Size(20, 200) // random calls in TestDryRuns

// TestDryRuns makes random calls to the bundled objects and to drafts of them, first as a dry run and then for real. The dry run must have
// no visible effect, and must predict the real call's response and state changes.
func TestDryRuns(t *testing.T) {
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
	const settings = "transport \"http\" {\n  listen = \"127.0.0.1:0\"\n  serves = \"objects\"\n  rate = 0\n}\n"
	if err := stationtest.WriteNew(config, settings); err != nil {
		t.Fatal(err)
	}
	cmd.Args = append(cmd.Args, "--config", config)
	cmd.Args = append(cmd.Args, "--no-jobs") // otherwise jobs could run between two snapshots
	s := stationtest.Launch(t, cmd)
	v := &dryRunTester{
		Station: s,
		data:    data,
		random:  testenv.Rand(t),
		client:  stationtest.LoopbackClient(),
		known:   map[string]string{},
		keys:    map[string]string{},
	}
	v.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	transport, _ := v.client.Transport.(*http.Transport)
	transport.DisableCompression, transport.DisableKeepAlives = true, false
	t.Cleanup(transport.CloseIdleConnections)
	v.all = v.objects()
	for n := range dryRunCount {
		v.compare(n, v.next())
		if t.Failed() {
			break
		}
	}
	testenv.Until(t, "no upload is left", func() bool { return len(v.uploads()) == 0 })
	s.Shutdown()
}

// nightScript covers what the bundled scripts do not: scheduling jobs, raising errors and reading the log.
const nightScript = `
object = { access = "public", schedules = { { cron = "0 3 1 1 *", run = "count" } } }
function GET(request, call)
  call.cookies.seen = "yes"
  local logged = #log.query{ limit = 10 }
  return { n = state.get("n", 0), logged = logged, ip = call.ip, user = call.user, roles = call.roles,
    host = call.host, path = call.path }, 200, { ETag = '"' .. state.get("n", 0) .. '"' }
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

// dryRunTester is a station on which every call is preceded by a dry run.
type dryRunTester struct {
	*stationtest.Station
	data   string
	all    []string // object IDs
	random *rand.Rand
	client *http.Client
	known  map[string]string // cookies, links and ETags from real responses
	keys   map[string]string // the state of all objects after the last real call
}

// siteRequest is a request to an object's site.
type siteRequest struct {
	object, method, path string
	header               map[string]string
	body                 []byte
	visitor, draft       bool
}

func (a *siteRequest) String() string {
	return fmt.Sprintf("%s %s%s %v %.200q visitor=%v draft=%v", a.method, a.object, a.path, a.header, a.body, a.visitor, a.draft)
}

// dryRunResult is the response of POST /api/try.
type dryRunResult struct {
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

// compare sends a request as a dry run and then for real, and compares the results.
func (v *dryRunTester) compare(n int, a *siteRequest) {
	v.T.Helper()
	draft := v.draftOf(a, n)
	objects := []string{a.object, called, v.pick(v.all...)}
	if n%25 == 0 {
		objects = v.all
	}
	before := v.everything(objects)
	written := journalMetric.FindString(v.get("/metrics"))
	tried := v.dryRun(a, draft)
	if now := journalMetric.FindString(v.get("/metrics")); now != written || now == "" {
		v.T.Errorf("%d: the dry run of %v changed %q to %q", n, a, written, now)
	}
	if after := v.everything(objects); !maps.Equal(after, before) {
		for what := range after {
			if after[what] != before[what] {
				v.T.Errorf("%d: the dry run of %v changed %s from\n%s\nto\n%s", n, a, what, before[what], after[what])
			}
		}
	}
	if draft != nil {
		v.send("PUT", "/api/objects/"+a.object+"/source", draft)
	}
	r := v.call(a)
	want, got := responseText(r), dryRunText(tried)
	if got != want {
		v.T.Errorf("%d: the dry run of %v returned\n%s\nbut the real call returned\n%s", n, a, got, want)
	}
	old := v.keys
	v.keys = v.states(a.object)
	if predicted, actual := changedKeys(tried), newKeys(old, v.keys); predicted != actual {
		v.T.Errorf("%d: the dry run of %v would change\n%s\nbut the real call changed\n%s", n, a, predicted, actual)
	}
	var source struct{ Version int }
	v.GetJSON("/api/objects/"+a.object+"/source", &source)
	if tried.Version != source.Version && tried.Version > 0 { // no script version runs if the body is rejected
		v.T.Errorf("%d: the dry run of %v used version %d, but the real call used %d", n, a, tried.Version, source.Version)
	}
	v.learn(a, r)
}

// draftOf returns a patched source for the object, whose GET and POST handlers report n. It returns nil unless a.draft is set.
func (v *dryRunTester) draftOf(a *siteRequest, n int) map[string]any {
	if !a.draft {
		return nil
	}
	var source struct{ Source string }
	v.GetJSON("/api/objects/"+a.object+"/source", &source)
	patched, _, _ := strings.Cut(source.Source, "\n-- patched\n")
	patched += fmt.Sprintf(`
-- patched
if object.error_page then object.error_page = "<p>{{message}} (%d)" end
for _, method in ipairs{ "GET", "POST" } do
  local old = _G[method]
  if old then
    _G[method] = function(request, call)
      state.set("patched", %[1]d)
      local result, status, headers = old(request, call)
      if type(result) == "table" then result.patched = %[1]d end
      return result, status, headers
    end
  end
end
`, n)
	return map[string]any{"code": patched}
}

func (v *dryRunTester) dryRun(a *siteRequest, draft map[string]any) (tried dryRunResult) {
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

// send sends JSON to the station's API and expects status 200.
func (v *dryRunTester) send(method, path string, what any) []byte {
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

// call sends a real request to the object's site.
func (v *dryRunTester) call(a *siteRequest) stationtest.Response {
	header := maps.Clone(a.header)
	if header == nil {
		header = map[string]string{}
	}
	header["User-Agent"] = "tries"
	header["Host"] = strings.TrimPrefix(stationtest.SiteURL(a.object, v.URL), "http://") // as in a dry run
	if a.visitor {
		return v.do(a.method, v.PublicURL+a.path, header, a.body)
	}
	return v.do(a.method, v.URL+a.path, header, a.body)
}

func (v *dryRunTester) do(method, url string, header map[string]string, body []byte) stationtest.Response {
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

// get returns the response body for a GET of path.
func (v *dryRunTester) get(path string) string { return v.do("GET", v.URL+path, nil, nil).Body }

func (v *dryRunTester) objects() (all []string) {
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

// called is the object that the other objects call.
const called = "basics_counter"

// callMetrics matches the metrics that are affected by calls. The other metrics describe processes, connections and disks.
var callMetrics = regexp.MustCompile(`(?m)^station_(call|commit|vms|warm_bytes|script).*$`)

// journalMetric matches the number of bytes written. It is not part of a snapshot, whose backups write to the audit log.
var journalMetric = regexp.MustCompile(`(?m)^station_storage_journal_written.*$`)

// everything returns a snapshot of the station's visible state, including all data of the given objects. It requests the backups first,
// because a backup waits for the object's last call to finish.
func (v *dryRunTester) everything(objects []string) map[string]string {
	v.T.Helper()
	all := map[string]string{}
	for _, o := range objects {
		all["backup of "+o], _, _ = strings.Cut(v.get("/api/backup/"+o), "manifest.json") // the manifest has the time
		for _, what := range []string{"status", "calls"} {
			all[what+" of "+o] = v.get("/api/objects/" + o + "/" + what)
		}
	}
	all["/metrics"] = strings.Join(callMetrics.FindAllString(v.get("/metrics"), -1), "\n")
	for _, path := range []string{"/api/jobs", "/api/logs?limit=1000", "/api/objects"} {
		all[path] = v.get(path)
	}
	all["/api/stats"] = minutes.ReplaceAllString(v.get("/api/stats"), "")
	return all
}

// minutes matches the per-minute fields of /api/stats, which change as time passes.
var minutes = regexp.MustCompile(`"since":"[^"]*"|"[a-z0-9_]+_by_minute":\[[^]]*\]`)

// uploads returns the staged uploads in the data folder. The storage plugin turns uploads from real calls into files in the
// background.
func (v *dryRunTester) uploads() []string {
	found, err := filepath.Glob(filepath.Join(v.data, "files", "*", ".upload-*"))
	if err != nil {
		v.T.Fatal(err)
	}
	return found
}

// states returns the keys and values of all objects after a call to the given object.
func (v *dryRunTester) states(object string) map[string]string {
	all := maps.Clone(v.keys)
	maps.DeleteFunc(all, func(key, _ string) bool {
		return strings.HasPrefix(key, object+" ") || strings.HasPrefix(key, called+" ")
	})
	for _, o := range []string{object, called} {
		var page struct{ State map[string]json.RawMessage }
		if err := json.Unmarshal([]byte(v.get("/api/objects/"+o+"/state")), &page); err != nil {
			v.T.Fatal(err)
		}
		for key, value := range page.State {
			all[o+" "+key] = string(value)
		}
	}
	return all
}

// newKeys and changedKeys format the state changes of a real call and of a dry run, masking values that differ between calls.
func newKeys(before, after map[string]string) string {
	var list []string
	for key, value := range after {
		if before[key] != value {
			list = append(list, maskVolatile(key+" "+value))
		}
	}
	for key := range before {
		if after[key] == "" {
			list = append(list, maskVolatile(key+" null"))
		}
	}
	slices.Sort(list)
	return strings.Join(list, "\n")
}

func changedKeys(tried dryRunResult) string {
	list := make([]string, len(tried.State))
	for i, k := range tried.State {
		list[i] = maskVolatile(k.Object + " " + k.Key + " " + cmp.Or(string(k.After), "null"))
	}
	slices.Sort(list)
	return strings.Join(list, "\n")
}

// stationHeaders lists the headers that the station itself adds to every response.
var stationHeaders = []string{"Date", "X-Request-Id", "X-Station-Id", "X-Content-Type-Options"}

func responseText(r stationtest.Response) string {
	var b strings.Builder
	fmt.Fprintln(&b, r.Status)
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if !slices.Contains(stationHeaders, name) {
			fmt.Fprintf(&b, "%s: %s\n", name, strings.Join(r.Header[name], "\n"))
		}
	}
	return maskVolatile(b.String() + "\n" + r.Body)
}

func dryRunText(tried dryRunResult) string {
	header := http.Header{}
	for name, value := range tried.Response.Headers {
		header.Set(name, value)
	}
	body := tried.Response.Body + string(tried.Response.Bytes)
	return responseText(stationtest.Response{Status: tried.Response.Status, Header: header, Body: body})
}

// volatile matches the values that differ between any two calls: times and random tokens.
var volatile = regexp.MustCompile(`[\w+/-]{32,}|"ends":[\d.]+|\d{4}-\d\d-\d\dT[\d:.]+Z|\w{3}, \d\d \w{3} \d{4} [\d:]{8} GMT|` +
	`\d{1,2} \w+ 20\d\d|1[789]\d{8}(\.\d+)?|\d+ min\.|wrong:\d+|\$[\w+/]{22}\$`)

func maskVolatile(text string) string { return volatile.ReplaceAllString(text, "…") }
