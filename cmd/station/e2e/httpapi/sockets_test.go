//go:build slow || external || browser || soak

package httpapi_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const socketRoom = `object.instances = { max = 1000 }
object.access = "public"
object.cors = { "https://friend.example" }
local calls = 0
function GET(request, call)
  for i = 1, tonumber(request.attach or 0) do events.attach("t" .. i) end
  if request.plain then return events.subscribe(request.plain, ("x"):rep(200000) .. "end") end
  if request.header then return events.subscribe("all", "bare"), 200, { [request.header] = "chat" } end
  local start = { opened = state.incr("opened"), cookie = call.cookies.a or "none" }
  if request.delete then objects.delete(call.object) end
  return events.subscribe("all", start, { data = request.name, message = request.run or "said", close = "left" })
end
route("GET /live", GET)
function POST() return { present = #events.listeners("all"), left = state.get("left", 0) } end
function PUT() state.set("ballast", ("x"):rep(200000)) end
function said(m, call)
  calls = calls + 1
  if m.count then events.publish("all", { count = state.incr("count") }) end
  if m.kick then events.close(call.listener.id) end
  if m.fail then fail(409, "no_way", "Not today.") end
  if m.table then fail(409, { why = "no" }) end
  if m.cookie then call.cookies.a = "b" end
  if m.delete then objects.delete(call.object) end
  if m.me then return call.listener.data .. " " .. calls .. " " .. (call.cookies.a or "none") .. " " .. #call.roles end
  if m.long then return ("x"):rep(70000) end
  if m.join then return events.subscribe("other") end
  if m.url then assert(http.fetch{ url = m.url, method = m.method, timeout = 10 }) end
  if m.say then events.publish("all", m.say) end
  if m.close then events.close(events.listeners("all")[2].id) end
  return m.echo, m.status
end
function left(_, call)
  state.incr("left")
  events.publish("all", { left = call.listener.data })
end`

