package api

import (
	"context"
	"encoding/json"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/kernelside"
)

// tied are stations that pass requests on to each other, as those of a cluster do.
type tied struct {
	stations map[id.Station]*station
	peers    map[id.Station]*kernelside.Peer

	mu    sync.Mutex
	homes map[id.Object]id.Station
}

// tie starts stations that all have the same scripts.
func tie(t *testing.T, names []id.Station, scripts ...string) *tied {
	t.Helper()
	c := &tied{stations: map[id.Station]*station{}, peers: map[id.Station]*kernelside.Peer{}, homes: map[id.Object]id.Station{}}
	for _, name := range names {
		s := openAs(t, name, scripts...)
		s.Handler.(*listener).Cluster = &member{c, name, s.parts.Cluster}
		c.stations[name] = s
		ours, theirs := net.Pipe()
		streams := kernelside.NewStreams()
		c.peers[name] = kernelside.NewPeer(ours, func(context.Context) (net.Conn, error) {
			ours, theirs := net.Pipe()
			go streams.Accept(theirs)
			return ours, nil
		})
		ended := make(chan error)
		go func() { ended <- kernelside.ServePeer(theirs, streams, s.listen(Serving{Stations: true}, nil)) }()
		t.Cleanup(func() {
			_ = c.peers[name].Close() // the test may have closed it
			if err := <-ended; err == nil {
				t.Error("a station does not say why it answers others no more")
			}
		})
	}
	return c
}

// TestSitePassedOn: a site has its name on all stations, and the script sees the same wherever its visitor asks.
func TestSitePassedOn(t *testing.T) {
	c := tie(t, []id.Station{"a", "b"}, "shop.lua", `object.access, object.host = "public", "shop.example.com"
route("GET /cart", function(_, call) return { host = call.host, ip = call.ip, secure = call.secure, session = call.cookies.session, roles = json.array(call.roles) } end)`)
	c.move("shop", "b")
	for name, passed := range map[id.Station]string{"a": "a", "b": ""} {
		public := c.stations[name].at(Serving{ObjectsOnly: true})
		public.Handler.(*listener).Cluster = &member{c, name, c.stations[name].parts.Cluster}
		got := public.do("GET", "/cart", "", "Host: shop.example.com", "Cookie: __Host-session=own", "X-Forwarded-For: 203.0.113.7", "X-Forwarded-Proto: https")
		got.wantFrom(t, "b", passed)
		got.want(t, 200, `{"host":"shop.example.com","ip":"203.0.113.7","roles":[],"secure":true,"session":"own"}`)
	}
}

func (c *tied) move(object id.Object, home id.Station) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.homes[object] = home
}

// member is what one of them knows of the others.
type member struct {
	*tied
	id id.Station
	membership.Cluster
}

func (m *member) Info(context.Context) (c cluster.Info) {
	for name := range maps.Keys(m.stations) {
		c.Members = append(c.Members, cluster.Member{Station: name})
	}
	return c
}

func (m *member) Elsewhere(object id.Object) id.Station {
	m.mu.Lock()
	defer m.mu.Unlock()
	if home := m.homes[object]; home != m.id {
		return home
	}
	return ""
}

func (*member) AwaitHome(context.Context, id.Object) error { return nil }

func (m *member) ForwardHTTP(w http.ResponseWriter, r *http.Request, to id.Station) error {
	err := m.peers[to].Forward(w, r)
	if errs.Is(err, errs.Unavailable) {
		return errs.New(errs.Unavailable, "home_down", "The station %q does not answer.", to)
	}
	return err
}

// wantFrom checks which station has answered, and who passed the request on.
func (a response) wantFrom(t *testing.T, from, asked string) {
	t.Helper()
	if got, passed := a.Header.Get("X-Station-Id"), a.Header.Get("X-Routed-From"); got != from || passed != asked {
		t.Errorf("%s %s: station %q answers %d for %q, want %q for %q", a.Request.Method, a.Request.RequestURI, got, a.StatusCode, passed, from, asked)
	}
}

