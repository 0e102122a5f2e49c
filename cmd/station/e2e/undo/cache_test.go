//go:build slow || soak

package undo_test

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestCachingIsInvisible runs random steps on two stations, one of which caches nothing. After each change, their responses must be equal,
// and every watcher must arrive at that response. To reproduce a sequence, pass its subtest name to -run and the logged seed to -seed.
func TestCachingIsInvisible(t *testing.T) {
	t.Parallel()
	seed := testenv.Seed(t)
	for i := range testenv.Size(1, 40) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			p := newPair(t, rand.New(rand.NewPCG(seed, uint64(i))))
			steps := slices.Repeat(pairSteps, testenv.Size(1, 3))
			p.rand.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
			for _, step := range steps {
				p.use(p.one("site", "desk:a"))
				step(p)
				p.check()
			}
			if hits, none := cacheHits(p.cached), cacheHits(p.plain); hits < p.requests/3 || none != 0 {
				t.Errorf("got %d hits in %d requests, and %d on the station that should cache nothing", hits, p.requests, none)
			}
		})
	}
}

var pairSteps = []func(*pair){
	(*pair).write, (*pair).write, (*pair).writeBeyondReads, (*pair).expire, (*pair).changeOnlyTTL, (*pair).changeFiles,
	(*pair).changeScriptFile, (*pair).edit, (*pair).undo, (*pair).restore, (*pair).migrate, (*pair).recreate,
	(*pair).changeRole, (*pair).changeVariable, (*pair).overtakeSlowRead,
}

var pairKeys = []string{"a:1", "a:2", "b:1", "b:" + strings.Repeat("long", 40)}

// pairViews holds the Lua expressions that the GET routes return. Each route reads in one way, so that no invalidation stands in for
// another. A deployment chooses one alternative for each route, and replaces $K with a key and $P with a prefix.
var pairViews = []struct{ route, alternatives string }{
	{"get", `each(state.get)`},
	{"ttl", `each(function(key) return state.ttl(key) ~= nil end)`},
	{"range", `state.list{ prefix = $P } | state.list{ prefix = $P, reverse = true } | state.all()`},
	{"rows", `state.find{ prefix = $P, sort = "." } | { state.count{ prefix = $P, sum = "." } } | state.group{ prefix = $P, by = "." }`},
	{"branch", `state.get($K, 0) % 2 == 0 and state.keys($P) or call.headers["X-User"] | state.get($K) or fail(404, "no", "No.")`},
	{"caller", `{ call.role or false, call.host, request.q, state.get($K) }`},
	{"user", `{ call.headers["X-User"], state.get($K) } | { call.cookies.user, state.get($K) }`},
	{"many", `many()`},
	{"slow", `slow()`},
	{"file", `files.get("f") | (files.stat("f") or {}).hash`},
	{"files", `#files.list()`},
}

const dataScript = `
local function each(read)
  local all = {}
  for _, key in ipairs(keys) do all[key] = read(key) end
  return all
end
local function many()
  for i = 1, 299 do state.get("many:" .. i) end
  return state.get("many:300")
end
local function slow()
  local steps = state.get("slow", 0)
  for _ = 1, steps do end
  return steps
end
local function convert()
  for _, key in ipairs(keys) do state.incr(key, 1000) end
end
route("GET /logo", function() return files.exists("logo") and files.response("logo") or fail(404, "no", "No.") end)
route("POST /file", function(r) if r.text then files.put(r.name, r.text) else files.delete(r.name) end end)
function POST(r)
  for _, e in ipairs(r.edits) do
    if e.erase then state.erase(e.key) end
    state.set(e.key, e.value, e.ttl and { ttl = e.ttl })
  end
end
`

const guardScript = `
object.mounts = { ["/desks"] = "desk" }
function object.before(_, call)
  if call.route ~= "/desks/{name}/" then return end
  local user = call.headers["X-User"]
  call.role = state.get("role:" .. user, user) or fail(403, "banned", "No.")
end
`

// variableScript has an object of its own, whose calls are too short to detach. A call that detaches takes the variables with it.
const variableScript = `
local note = 0
function GET() return { release, note } end
function POST(r)
  note = r.note
  if r.write then state.incr("unread") end
end
`

// pair is two stations that receive the same changes.
type pair struct {
	t             *testing.T
	rand          *rand.Rand
	cached, plain *target
	pages         []*page

	serial     int // see next
	migrations int
	requests   int // the compared responses
}

