//go:build slow || soak

package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestTransfersOutliveFailover moves an account and kills a station while accounts on all stations transfer money by message. Each
// message must be applied once, in order, both while that station is down and after it has returned with its unreplicated changes.
func TestTransfersOutliveFailover(t *testing.T) {
	t.Parallel()
	random := testenv.Rand(t)
	c := stationtest.NewCluster(t, 3)
	first, victim := c.Members[0], c.Members[2]
	bank := &stationtest.Bank{Request: func(method, path, body string) stationtest.Result { return c.Request(method, first, path, body) }}
	for i := range testenv.Size(6, 30) {
		name := fmt.Sprint("account", i)
		bank.Accounts = append(bank.Accounts, name)
		c.SaveSource(t, first, name, stationtest.AccountScript)
		c.Move(t, name, c.Members[i%3])
	}
	stop := bank.Transfer(t, random, bank.Accounts)
	bank.AwaitTransfers(t, 100)
	c.Move(t, "account1", victim)
	bank.AwaitTransfers(t, 200)
	victim.Kill()
	bank.AwaitTransfers(t, 100)
	stop()
	bank.Audit(t)

	// Each account now writes on its new home. Whatever the victim did not replicate is then a conflict, instead of arriving late.
	for _, name := range bank.Accounts {
		testenv.Until(t, name+" makes a transfer", func() bool {
			return bank.Request(http.MethodPost, "/objects/"+name, `{"to":"account0","amount":1,"times":1}`).Status == http.StatusNoContent
		})
	}
	c.AwaitAllVoting(t)
	for _, name := range bank.Accounts {
		c.AwaitEqual(t, name)
	}
	bank.Audit(t)
}

// TestLargeMessagesBetweenStations sends messages of the largest size to another station.
func TestLargeMessagesBetweenStations(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 2)
	for i, name := range []string{"sender", "receiver"} {
		c.SaveSource(t, c.Members[0], name, `
function POST() for _ = 1, 12 do objects.send("receiver", "measure", string.rep("<", 256 * 1024 - 2)) end end
function measure(text) state.incr("bytes", #text + 2) end
function GET() return { count = state.get("bytes", 0) } end`)
		c.Move(t, name, c.Members[i])
	}
	c.Retry(t, http.MethodPost, c.Members[0], "/objects/sender", "")
	testenv.Until(t, "the queue is empty", func() bool {
		return strings.Contains(c.Request(http.MethodGet, c.Members[0], "/api/objects/sender/jobs", "").Body, `"jobs":[]`)
	})
	if r := c.Request(http.MethodGet, c.Members[0], "/objects/receiver", ""); r.Count != 3<<20 {
		t.Errorf("got %v, want 3 MiB", r)
	}
}

// TestRoutesBetweenStations reaches the routes of an object on another station, with a request, objects.call and a WebSocket.
func TestRoutesBetweenStations(t *testing.T) {
	t.Parallel()
	const script = `
route("POST /items/{id}", function(request, call) fail(409, { at = call.station, id = request.id, sender = call.sender }) end)
route("POST /order", function() return objects.call("stock", "POST /items/8") end)
route("GET /live", function() return events.subscribe("all", "started", { message = "said" }) end)
function said(_, call) return call.station end`
	c := stationtest.NewCluster(t, 2)
	front := c.Members[0]
	for i, name := range []string{"shop", "stock"} {
		c.SaveSource(t, front, name, script)
		c.AwaitSource(t, name, script, 1)
		c.Move(t, name, c.Members[i])
	}
	for path, want := range map[string]string{
		"/objects/stock/items/7": `{"at":"station2","id":"7"}`,
		"/objects/shop/order":    `{"at":"station2","id":"8","sender":"shop"}`,
	} {
		testenv.Until(t, path+" returns "+want, func() bool {
			r := c.Request(http.MethodPost, front, path, "")
			return r.Status == http.StatusConflict && r.Body == want
		})
	}
	stationtest.Connect(t, front.URL+"/objects/stock/live").Want("started").Send("{}").Want("station2")
}