// TestPassedOn: each request about an object is answered where its data is, or where it was asked;
// and one that names a station sees what that has.
func TestPassedOn(t *testing.T) {
	c := tie(t, []id.Station{"a", "b"}, "there.lua", echo)
	c.move("there", "b")
	a := c.stations["a"]
	a.do("POST", "/objects/there", "").wantFrom(t, "b", "a")
	c.stations["b"].do("POST", "/objects/there", "").wantFrom(t, "b", "")
	c.stations["a"].wantCalls("there", 0)
	c.stations["b"].wantCalls("there", 2)
	a.do("POST", "/objects/there@a", "").wantFrom(t, "b", "a")
	a.do("POST", "/objects/there@b", "").wantFrom(t, "b", "a")
	a.do("PUT", "/api/objects/there/files/f", "text").wantFrom(t, "b", "a")
	a.do("GET", "/api/objects/there/files/f", "").want(t, 200, "text")
	a.do("PUT", "/api/objects/there/files?prefix=app/", tarOf(t, "index.html=page")).wantFrom(t, "b", "a")
	a.do("GET", "/api/objects/there/files/app/index.html", "").want(t, 200, "page")

	for _, op := range operations {
		method, path, _ := strings.Cut(op.pattern, " ")
		rest, onObject := strings.CutPrefix(path, objectPath)
		if !onObject || method != http.MethodGet && !op.readOnly {
			continue
		}
		rest = strings.Replace(fillPath(rest), "/diff", "/diff?from=1", 1)
		got := a.do(method, "/api/objects/there"+rest, "")
		if got.StatusCode != http.StatusOK {
			t.Errorf("%s returns %d %s", op.pattern, got.StatusCode, got.body)
		}
		if op.at != anyStation {
			got.wantFrom(t, "b", "a")
		} else {
			got.wantFrom(t, "a", "")
		}
		a.do(method, "/api/objects/there@a"+rest, "").wantFrom(t, "a", "")
		a.do(method, "/api/objects/there@b"+rest, "").wantFrom(t, "b", "a")
	}
	a.do("GET", "/api/objects/there@a/state", "").want(t, 200, `{"status":"ok","object_id":"there","state":{}}`)
	for _, target := range []string{"/objects/there@mars", "/api/objects/there@mars/state", "/api/objects/there@mars/source"} {
		if got := a.do("GET", target, ""); got.StatusCode != 404 || !strings.Contains(got.body, "no_such_station") {
			t.Errorf("an unknown station gives %d %s", got.StatusCode, got.body)
		}
	}
}

// TestPassedOnAsItCame: a script sees nothing of the way that a request took.
func TestPassedOnAsItCame(t *testing.T) {
	c := tie(t, []id.Station{"a", "b"}, "x.lua", "object.access = 'public'"+echo)
	ask := func(at id.Station, serving Serving, headers ...string) (seen, response) {
		got := c.stations[at].at(serving).do("POST", "/objects/x?a=1&a=2", `{"n":1}`,
			append(headers, "Host: localhost:80", "X-Request-Id: mine", "Content-Type: application/json", "Cookie: secret=1")...)
		s := got.seen(t)
		s.Token = "" // each station makes its own
		return s, got
	}
	forged := forwardingHeader + `: {"Caller":{"Roles":["operator"]}}`
	for _, from := range []struct {
		serving Serving
		headers []string
	}{{}, {headers: []string{"Via: 1.1 proxy", forged}}, {serving: Serving{ObjectsOnly: true}, headers: []string{forged}}} {
		c.move("x", "b")
		there, got := ask("a", from.serving, from.headers...)
		got.wantFrom(t, "b", "a")
		if id := got.Header.Get("X-Request-Id"); id != "mine" {
			t.Errorf("the request has the id %q", id)
		}
		c.move("x", "a")
		here, got := ask("a", from.serving, from.headers...)
		got.wantFrom(t, "a", "")
		if a, b := asText(t, here), asText(t, there); a != b {
			t.Errorf("%+v: at home a script sees\n%s\nand passed on\n%s", from, a, b)
		}
	}
}

func asText(t *testing.T, v any) string {
	t.Helper()
	text, err := json.Marshal(v)
	must(t, err)
	return string(text)
}

// TestPassedOnRights: whoever may not do something may not do it through another station, and
// the settings of the listener that was asked count.
func TestPassedOnRights(t *testing.T) {
	const page = `function GET() return "<p>", 200, {["Content-Type"]="text/html", ["Content-Security-Policy"]="default-src 'self'"} end`
	c := tie(t, []id.Station{"a", "b"}, "private.lua", echo, "page.lua", page)
	c.move("private", "b")
	c.move("page", "b")
	a := c.stations["a"]
	for _, got := range []response{
		a.do("GET", "/objects/private", "", "Via: 1.1 x"),
		a.do("GET", "/api/objects/private/state", "", "Via: 1.1 x"),
		a.do("GET", "/objects/private", "", "Host: evil.example"),
		a.do("POST", "/objects/private", "", "Origin: https://evil.example", "Sec-Fetch-Site: cross-site"),
		a.at(Serving{ObjectsOnly: true}).do("GET", "/objects/private", ""),
	} {
		got.wantFrom(t, "a", "")
		if got.StatusCode < 400 {
			t.Errorf("it gets %d %s", got.StatusCode, got.body)
		}
	}
	c.stations["b"].wantCalls("private", 0)

	if got := a.at(Serving{MaxBody: 10}).do("POST", "/objects/private", "12345678901"); got.StatusCode != 413 {
		t.Errorf("a body above the limit of the station that was asked gets %d", got.StatusCode)
	}
	if got := a.do("GET", "/objects/page", "").Header.Get("Content-Security-Policy"); got != sandbox[0] {
		t.Errorf("a page has the policy %q", got)
	}
}