func newPair(t *testing.T, r *rand.Rand) *pair {
	p := &pair{t: t, rand: r, cached: launchForHosts(t), plain: launchForHosts(t)}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("steps:\n%s", strings.Join(p.cached.trace, "\n"))
		}
	})
	add := func(user, url string) { p.pages = append(p.pages, &page{user: user, url: "http://" + url}) }
	for _, base := range []string{"site.localhost/", "site.localhost/desks/a/"} {
		for _, view := range pairViews {
			add("ada", base+view.route+"?q=1")
		}
		for _, path := range []string{"branch?q=1", "user?q=1", "caller?q=1", "caller?q=2", "logo"} {
			add("bob", base+path)
		}
	}
	add("ada", "site.localhost/desks/absent/get")
	add("ada", "localhost/objects/site/caller?q=1")
	add("ada", "127.0.0.1/objects/site/caller?q=1")
	add("ada", "variable.localhost/")
	p.deploy()
	for _, object := range []string{"site", "desk:a"} {
		p.use(object)
		p.setAll(p.next(), 0)
	}
	p.check()
	return p
}

// launchForHosts starts a station whose client sends it the requests for all hosts.
func launchForHosts(t *testing.T) *target {
	o := newTarget(t, launch(t, t.TempDir()).URL, "")
	o.client = o.hostClient()
	return o
}

func (p *pair) both() []*target { return []*target{p.plain, p.cached} }

func (p *pair) one(of ...string) string { return of[p.rand.IntN(len(of))] }

// use selects the object that the next changes apply to.
func (p *pair) use(object string) { p.cached.object, p.plain.object = object, object }

// next returns a number that it has not returned before.
func (p *pair) next() int {
	p.serial += 1 + p.rand.IntN(2)
	return p.serial
}

func (p *pair) send(method, path string, body any) {
	for _, o := range p.both() {
		o.send(method, path, body, nil)
	}
}

func (p *pair) post(route string, body values) {
	p.send(http.MethodPost, "/objects/"+p.cached.object+route, body)
}

func (p *pair) set(edits ...edit) { p.post("", values{"edits": edits}) }

func (p *pair) setAll(value int, ttl time.Duration) {
	var edits []edit
	for _, key := range pairKeys {
		edits = append(edits, edit{Key: key, Value: value, TTL: ttl.Seconds()})
	}
	p.set(edits...)
}

func (p *pair) deploy() {
	release := fmt.Sprintf("local release = %d\n", p.next())
	code := `local keys = { "` + strings.Join(pairKeys, `", "`) + `" }` + dataScript + "object.migrations = {}\n"
	for i := range p.migrations {
		code += fmt.Sprintf("m%d = convert table.insert(object.migrations, 'm%[1]d')\n", i)
	}
	for _, view := range pairViews {
		fill := strings.NewReplacer("$K", strconv.Quote(p.one(pairKeys...)), "$P", p.one(`"a:"`, `"b"`, `"a:1"`))
		value := fill.Replace(p.one(strings.Split(view.alternatives, " | ")...))
		p.cached.note("/%s returns %s", view.route, value)
		code += fmt.Sprintf("route('GET /%s', function(request, call) return { release, (%s) }, 200, { ['X-View'] = %[1]q } end)\n",
			view.route, value)
	}
	for _, o := range p.both() {
		top := release
		if o == p.plain {
			top += "math.random()\n" // prevents all caching
		}
		o.send(http.MethodPost, "/api/deployments", apitypes.DeployRequest{Force: true, Files: map[string]string{
			"site.lua":     top + code + guardScript,
			"desk.lua":     top + code + "object.instances = { max = 9 }",
			"variable.lua": top + variableScript,
		}}, nil)
	}
}

// migrate deploys a migration, and then undoes the object's changes to an earlier time, so that the migration runs again.
func (p *pair) migrate() {
	p.prepareUndo()
	before := time.Now().UTC().Format(time.RFC3339Nano)
	time.Sleep(2 * time.Millisecond) // the undo keeps the changes of that whole millisecond
	p.setAll(p.next(), 0)
	p.migrations++
	p.deploy()
	p.check()
	p.send(http.MethodPost, p.cached.path("/history/undo?force=true&to="+before), nil)
}

// write sets one key, and then deletes or erases one.
func (p *pair) write() {
	p.set(edit{Key: p.one(pairKeys...), Value: p.next()})
	p.check()
	p.set(edit{Key: p.one(pairKeys...), Erase: p.rand.IntN(3) == 0})
}

// writeBeyondReads changes a key that a route reads after its read set is full.
func (p *pair) writeBeyondReads() { p.set(edit{Key: "many:300", Value: p.next()}) }

