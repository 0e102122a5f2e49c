//go:build slow || external || browser || soak

// Package undo_test tests undo on large objects and in a cluster. It also checks random combinations of features against a
// model (see model_test.go).
package undo_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestMain(m *testing.M) { stationtest.Main(m) }

// launch starts a station that keeps its scripts and data in the given folder.
func launch(t *testing.T, work string, flags ...string) *stationtest.Station {
	scripts := filepath.Join(work, "scripts")
	if err := os.MkdirAll(scripts, 0o700); err != nil {
		t.Fatal(err)
	}
	cmd := stationtest.ServeCommand(t, scripts, filepath.Join(work, "data"))
	cmd.Args = append(cmd.Args, flags...)
	return stationtest.Launch(t, cmd)
}

// target is an object on a running station.
type target struct {
	t      *testing.T
	client *http.Client
	url    string // of the station
	object string
	secret string   // of the token that requests use; empty for the local operator
	trace  []string // the requests that can change something

	cluster *stationtest.Cluster // nil for a standalone station
}

func newTarget(t *testing.T, url, object string) *target {
	return &target{t: t, client: stationtest.NewClient(t), url: url, object: object}
}

// hostClient returns a client that sends the requests for all hosts to the station.
func (o *target) hostClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, strings.TrimPrefix(o.url, "http://"))
	}}}
}

func cacheHits(o *target) int {
	_, rest, _ := strings.Cut(o.send(http.MethodGet, "/metrics", nil, nil).Body, "\nstation_cache_hits_total ")
	var hits float64
	if _, err := fmt.Sscan(rest, &hits); err != nil {
		o.t.Fatalf("reading station_cache_hits_total: %v", err)
	}
	return int(hits)
}

// request sends a request, retrying while the object is migrating. A string body is sent as an archive, and any other body as JSON.
func (o *target) request(method, path string, body any) (r stationtest.Response) {
	o.t.Helper()
	text, raw := body.(string)
	shown, header := "", map[string]string{"Content-Type": "application/x-tar"}
	if !raw && body != nil {
		text = encode(body)
		shown, header["Content-Type"] = text, "application/json"
	}
	if o.secret != "" {
		header["Authorization"] = "Bearer " + o.secret
	}
	testenv.Until(o.t, "the migration has stopped", func() bool {
		r = stationtest.Send(o.t, o.client, method, o.url+path, text, header)
		return errorCode(r) != "migrating"
	})
	if method != http.MethodGet {
		o.note("%s %s %.300s: %d %s", method, path, shown, r.Status, r.Header.Get("X-Request-Id"))
	}
	return r
}

// note adds a line to the trace.
func (o *target) note(format string, args ...any) {
	o.trace = append(o.trace, fmt.Sprintf(format, args...))
}

func encode(v any) string {
	text, _ := json.Marshal(v) // the tests use only types that can be encoded
	return string(text)
}

// errorCode returns the code of an error response, or an empty string if the request succeeded.
func errorCode(r stationtest.Response) string {
	var e struct{ Code string }
	if r.Status/100 != 2 && json.Unmarshal([]byte(r.Body), &e) != nil {
		return r.String()
	}
	return e.Code
}

// wantCode sends a request and checks the response's error code. An empty code means that the request must succeed.
func (o *target) wantCode(code, method, path string, body any) stationtest.Response {
	o.t.Helper()
	r := o.request(method, path, body)
	if errorCode(r) != code {
		o.t.Fatalf("%s %s: got %.500s, want the error code %q", method, path, r, code)
	}
	return r
}

// send sends a request that must succeed. If result is not nil, the response is decoded into it.
func (o *target) send(method, path string, body, result any) stationtest.Response {
	o.t.Helper()
	r := o.wantCode("", method, path, body)
	if result != nil {
		if err := json.Unmarshal([]byte(r.Body), result); err != nil {
			o.t.Fatalf("%s %s: %v", method, path, err)
		}
	}
	return r
}

// call calls the object and returns the request ID.
func (o *target) call(method string, body, result any) string {
	o.t.Helper()
	return o.send(method, "/objects/"+o.object, body, result).Header.Get("X-Request-Id")
}

// api sends a request to one of the object's API operations.
func (o *target) api(method, path string, body, result any) {
	o.t.Helper()
	o.send(method, o.path(path), body, result)
}

// path returns the path of one of the object's operations.
func (o *target) path(operation string) string { return "/api/objects/" + o.object + operation }

func (o *target) save(code string) {
	o.t.Helper()
	o.api(http.MethodPut, "/source", apitypes.SourceRequest{Code: &code}, nil)
	o.awaitLive(code)
}

// awaitLive waits until all stations are running the given code. Saving a script waits only briefly for the other stations, so the object's
// home might still be running the old code when the save returns.
func (o *target) awaitLive(code string) {
	o.t.Helper()
	if o.cluster == nil {
		return
	}
	for _, m := range o.cluster.Running() {
		testenv.Until(o.t, m.ID+" runs the new version", func() bool {
			live, _ := o.cluster.Source(m, o.object)
			return live == code
		})
	}
}

// revert previews an undo and applies the preview.
func (o *target) revert(format string, args ...any) (done apitypes.Reverted) {
	o.t.Helper()
	path := "/history/" + fmt.Sprintf(format, args...)
	var preview apitypes.RevertPreview
	o.api(http.MethodGet, path, nil, &preview)
	o.api(http.MethodPost, path+"&preview="+preview.Preview, nil, &done)
	if done.Changed != preview.Changed || done.Conflicting != preview.Conflicting {
		o.t.Fatalf("%s: the preview had %d changes and %d conflicts, but the result is: %s",
			path, preview.Changed, preview.Conflicting, done.Message)
	}
	return done
}

func (o *target) state() map[string]any {
	o.t.Helper()
	var page struct{ State map[string]any }
	o.api(http.MethodGet, "/state", nil, &page)
	return page.State
}