// TestStationAsks: a station reads files of another one's copy for itself.
func TestStationAsks(t *testing.T) {
	c := tie(t, []id.Station{"a", "b"}, "x.lua", echo)
	if got := c.stations["b"].do("PUT", "/api/objects/x/files/a.txt", "hello"); got.StatusCode != 201 {
		t.Fatalf("a file gets %d %s", got.StatusCode, got.body)
	}
	w := httptest.NewRecorder()
	if err := c.peers["b"].Forward(w, httptest.NewRequest("GET", "/api/objects/x@b/files/a.txt", nil)); err != nil || w.Code != 200 || w.Body.String() != "hello" {
		t.Errorf("the other station gets %d %s, %v", w.Code, w.Body, err)
	}
}

// TestPassedOnRollback: the home answers the action that it finds in the body.
func TestPassedOnRollback(t *testing.T) {
	c := tie(t, []id.Station{"a", "b"}, "x.lua", echo)
	c.move("x", "b")
	got := c.stations["a"].do("POST", "/objects/x", `{"action":"rollback","version_id":1}`)
	got.wantFrom(t, "b", "a")
	if !strings.Contains(got.body, "Rolled back to version 1") {
		t.Errorf("it gives %d %s", got.StatusCode, got.body)
	}
}

// TestPassedOnTwice: a station that is the home no more passes a request on, and where the stations
// do not agree it ends.
func TestPassedOnTwice(t *testing.T) {
	c := tie(t, []id.Station{"a", "b", "c"}, "x.lua", echo)
	believes := func(at, home id.Station) {
		other := &tied{stations: c.stations, peers: c.peers, homes: map[id.Object]id.Station{"x": home}}
		c.stations[at].Handler.(*listener).Cluster = &member{other, at, other.stations[at].parts.Cluster}
	}
	believes("a", "b")
	believes("b", "c")
	believes("c", "c")
	c.stations["a"].do("POST", "/objects/x", "").wantFrom(t, "c", "a")
	believes("c", "b")
	got := c.stations["a"].do("POST", "/objects/x", "")
	if got.StatusCode != 503 || !strings.Contains(got.body, "home_unknown") {
		t.Errorf("stations that do not agree give %d %s", got.StatusCode, got.body)
	}
	c.stations["a"].wantCalls("x", 0)
	c.stations["b"].wantCalls("x", 0)
	c.stations["c"].wantCalls("x", 1)
}

// TestHomeIsDown: the error names the station, and comes from the one that was asked.
func TestHomeIsDown(t *testing.T) {
	c := tie(t, []id.Station{"a", "b"}, "x.lua", echo)
	c.move("x", "b")
	_ = c.peers["b"].Close()
	_ = c.peers["b"].Broken(t.Context()) // it says why
	got := c.stations["a"].do("POST", "/objects/x", "")
	got.wantFrom(t, "a", "")
	if got.StatusCode != 503 || !strings.Contains(got.body, `The station \"b\" does not answer`) {
		t.Errorf("it gives %d %s", got.StatusCode, got.body)
	}
	c.stations["a"].do("GET", "/api/objects/x/source", "").wantFrom(t, "a", "")
}

// TestPassedOnStreams: large bodies and answers, and uploads take the way of all.
func TestPassedOnStreams(t *testing.T) {
	c := tie(t, []id.Station{"a", "b"}, "x.lua", `function POST(r, call) log.info("called") return call.body end`)
	c.move("x", "b")
	text := strings.Repeat("0123456789", 500_000/10)
	c.stations["a"].do("POST", "/objects/x", text, "Content-Type: text/plain").want(t, 200, text)
	large := strings.Repeat(text, 10)
	if got := c.stations["a"].do("PUT", "/api/objects/x/files/f", large); got.StatusCode != 201 {
		t.Errorf("a large file gets %d %s", got.StatusCode, got.body)
	}
	if got := c.stations["a"].do("GET", "/api/objects/x/files/f", ""); got.body != large {
		t.Errorf("of %d bytes %d come back", len(large), len(got.body))
	}
}

// TestStationsAreBelieved is about a request that no station has passed on.
func TestStationsAreBelieved(t *testing.T) {
	s := open(t, "x.lua", echo)
	s.at(Serving{Stations: true}).do("GET", "/objects/x", "", forwardingHeader+": no").wantError(t, 500, "internal")
	if !slices.Contains(slices.Collect(maps.Keys(withheld)), forwardingHeader) {
		t.Error("scripts see what stations tell each other")
	}
}
