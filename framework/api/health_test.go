package api

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/plugin"
)

// TestHealthResponses checks the exact responses of the health and plugin operations.
func TestHealthResponses(t *testing.T) {
	s := open(t)
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.FixedZone("", 3600))
	healthy := plugins{{Spec: pluginhost.Spec{Kind: plugin.Storage, Name: "tsv"}, Info: plugin.Info{Version: "v1"}, PID: 7, Since: at}}
	unhealthy := append(slices.Clone(healthy), pluginhost.Status{
		Spec: pluginhost.Spec{Kind: plugin.Transport, Name: "http"}, Info: plugin.Info{Version: "v1"},
		Problem: "process 8 exited", Restarts: 2, LastProblem: "process 8 exited", LastSeen: at,
	})
	const (
		fine = `{"status":"ok","station_id":"here","ready":true,` +
			`"checks":[{"name":"plugins","ok":true},{"name":"storage","ok":true},{"name":"registry","ok":true}]}`
		problem = `The transport plugin \"http\" is down (restarted 2 times): process 8 exited.`
		first   = `{"kind":"storage","name":"tsv","version":"v1","healthy":true,"pid":7,` +
			`"up_since":"2026-01-02T02:04:05.000000Z","restarts":0}`
	)
	for _, c := range []struct {
		plugins      plugins
		method, path string
		status       int
		body         string
	}{
		{healthy, "GET", "/api/plugins", 200, `{"status":"ok","plugins":[` + first + `],"count":1}`},
		{unhealthy, "GET", "/api/plugins", 200, `{"status":"ok","plugins":[` + first +
			`,{"kind":"transport","name":"http","version":"v1","healthy":false,"problem":"process 8 exited","restarts":2,` +
			`"last_problem":"process 8 exited","last_problem_at":"2026-01-02T02:04:05.000000Z"}],"count":2}`},
		{healthy, "GET", "/health", 200, fine}, {healthy, "GET", "/health/ready", 200, fine}, {healthy, "HEAD", "/health/ready", 200, ""},
		{unhealthy, "GET", "/health", 200,
			strings.NewReplacer(`"plugins","ok":true`, `"plugins","ok":false,"problem":"`+problem+`"`,
				`"ready":true`, `"ready":false`).Replace(fine)},
		{unhealthy, "HEAD", "/health/ready", 503, ""},
		{unhealthy, "GET", "/health/ready", 503,
			`{"status":"error","error":"The station is not ready. plugins: ` + problem + `","code":"not_ready"}`},
		{healthy, "OPTIONS", "/health", 204, ""},
		{healthy, "POST", "/health", 405,
			`{"status":"error","error":"The method POST is not allowed here; use GET, HEAD, OPTIONS.","code":"method_not_allowed"}`},
		{healthy, "GET", "/api/plugins?limit=1", 400,
			`{"status":"error","error":"This operation takes no parameters, but the query contains \"limit\".",` +
				`"code":"unknown_parameter"}`},
		{healthy, "GET", "/health/", 404,
			`{"status":"error","error":"There is nothing at \"/health/\". The API is under /api/ (see /api/openapi.json). ` +
				`Call an object at /objects/{id}, or open its site at http://{id}.localhost/","code":"no_such_path"}`},
	} {
		s.plugins = c.plugins
		got := s.do(c.method, c.path, "")
		got.want(t, c.status, c.body)
		if cache := got.Header.Get("Cache-Control"); (c.status == 200 || c.status == 503) && cache != "no-store" {
			t.Errorf("%s %s has Cache-Control %q, want no-store", c.method, c.path, cache)
		}
	}
}

// TestClusterInfo checks that a standalone station is its own leader and reports the address of the listener that received the request.
func TestClusterInfo(t *testing.T) {
	s := open(t)
	const none = `{"status":"ok","station_id":"here","is_master":true,"role":"master","host":"","port":0,"url":"","cluster_endpoint":""}`
	s.do("GET", "/api/cluster/info", "").want(t, 200, `{"status":"ok","station_id":"here","is_master":true,"role":"master",`+
		`"host":"127.0.0.1","port":8001,"url":"http://127.0.0.1:8001","cluster_endpoint":"http://127.0.0.1:8001/cluster"}`)
	for _, at := range []net.Addr{nil, &net.UnixAddr{Name: "station.sock", Net: "unix"}} {
		s.Handler = s.listen(Serving{}, at)
		s.do("GET", "/api/cluster/info", "").want(t, 200, none)
	}
	s.Handler = s.listen(Serving{}, &net.TCPAddr{IP: net.IPv6loopback, Port: 80})
	got := s.do("GET", "/api/cluster/stations", "").body
	if !strings.Contains(got, `"stations":[{"station_id":"here","host":"::1","port":80,"url":"http://[::1]:80","last_heartbeat":"2`) {
		t.Errorf("got %s", got)
	}
}

// TestStandaloneClusterOperations checks how the cluster operations fail on a standalone station.
func TestStandaloneClusterOperations(t *testing.T) {
	s := open(t)
	s.do("GET", "/api/cluster/token", "").wantError(t, 409, "no_cluster")
	s.do("POST", "/api/cluster/remove", `{"station_id":"other"}`).wantError(t, 409, "no_cluster")
	s.do("POST", "/api/cluster/recover", "").wantError(t, 409, "no_cluster")
	s.do("POST", "/api/cluster/move", `{"object_id":"a","to_station":"other"}`).wantError(t, 409, "no_cluster")
	s.do("POST", "/api/cluster/drain", "").wantError(t, 409, "no_cluster")
	s.do("GET", "/api/cluster/conflicts", "").want(t, 200, `{"status":"ok","conflicts":[],"count":0}`)
	s.do("GET", "/api/cluster/conflicts/a.b.1-2", "").wantError(t, 404, "no_such_conflict")
	s.do("POST", "/api/cluster/conflicts/a.b.1-2/apply", "").wantError(t, 404, "no_such_conflict")
	s.do("DELETE", "/api/cluster/conflicts/a.b.1-2", "").wantError(t, 404, "no_such_conflict")
	s.do("POST", "/api/cluster/remove", "").wantError(t, 400, "bad_station_id")
	s.do("POST", "/api/cluster/move", "").wantError(t, 400, "bad_object_id")
	s.do("POST", "/api/cluster/move", `{"object_id":"a"}`).wantError(t, 400, "bad_station_id")
	s.do("POST", "/api/cluster/move", `{"object_id":"a","to_station":"b","from_station":"."}`).wantError(t, 400, "bad_station_id")
	s.do("POST", "/api/cluster/drain", `{"station_id":"."}`).wantError(t, 400, "bad_station_id")
	s.do("POST", "/api/cluster/init", "no").wantError(t, 400, "bad_json")
	s.do("POST", "/api/cluster/init", `{"cluster_listen":1}`).wantError(t, 400, "bad_json")
}
