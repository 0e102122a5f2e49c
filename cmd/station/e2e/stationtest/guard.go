package stationtest

import (
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// The scripts "office" and "desk", for CheckGuard.
const (
	GuardingSite = `object.mounts = { ["/desks"] = "desk" }
local login = require "station.login"
function POST() login.add("ada") return login.issue("ada") end
function PUT(_, call) state.set("banned", call.headers.authorization) end
function object.before(_, call)
  if call.route ~= "/desks/{name}/" then return end
  call.member = login.user(call) or fail(401, "login_required", "Please log in.")
  if state.get("banned") == call.headers.authorization then fail(403, "banned", "You are banned.") end
  call.cookies.site = call.station
end`
	GuardedInstance = `object.instances = { max = 100 }
function GET(_, call) return events.subscribe("all", "hello " .. call.member, { message = "said", close = "left" }) end
function POST(_, call) return call.member .. " sent " .. #call.body .. ", " .. state.get("left", "nobody") .. " left" end
route("GET /open", function() return events.subscribe("all", "hello") end)
route("GET /notes", function(_, call) return call.member .. " has " .. state.get("notes", 0) end)
route("PUT /notes", function(request) state.set("notes", request.n) end)
function said(_, call) return "from " .. call.member end
function left(_, call) state.set("left", call.member) end`
)

// CheckGuard checks requests for a guarded desk through a station's URL, and that a logout or a ban ends only its own session's stream. It
// returns the socket of another session.
func CheckGuard(t *testing.T, station, name string) Socket {
	t.Helper()
	c, site := LoopbackClient(), SiteURL("office", station)
	desk := site + "/desks/" + name
	testenv.Until(t, "the guard refuses a request", func() bool {
		return Send(t, c, "POST", desk, "", nil).Status == http.StatusUnauthorized
	})
	logIn := func() map[string]string {
		return map[string]string{"Authorization": "Bearer " + Send(t, c, "POST", site, "", nil).Body}
	}
	leaving, staying := logIn(), logIn()
	post := func(want string) {
		testenv.Until(t, "the desk responds with "+want, func() bool {
			r := Send(t, c, "POST", desk, strings.Repeat("x", 200_000), staying)
			return strings.Contains(r.Body, want) && len(r.Header["Set-Cookie"]) == 1
		})
	}
	post("ada sent 200000")
	closed := Connect(t, desk, "Authorization", leaving["Authorization"]).Want("hello ada")
	open := Connect(t, desk, "Authorization", staying["Authorization"]).Want("hello ada")
	Send(t, c, "POST", site+"/logout", "", leaving)
	closed.Want("closed 1012")
	post("ada left")

	Send(t, c, "PUT", desk+"/notes?n=0", "", staying)
	watcher := Connect(t, desk+"/notes", "Authorization", staying["Authorization"]).Want("ada has 0")
	for _, n := range []string{"0", "1"} { // without and with a result that could overtake the ban
		banned := logIn()
		closed = Connect(t, desk+"/notes", "Authorization", banned["Authorization"]).Want("ada has 0")
		Send(t, c, "PUT", site, "", banned)
		Send(t, c, "PUT", desk+"/notes?n="+n, "", staying)
		closed.Want("closed 1012")
	}
	_ = watcher.Want("ada has 1").CloseNow() // the test is done with it
	return open.Send("{}").Want("from ada")
}
