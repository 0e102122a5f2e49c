//go:build slow || soak

package cluster_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestGuardAcrossHomes checks that a guarded socket never outlives the site's home, which alone would see a logout.
func TestGuardAcrossHomes(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	first, second, third := c.Members[0], c.Members[1], c.Members[2]
	c.SaveSource(t, first, "desk", stationtest.GuardedInstance+`
route("POST /answer", function() return events.subscribe("answer") end)
route("POST /finish", function() events.publish("answer", "last") events.close("answer") end)`)
	c.SaveSource(t, first, "office", stationtest.GuardingSite)
	c.Move(t, "desk", first)
	c.Move(t, "office", second)
	var sockets []stationtest.Socket
	for i, name := range []string{"a", "b", "c"} {
		sockets = append(sockets, stationtest.CheckGuard(t, c.Members[i].URL, name))
		checkStreamedResponse(t, stationtest.SiteURL("office", c.Members[i].URL), "/desks/"+name)
	}
	c.Move(t, "office", third)
	for _, socket := range sockets {
		socket.Want("closed 1012")
	}
	socket := stationtest.CheckGuard(t, first.URL, "d")
	third.Kill()
	socket.Want("closed 1012")
	stationtest.CheckGuard(t, first.URL, "e")
}

// checkStreamedResponse checks that the forwarded stream of a POST is complete after events.close, and fails after a logout.
func checkStreamedResponse(t *testing.T, site, desk string) {
	t.Helper()
	client := stationtest.LoopbackClient()
	client.Transport.(*http.Transport).DisableKeepAlives = false // the response must not have "Connection: close"
	defer client.CloseIdleConnections()
	token := "Bearer " + stationtest.Send(t, client, "POST", site, "", nil).Body
	for _, end := range []string{desk + "/finish", "/logout"} {
		form := "--b\r\nContent-Disposition: form-data; name=a\r\n\r\n" + strings.Repeat("x", 200_000) + "\r\n--b--\r\n"
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, site+desk+"/answer", strings.NewReader(form))
		if err != nil {
			t.Fatal(err)
		}
		request.Header = http.Header{"Authorization": {token}, "Content-Type": {"multipart/form-data; boundary=b"}}
		stream, err := client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		stationtest.Send(t, client, "POST", site+end, "", map[string]string{"Authorization": token})
		body, err := io.ReadAll(stream.Body)
		_ = stream.Body.Close() // read-only
		complete := end != "/logout"
		if stream.Close || (err == nil) != complete || strings.Contains(string(body), "last") != complete {
			t.Errorf("after %s: got %q, the error %v and Close = %v", end, body, err, stream.Close)
		}
	}
}

// TestCachedResponseAfterMove checks that a station does not use the responses that it cached before another home changed the object.
func TestCachedResponseAfterMove(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	c.SaveSource(t, c.Members[0], "score", `function GET() return state.get("n", 0) end
		function POST() return "up" end
		function PUT() return state.incr("n") end`)
	url, score := c.Members[2].URL+"/objects/score", "0"
	for i := range 4 {
		c.Move(t, "score", c.Members[i%2])
		c.AwaitServing(t, c.Members[i%2], "score")
		watcher := stationtest.Connect(t, url).Want(score)
		score = stationtest.Send(t, stationtest.LoopbackClient(), "PUT", url, "", nil).Body
		watcher.Want(score) // caches the response
	}
}

// TestWatchAcrossHomes checks that a watched route can call an object on another station, but cannot make it write.
func TestWatchAcrossHomes(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 2)
	first, second := c.Members[0], c.Members[1]
	c.SaveSource(t, first, "far", `function GET(r) return r.writes and state.incr("n") or fail(404, "missing", "Not here.") end
		function POST() return state.get("n", 0) end`)
	c.SaveSource(t, first, "near", `function GET() return (objects.call("far", "GET", { writes = state.get("writes") })) end
		function POST(r) state.set("writes", r.writes) return {} end`)
	c.Move(t, "near", first)
	c.Move(t, "far", second)
	c.AwaitServing(t, first, "near", "far")
	watcher := stationtest.Connect(t, first.URL+"/objects/near").Want("missing")
	c.Request("POST", first, "/objects/near?writes=1", "")
	watcher.Want("closed 1012")
	if n := stationtest.Send(t, stationtest.LoopbackClient(), "POST", second.URL+"/objects/far", "", nil).Body; n != "0" {
		t.Errorf("the rerun has written %s", n)
	}
}
