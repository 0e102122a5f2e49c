//go:build slow || soak

package cluster_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// guestBook records the order of its calls. A PUT occupies its mailbox until the gate opens.
const guestBook = `object.access = "public"
local function sign(request) state.set("order", state.get("order", "") .. (request.who or "")) end
function POST(request) sign(request) end
function PUT() return objects.call("gate", "GET") end
function DELETE()
  local order = state.get("order")
  state.set("order", "")
  return order
end
`

// TestFloodAcrossStations checks that a visitor passes another address's queued calls, however the calls reach the mailbox.
func TestFloodAcrossStations(t *testing.T) {
	var held atomic.Bool
	gate := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		held.Store(true)
		<-gate
	}))
	defer server.Close()
	defer close(gate)
	c := &stationtest.Cluster{T: t, Client: stationtest.OneShotClient(), NewDir: func() string {
		dir := t.TempDir()
		settings := fmt.Sprintf(`outgoing = [%q]
			limits { call_time = "1m" }
			transport "http" { listen = "127.0.0.1:0" }
			transport "http" {
				listen = "127.0.0.1:0"
				serves = "objects"
			}`, server.Listener.Addr())
		if err := stationtest.WriteNew(dir+"/station.hcl", settings); err != nil {
			t.Fatal(err)
		}
		return dir
	}}
	near, far := c.Grow(t, 2).Members[0], c.Members[1]
	place := func(home *stationtest.Member, object, source string) {
		c.SaveSource(t, near, object, source)
		c.Move(t, object, home)
	}
	place(far, "gate", `function GET() assert(http.fetch{ url = "`+server.URL+`", timeout = 10 }.status) end`)
	place(far, "room", guestBook+`object.instances = { max = 10 }`)
	place(near, "relay", `object.access, object.instances = "public", { max = 10 }
		function POST(request) objects.call("room:a", "POST", request) end`)
	place(far, "site", guestBook+`object.host, object.mounts = "site.example.com", { ["/rooms"] = "room", ["/relays"] = "relay" }
		function object.before(request) sign(request) end`)
	request := func(method, path, from string) string {
		r, _ := http.NewRequest(method, near.URL+path, nil) // the URL is valid
		if from != "" {
			r, _ = http.NewRequest(method, near.PublicURL+path, nil)
			r.Header.Set("X-Forwarded-For", from)
			r.Host = "site.example.com"
		}
		result := c.Send(r)
		if result.Status >= 400 {
			t.Logf("%s %s: %s", method, path, result.Body)
		}
		return result.Body
	}
	testenv.Until(t, "the objects are open", func() bool {
		request("POST", "/objects/relay:a?who=x", "")
		request("POST", "/rooms/a?who=y", "192.0.2.1")
		return request("DELETE", "/objects/room:a", "") == "xy"
	})

	for _, way := range []struct{ mailbox, path string }{
		{"room:a", "/rooms/a"}, {"site", "/rooms/a"}, {"room:a", "/relays/NAME"},
	} {
		var calls sync.WaitGroup
		request("DELETE", "/objects/"+way.mailbox, "")
		calls.Go(func() { request("PUT", "/objects/"+way.mailbox, "") })
		testenv.Until(t, "the mailbox is occupied", func() bool { return held.Swap(false) })
		for i, name := range []string{"a", "b", "c", "d", "v"} {
			from := "203.0.113.66"
			if name == "v" {
				from = "198.51.100.7"
			}
			calls.Go(func() { request("POST", strings.Replace(way.path, "NAME", name, 1)+"?who="+name, from) })
			testenv.Until(t, "the call is queued", func() bool {
				var status struct{ Queued int }
				err := json.Unmarshal([]byte(request("GET", "/api/objects/"+way.mailbox+"/status", "")), &status)
				return err == nil && status.Queued > i
			})
		}
		gate <- struct{}{}
		calls.Wait()
		if order := request("DELETE", "/objects/"+way.mailbox, ""); order != "avbcd" {
			t.Errorf("%+v: the calls ran in the order %q, want avbcd", way, order)
		}
	}
}
