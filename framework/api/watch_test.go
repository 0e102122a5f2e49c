package api

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const streamed = "Accept: text/event-stream"

// watched returns a script whose GET handler has the given body, and whose POST handler sets a key.
func watched(get string) string {
	return `object.access = "public"
function POST(r) state.set(r.key, r.value, r.ttl and { ttl = r.ttl }) end
function GET(r, call) ` + get + ` end`
}

func (s *station) set(t *testing.T, object, key string, value int) {
	t.Helper()
	s.do("POST", "/objects/"+object, fmt.Sprintf(`{"key": %q, "value": %d}`, key, value)).want(t, 204, "")
}

func (s *station) wantMetric(t *testing.T, name string, want int) {
	t.Helper()
	_, rest, _ := strings.Cut(s.do("GET", "/metrics", "").body, "\nstation_"+name+" ")
	if got, _, _ := strings.Cut(rest, "\n"); got != fmt.Sprint(want) {
		t.Errorf("station_%s is %s, want %d", name, got, want)
	}
}

// wantWithin checks the data of the next event other than a ping, and how long it takes to arrive.
func (s *eventReader) wantWithin(limit time.Duration, data string) {
	s.t.Helper()
	began := time.Now()
	got, _ := s.next()
	for got.name == "ping" {
		got, _ = s.next()
	}
	if got.data != data || time.Since(began) > limit {
		s.t.Fatalf("got event %+v after %v, want %s within %v", got, time.Since(began), data, limit)
	}
}

func TestLiveQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", watched(`return "<b>\n" .. state.get("n", 0), 200, { ETag = '"1"', ["Access-Control-Allow-Origin"] = "*" }`))
		for range 3 {
			s.do("GET", "/objects/a", "").wantStatus(t, 200)
		}
		stream := s.follow(t, "/objects/a", streamed)
		stream.want(event{name: "start", data: `"<b>\n0"`})
		s.wantMetric(t, "cache_hits_total", 2) // a hit must register its reads, too
		if h := stream.header; h["Etag"] != nil || h.Get("Access-Control-Allow-Origin") != "*" {
			t.Errorf("got the headers %v", h)
		}
		s.set(t, "a", "n2", 1)
		stream.want(event{name: "ping", data: "null"})
		s.wantMetric(t, "live_query_reruns_total", 0)

		s.set(t, "a", "n", 0) // the same result
		time.Sleep(time.Second)
		s.do("POST", "/objects/a", `{"key": "n", "value": 1, "ttl": 3}`)
		stream.wantWithin(0, `"<b>\n1"`)
		stream.wantWithin(3*time.Second, `"<b>\n0"`)
		for n := range 10 {
			s.set(t, "a", "n", n)
		}
		stream.wantWithin(100*time.Millisecond, `"<b>\n9"`)

		s.do("PUT", "/api/objects/a/state?key=n", "5")
		stream.want(event{name: "ping", data: "null"})
		stream.want(event{})
		s.wantMetric(t, "listeners", 0)
	})
}

func TestLiveQueryPollsOtherObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", watched(`return (objects.call("b", "GET"))`), "b.lua", watched(`return state.get("n", 0)`))
		stream := s.follow(t, "/objects/a", streamed)
		stream.wantWithin(0, "0")
		s.set(t, "b", "n", 1)
		stream.wantWithin(25*time.Second, "1")
	})
}

// TestSharedReruns checks that each run decides whether it is shared.
func TestSharedReruns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", watched(`time.now() local n = state.get("n", 0) return n == 2 and call.headers["X-Who"] or n`))
		var streams []*eventReader
		for i := range 5 {
			streams = append(streams, s.follow(t, "/objects/a", streamed, fmt.Sprint("X-Who: ", i)))
			streams[i].wantWithin(0, "0")
		}
		s.set(t, "a", "n", 1)
		for _, stream := range streams {
			stream.wantWithin(time.Second, "1")
		}
		s.wantMetric(t, "live_query_reruns_total", 1)
		s.set(t, "a", "n", 2)
		for i, stream := range streams {
			stream.wantWithin(time.Second, fmt.Sprintf(`"%d"`, i))
		}
		s.wantMetric(t, "live_query_reruns_total", 6)
	})
}

// TestRerunsTakeTurns checks that one address with many watchers does not delay another.
func TestRerunsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", watched(`return state.get(r.key, 0)`))
		for range 200 {
			s.follow(t, "/objects/a?key=many", streamed).wantWithin(0, "0")
		}
		stream := s.follow(t, "/objects/a?key=one", streamed, "Remote-Address: 203.0.113.1:1")
		stream.wantWithin(0, "0")
		time.Sleep(time.Second)
		s.set(t, "a", "many", 1)
		synctest.Wait()
		s.set(t, "a", "one", 1)
		stream.wantWithin(10*time.Millisecond, "1")
	})
}