func TestWebSockets(t *testing.T) {
	t.Parallel()
	s := stationtest.StartWithScripts(t, "room", socketRoom, "chat", `object.mounts = { ["/rooms"] = "room" }`)
	room := func(name string) string { return stationtest.SiteURL(name+".room", s.URL) }
	join := func(t *testing.T, in, name string) stationtest.Socket {
		return stationtest.Connect(t, room(in)+"?name="+name).Want("opened")
	}
	t.Run("messages are ordered transactions", func(t *testing.T) {
		ada, bob := join(t, "order", "ada"), join(t, "order", "bob")
		for i := range 20 {
			ada.Send(`{"count": 1, "kick": 1, "fail": 1}`).Send(fmt.Sprintf(`{"count": 1, "echo": "r%d"}`, i)).Send("{}")
		}
		for i := range 20 {
			count := fmt.Sprintf(`{"count":%d}`, i+1)
			ada.Want(`"code":"no_way"`, count, fmt.Sprintf(`"r%d"`, i))
			bob.Want(count)
		}
		ada.Send(`{"kick": 1, "echo": "bye"}`).Want("bye", "closed 1012")
		bob.Want(`{"left":"ada"}`)
	})
	t.Run("a route at the shared address", func(t *testing.T) {
		ada := stationtest.Connect(t, s.URL+"/objects/room:shared/live?name=ada", "Cookie", "a=b")
		ada.Want(`"cookie":"none"`).Send(`{"me": 1}`).Want(`"ada `).Send(`{"table": 1}`).Want(`{"why":"no"}`)
	})
	t.Run("errors keep the socket open", func(t *testing.T) {
		ada := join(t, "errors", "ada")
		for message, want := range map[string]string{
			"": "bad_json", "{": "bad_json", "[]": "JSON object", `{"status": 400}`: "call fail", `{"cookie": 1}`: "cannot set cookies",
			`{"long": 1}`: "event_limit", `{"echo": "` + strings.Repeat("x", 64<<10-12) + `"}`: `xx"`,
			`{"join": 1}`: "cannot return a subscription",
		} {
			ada.Send(message).Want(want)
		}
		ada.Send(`{"echo": false}`).Want("false")
		stationtest.Connect(t, room("errors")+"?plain=all").Send("{}").Want("xend", "no_message_function")
	})
	t.Run("invalid subscriptions", func(t *testing.T) {
		for query, want := range map[string]string{
			"plain=listener:A": "reserved", "name=" + strings.Repeat("x", 2048): "2 KiB", "attach=17": "at most 16 topics",
			"run=print": "global function", "run=POST": "global function",
		} {
			r := stationtest.Send(t, stationtest.LoopbackClient(), "GET", room("invalid")+"?"+query, "", nil)
			if !strings.Contains(r.Body, want) {
				t.Errorf("%.20s: got %s, want %q", query, r, want)
			}
		}
	})
	t.Run("bad frames close only their socket", func(t *testing.T) {
		bob := join(t, "frames", "bob")
		join(t, "frames", "large").Send(strings.Repeat(" ", 64<<10+1)).Want("closed 1009")
		bob.Want("large")
		join(t, "frames", "latin").Send("\xff").Want("closed 1007")
		bob.Want("latin")
		binary := join(t, "frames", "binary")
		if err := binary.Write(t.Context(), websocket.MessageBinary, []byte("{}")); err != nil {
			t.Fatal(err)
		}
		binary.Want("closed 1003")
		bob.Want("binary")
	})
	t.Run("an incomplete message does not run", func(t *testing.T) {
		bob, ada := join(t, "cut", "bob"), join(t, "cut", "ada")
		w, err := ada.Writer(t.Context(), websocket.MessageText)
		if err == nil {
			_, err = fmt.Fprint(w, `{"count": 1}`)
		}
		ada.CloseRead(t.Context())
		flushErr := ada.Ping(t.Context())
		if err := errors.Join(err, flushErr, ada.CloseNow()); err != nil {
			t.Fatal(err)
		}
		bob.Want(`{"left":"ada"}`)
	})
	t.Run("headers from the script", func(t *testing.T) {
		url, client := room("headers")+"?header=", stationtest.LoopbackClient()
		if r := stationtest.Send(t, client, "HEAD", url+"Station-Listener", "", nil); r.Status != http.StatusInternalServerError {
			t.Errorf("the script has set Station-Listener: %s, %v", r, r.Header)
		}
		options := &websocket.DialOptions{HTTPClient: client, Subprotocols: []string{"chat"}}
		ws, _, err := websocket.Dial(t.Context(), url+"Sec-WebSocket-Protocol", options) //nolint:bodyclose // the socket owns the body
		if err != nil {
			t.Fatal(err)
		}
		defer ws.CloseNow() //nolint:errcheck // the test is over
		if _, start, err := ws.Read(t.Context()); string(start) != `"bare"` {
			t.Errorf("another subprotocol got the frame %s, %v", start, err)
		}
	})
	t.Run("origins", func(t *testing.T) {
		own := stationtest.SiteURL("chat", s.URL)
		site, client := own+"/rooms/origins", stationtest.LoopbackClient()
		for _, origin := range []string{"https://evil.example", "null", room("other")} {
			header := map[string]string{"Upgrade": "websocket", "Origin": origin}
			if r := stationtest.Send(t, client, "GET", site, "", header); r.Status != http.StatusForbidden {
				t.Errorf("%s: got %s", origin, r)
			}
		}
		insecure := map[string]string{"Upgrade": "websocket", "Origin": s.URL, "X-Forwarded-For": "192.0.2.1", "X-Forwarded-Proto": "https"}
		if r := stationtest.Send(t, client, "GET", s.URL+"/objects/room:origins", "", insecure); !strings.Contains(r.Body, "object.cors") {
			t.Errorf("an HTTP page and an HTTPS socket: got %s", r)
		}
		friend := stationtest.Connect(t, site+"?name=f", "Origin", "https://friend.example", "Cookie", "a=secret")
		friend.Send(`{"me": 1}`).Want(`{"cookie":"none","opened":1}`, "none 0")
		stationtest.Connect(t, site+"?name=o", "Origin", own, "Cookie", "a=secret").Send(`{"me": 1}`).Want("secret", "secret 1")
		r := stationtest.Send(t, client, "GET", site, "", map[string]string{"Upgrade": "websocket"})
		if r.Status != http.StatusUpgradeRequired || r.Header.Get("Station-Listener") != "" {
			t.Errorf("an incomplete handshake: got %s, %v", r, r.Header)
		}
	})
	t.Run("close does not bring back a deleted instance", func(t *testing.T) {
		join(t, "deleted", "ada").Send(`{"delete": 1}`).Want("closed 1012")
		join(t, "deleted", "bob&delete=1").Want("closed 1012")
		testenv.Until(t, "all close functions have run", func() bool {
			return strings.Contains(string(s.Fetch("GET", "/metrics", nil, http.StatusOK)), "\nstation_listeners 0\n")
		})
		s.Fetch("GET", "/api/objects/room:deleted/state", nil, http.StatusNotFound)
	})
	last := join(t, "last", "ada")
	s.Shutdown()
	last.Want("closed 1012")
}