// expire lets keys expire after they have been read. The stations' expiration times differ, so nothing is compared until both have passed.
func (p *pair) expire() {
	const ttl = 300 * time.Millisecond
	for _, others := range []int{0, 70} { // a read set is compared with only the first 64 expirations
		edits := []edit{{Key: p.one(pairKeys...), Value: p.next(), TTL: ttl.Seconds()}}
		for i := range others {
			edits = append(edits, edit{Key: fmt.Sprint("other:", i), Value: 1, TTL: 0.9 * ttl.Seconds()})
		}
		p.set(edits...)
		expired := time.After(ttl + time.Millisecond)
		for _, page := range p.pages {
			page.get(p.cached)
		}
		<-expired
		p.check()
	}
}

func (p *pair) changeOnlyTTL() {
	value := p.next()
	for _, ttl := range []time.Duration{0, longTTL} {
		p.setAll(value, ttl)
		p.check()
	}
	p.setAll(value, time.Millisecond)
	time.Sleep(2 * time.Millisecond)
}

func (p *pair) changeFiles() {
	for range 2 {
		p.post("/file", values{"name": "f", "text": fmt.Sprint(p.next())})
		p.check()
	}
	p.post("/file", values{"name": "f"})
}

// changeScriptFile changes the file that the instances fall back to, and then stores it in an object.
func (p *pair) changeScriptFile() {
	for _, object := range []string{"desk", "desk", p.cached.object} {
		p.send(http.MethodPut, "/api/objects/"+object+"/files/logo", fmt.Sprint(p.next()))
		p.check()
	}
	p.send(http.MethodDelete, p.cached.path("/files/logo"), nil)
}

func (p *pair) edit() {
	path := p.cached.path("/state?key=" + p.one(pairKeys...))
	p.send(http.MethodPut, path, p.next())
	p.check()
	p.send(http.MethodDelete, path, nil)
}

// prepareUndo makes the next changes reversible. The history omits values with a ttl, and thins out one version's frequent changes.
func (p *pair) prepareUndo() {
	p.deploy()
	p.setAll(p.next(), 0)
}

func (p *pair) undo() {
	p.prepareUndo()
	body := values{"edits": []edit{{Key: p.one(pairKeys...), Value: p.next()}}}
	plain, cached := p.plain.call(http.MethodPost, body, nil), p.cached.call(http.MethodPost, body, nil)
	p.check()
	p.plain.revert("undo?request_id=%s", plain)
	p.cached.revert("undo?request_id=%s", cached)
}

// restore restores the whole station, and then one instance, whose script keeps its version.
func (p *pair) restore() {
	for _, query := range []string{"", "&object=desk:a"} {
		var backups []string
		for _, o := range p.both() {
			backups = append(backups, o.send(http.MethodGet, "/api/backup", nil, nil).Body)
		}
		p.setAll(p.next(), 0)
		p.check()
		for i, o := range p.both() {
			events := o.send(http.MethodPut, "/api/restore?replace=true"+query, backups[i], nil).Body
			if !strings.Contains(events, `"result"`) {
				p.t.Fatalf("the restore failed: %s", events)
			}
		}
		p.check()
		p.use("desk:a")
	}
}

// recreate deletes the instance, and creates it again without writing the keys that it had.
func (p *pair) recreate() {
	p.use("desk:a")
	p.setAll(p.next(), 0)
	p.check()
	p.send(http.MethodDelete, p.cached.path(""), nil)
	if p.rand.IntN(2) == 0 {
		p.check()
	}
	p.set(edit{Key: "unread", Value: 1})
}

// changeRole makes the guard pass other fields, refuse a user, and admit that user again.
func (p *pair) changeRole() {
	p.use("site")
	key := "role:" + p.one("ada", "bob")
	for _, role := range []any{p.next(), false} {
		p.set(edit{Key: key, Value: role})
		p.check()
	}
	p.set(edit{Key: key})
}

// changeVariable changes a top-level variable. Watchers notice the first change at once, and a later one if it comes with any write.
func (p *pair) changeVariable() {
	p.deploy()
	p.use("variable")
	for _, write := range []bool{false, true} {
		p.check()
		p.post("", values{"note": p.next(), "write": write})
	}
}