func TestRerunHasNoEffect(t *testing.T) {
	for _, code := range []string{
		`state.set("effect", 1)`,
		`kept = true state.set("effect", 1)`,
		`files.put("effect", "")`,
		`schedule.after(0, "effect")`,
		`objects.send("b", "effect")`,
		`pcall(objects.call, "b", "POST", { key = "effect", value = 1 })`,
		`pcall(http.fetch, { url = "https://example.invalid", method = "POST" })`,
		`events.publish("topic")`,
		`call.cookies.token = "new"`,
	} {
		t.Run(code, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				script := `local kept function effect() state.set("effect", 1) end
					function PUT() return kept or state.get("effect") or files.exists("effect") end
					` + watched(`if state.get("n") then `+code+` end return state.get("n", 0)`)
				s := open(t, "a.lua", script, "b.lua", script)
				stream := s.follow(t, "/objects/a", streamed)
				stream.wantWithin(0, "0")
				s.set(t, "a", "n", 1)
				stream.want(event{})
				time.Sleep(time.Second)
				s.do("PUT", "/objects/a", "").want(t, 200, "false")
				s.do("PUT", "/objects/b", "").want(t, 200, "false")
				if log := s.do("GET", "/api/objects/a/logs", "").body; !strings.Contains(log, "not_watchable") {
					t.Errorf("the log does not say why the stream ended: %s", log)
				}
			})
		})
	}
}

func TestLiveQueryEnds(t *testing.T) {
	for _, code := range []string{`fail(403, "banned", "No.")`, `return "moved", 302`, `error("bug")`, `return "\255"`} {
		synctest.Test(t, func(t *testing.T) {
			s := open(t, "a.lua", watched(`if state.get("n") then `+code+` end return 0`))
			stream := s.follow(t, "/objects/a", streamed)
			stream.wantWithin(0, "0")
			s.set(t, "a", "n", 1)
			stream.want(event{})
			if got := s.do("GET", "/objects/a", "", streamed); got.Header.Get("Content-Type") == "text/event-stream" {
				t.Errorf("%s: got a stream", code)
			}
		})
	}
}

func TestNotWatchable(t *testing.T) {
	s := open(t, "a.lua", watched(`objects.call("b", "POST", { key = "n", value = 1 }) return 0`), "b.lua", watched(""))
	s.do("GET", "/objects/a", "", streamed).wantError(t, 400, "not_watchable")
	s.wantMetric(t, "listeners", 0)
}

// TestSlowLiveQuery checks a route that detaches after its read, while the last write overtakes it.
func TestSlowLiveQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a.lua", watched(`local n = state.get("n", 0) if n == 1 then crypto.hash_password(files.get("f")) end return n`))
		s.do("PUT", "/api/objects/a/files/f", "text")
		reading := make(chan struct{})
		s.store.onRead = func() {
			close(reading)
			synctest.Wait() // until the write is in the mailbox; hashing then detaches the route
		}
		stream := s.follow(t, "/objects/a", streamed)
		stream.wantWithin(0, "0")
		s.set(t, "a", "n", 1)
		<-reading
		s.set(t, "a", "n", 2)
		stream.wantWithin(time.Second, "1")
		stream.wantWithin(time.Second, "2")
	})
}

// TestGuardFieldsChange checks that the site's log explains the end of a live query whose guard still admits the watcher.
func TestGuardFieldsChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const site = `object.mounts = { ["/carts"] = "cart" } function object.before(_, call) call.role = state.get("role", 0) end `
		s := open(t, "site.lua", site+watched(""), "cart.lua", "object.instances = { max = 9 } "+watched("return call.role"))
		stream := s.follow(t, "/carts/x", streamed, "Host: site.localhost")
		stream.wantWithin(0, "0")
		for role := range 2 { // the first write leaves the fields as they are
			s.set(t, "site", "role", role)
			stream.want(event{name: "ping", data: "null"})
			if log := s.do("GET", "/api/objects/site/logs", "").body; strings.Count(log, "stores different fields") != role {
				t.Errorf("want %d entries about the fields: %s", role, log)
			}
		}
		stream.want(event{})
	})
}

// TestCacheIsWarmMemory checks that cached responses count as warm memory, and are bounded.
func TestCacheIsWarmMemory(t *testing.T) {
	s := open(t, "a.lua", watched(`return ("x"):rep(100000)`))
	for _, requests := range []int{1, 2} {
		for i := range 50 * requests {
			s.do("GET", fmt.Sprint("/objects/a?", requests, "=", i/requests), "").wantStatus(t, 200)
		}
		if warm := s.parts.Kernel.Load().Warm; warm > 3<<20 || (warm > 1<<20) != (requests == 2) {
			t.Errorf("%d bytes are warm after %d requests for each URL", warm, requests)
		}
	}
}

// TestUnguardedMount checks that a watcher receives nothing once the site has added a guard or removed the mount.
func TestUnguardedMount(t *testing.T) {
	const site = "object.mounts = { ['/shop/carts'] = 'cart' } "
	for _, next := range []string{site + "function object.before() fail(403, 'no', 'No.') end", "function GET() end"} {
		s := open(t, "site.lua", site, "cart.lua", "object.instances = { max = 9 } "+watched(`return state.get("n", 0)`))
		stream := s.follow(t, "/shop/carts/x", streamed, "Host: site.localhost")
		stream.want(event{name: "start", data: "0"})
		s.set(t, "cart:x", "n", 1)
		stream.want(event{data: "1"})
		s.do("PUT", "/api/objects/site/source", fmt.Sprintf(`{"code": %q}`, next)).wantStatus(t, 200)
		s.set(t, "cart:x", "n", 2)
		stream.want(event{name: "ping", data: "null"})
		stream.want(event{})
	}
}