// TestSocketEndsDuringMessage checks that a slow message never takes effect after its socket's close function.
func TestSocketEndsDuringMessage(t *testing.T) {
	t.Parallel()
	gate := make(chan struct{})
	slow := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		for range 2 { // the test learns of the request, and then allows the response
			select {
			case gate <- struct{}{}:
			case <-r.Context().Done():
			}
		}
	}))
	t.Cleanup(slow.Close)
	work := stationtest.WorkDirWith(t, "room", socketRoom)
	settings := fmt.Sprintf("outgoing = [%q]", slow.Listener.Addr())
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), settings); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	for i, c := range []struct {
		method           string
		kicked, finishes bool
	}{{"GET", true, false}, {"POST", true, true}, {"GET", false, true}} {
		room := fmt.Sprintf("%s/objects/room:%d?name=", s.URL, i)
		bob := stationtest.Connect(t, room+"bob").Want("opened")
		ada := stationtest.Connect(t, room+"ada").Want("opened")
		ada.Send(fmt.Sprintf(`{"url": %q, "method": %q, "say": "late"}`, slow.URL, c.method))
		select {
		case <-gate:
		case <-time.After(stationtest.Patience):
			t.Fatal("the message did not send its request")
		}
		if c.kicked {
			bob.Send(`{"close": 1, "echo": "kicked"}`).Want("kicked")
		} else if err := ada.CloseNow(); err != nil {
			t.Fatal(err)
		}
		for range 8 { // the station notices the disconnect when a write fails
			bob.Send(`{"say": "meanwhile"}`).Want("meanwhile")
		}
		<-gate
		if c.finishes {
			bob.Want("late")
		}
		bob.Want(`{"left":"ada"}`)
	}
	s.Shutdown()
}

func TestSocketOutlivesEviction(t *testing.T) {
	t.Parallel()
	work := stationtest.WorkDirWith(t, "room", socketRoom)
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), `limits { warm_memory = "1MiB" }`); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	ada := stationtest.Connect(t, s.URL+"/objects/room:a?name=ada")
	ada.Send(`{"me": 1}`).Send(`{"me": 1}`).Want("opened", "ada 1", "ada 2")
	for i := range 12 {
		s.Fetch("PUT", fmt.Sprintf("/objects/room:%d", i), nil, http.StatusNoContent)
	}
	ada.Send(`{"me": 1}`).Want("ada 1") // the script's locals are gone, but the listener's data is not
	s.Shutdown()
}

func TestGuardedSocket(t *testing.T) {
	t.Parallel()
	s := stationtest.StartWithScripts(t, "office", stationtest.GuardingSite, "desk", stationtest.GuardedInstance)
	socket := stationtest.CheckGuard(t, s.URL, "a")
	const withoutTopics = `{"code": "object.mounts = { ['/desks'] = 'desk' } function object.before(_, call) call.member = 'guest' end"}`
	const withoutGuard = `{"code": "object.mounts = { ['/desks'] = 'desk' }", "force": true}`
	s.Fetch("PUT", "/api/objects/office/source", strings.NewReader(withoutGuard), http.StatusOK)
	socket.Want("closed 1012")
	socket = stationtest.Connect(t, stationtest.SiteURL("office", s.URL)+"/desks/a/open").Want("hello")
	s.Fetch("PUT", "/api/objects/office/source", strings.NewReader(withoutTopics), http.StatusOK)
	socket.Want("closed 1012")

	stream, err := stationtest.LoopbackClient().Get(stationtest.SiteURL("office", s.URL) + "/desks/a")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close() //nolint:errcheck // read-only
	s.Fetch("DELETE", "/api/objects/office", nil, http.StatusOK)
	if all, err := io.ReadAll(stream.Body); err != nil || !strings.Contains(string(all), "hello guest") {
		t.Errorf("the event stream of a deleted site: got %q, %v; want its start and its end", all, err)
	}
	s.Shutdown()
}

// TestGuardedUpload checks that a request cannot outlast a logout by holding back the end of its body.
func TestGuardedUpload(t *testing.T) {
	t.Parallel()
	counting := strings.Replace(stationtest.GuardingSite, "call.cookies.site = call.station", `state.incr("admitted")`, 1)
	s := stationtest.StartWithScripts(t, "office", counting, "desk", stationtest.GuardedInstance)
	c, site := stationtest.LoopbackClient(), stationtest.SiteURL("office", s.URL)
	session := "Bearer " + stationtest.Send(t, c, "POST", site, "", nil).Body
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", strings.TrimPrefix(s.URL, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close() //nolint:errcheck // the response has been read
	fmt.Fprintf(conn, "POST /desks/a HTTP/1.1\r\nHost: office.localhost\r\nAuthorization: %s\r\nContent-Length: 200001\r\n\r\n%s",
		session, strings.Repeat("x", 200_000))
	testenv.Until(t, "the guard has run", func() bool {
		return strings.Contains(string(s.Fetch("GET", "/api/objects/office/state", nil, http.StatusOK)), "admitted")
	})
	stationtest.Send(t, c, "POST", site+"/logout", "", map[string]string{"Authorization": session})
	time.Sleep(2 * time.Second) // a guard's decision always holds for a second
	fmt.Fprint(conn, "x")
	if status, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(status, " 503 ") {
		t.Errorf("got %q, %v; want 503", status, err)
	}
	s.Shutdown()
}