// overtakeSlowRead changes an object while calls that have read it are detached. Bad timing only makes the step less thorough.
func (p *pair) overtakeSlowRead() {
	for _, deletes := range []bool{false, true} {
		p.use("desk:a")
		p.set(edit{Key: "slow", Value: 8_000_000})
		var reader sync.WaitGroup
		reader.Go(func() {
			slow := page{user: "ada", url: "http://site.localhost/desks/a/slow?q=1"}
			if r, err := slow.open(p.cached, "*/*"); err == nil {
				_ = r.Body.Close() // any response is valid during the change
			}
		})
		time.Sleep(20 * time.Millisecond)
		change := edit{Key: "slow", Value: p.next()}
		for _, o := range []*target{p.cached, p.plain} {
			if deletes {
				o.api(http.MethodDelete, "", nil, nil)
				change = edit{Key: "unread", Value: 1}
			}
			o.call(http.MethodPost, values{"edits": []edit{change}}, nil)
		}
		reader.Wait()
		p.check()
	}
}

// check compares the stations' responses, which also fills the cache for the next change, and waits for the watchers.
func (p *pair) check() {
	p.t.Helper()
	var results []string
	for _, page := range p.pages {
		want, wantHeader := page.get(p.plain)
		results = append(results, want)
		for range 2 {
			p.requests++
			if got, header := page.get(p.cached); got != want || header != wantHeader {
				p.t.Fatalf("GET %s as %s:\ngot  %s %s\nwant %s %s", page.url, page.user, got, header, want, wantHeader)
			}
		}
	}
	for i, page := range p.pages {
		// The wait must end before the station's poll hides a fault, after 25 seconds. Counting round trips extends it on a busy machine.
		for tries := 0; page.watched(p.cached) != results[i]; tries++ {
			if tries == 1000 {
				p.t.Fatalf("watching %s as %s:\ngot  %s\nwant %s", page.url, page.user, page.watched(p.cached), results[i])
			}
			time.Sleep(8 * time.Millisecond)
			p.cached.send(http.MethodGet, "/objects/variable", nil, nil)
		}
	}
}

// page is a URL that one user requests and watches.
type page struct {
	user, url string
	latest    atomic.Pointer[string] // the open stream's last result; nil if there is no stream
}

func (g *page) open(o *target, accept string) (*http.Response, error) {
	r, err := http.NewRequestWithContext(o.t.Context(), http.MethodGet, g.url, nil)
	if err != nil {
		return nil, err
	}
	r.Header = http.Header{"Accept": {accept}, "X-User": {g.user}, "Cookie": {"user=" + g.user}}
	return o.client.Do(r)
}

var requestIDField = regexp.MustCompile(`"request_id":"[^"]*"`)

// readResult returns a response's status and body, and closes it.
func readResult(t *testing.T, r *http.Response) string {
	defer func() { _ = r.Body.Close() }() // nothing to do if closing fails
	body, err := io.ReadAll(r.Body)
	if err != nil || r.StatusCode == http.StatusInternalServerError {
		t.Fatalf("GET %s: %s %v", r.Request.URL, body, err)
	}
	return fmt.Sprint(r.StatusCode, " ", strings.TrimSpace(requestIDField.ReplaceAllString(string(body), "")))
}

// get returns the page's result, and the headers that do not depend on the time or the station.
func (g *page) get(o *target) (result, header string) {
	testenv.Until(o.t, g.url+" is available", func() bool {
		r, err := g.open(o, "application/json") //nolint:bodyclose // readResult closes it
		if err != nil {
			o.t.Fatal(err)
		}
		for _, name := range []string{"Date", "Last-Modified", "X-Request-Id"} {
			r.Header.Del(name)
		}
		result, header = readResult(o.t, r), fmt.Sprint(r.Header)
		return r.StatusCode != http.StatusServiceUnavailable
	})
	return result, header
}

// watched returns the watcher's last result. It reconnects if the stream has ended.
func (g *page) watched(o *target) string {
	if latest := g.latest.Load(); latest != nil {
		return *latest
	}
	r, err := g.open(o, "text/event-stream") //nolint:bodyclose // readResult or the goroutine closes it
	if err != nil {
		o.t.Fatal(err)
	}
	if !strings.HasPrefix(r.Header.Get("Content-Type"), "text/event-stream") {
		if r.Header.Get("X-View") != "" {
			o.t.Fatalf("%s did not become a live query", g.url)
		}
		return readResult(o.t, r) // an error or a file
	}
	lines := bufio.NewScanner(r.Body)
	receive := func() (result string) {
		for lines.Scan() {
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok && data != "null" { // only a ping has null
				result = "200 " + data
				g.latest.Store(&result)
				break
			}
		}
		return result
	}
	first := receive()
	go func() {
		for open := true; open; {
			open = receive() != ""
		}
		_ = r.Body.Close() // the stream has ended
		g.latest.Store(nil)
	}()
	return first
}
