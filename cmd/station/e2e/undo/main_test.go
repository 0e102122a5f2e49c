// Package undo_test tests undo and restore: against a model, on large objects, and in a cluster.
package undo_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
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

	cluster *stationtest.Cluster // nil for a standalone station
}

func newTarget(t *testing.T, url, object string) *target {
	return &target{t: t, client: stationtest.NewClient(t), url: url, object: object}
}

// send sends a request, and decodes its successful response into result unless that is nil.
func (o *target) send(method, path string, body, result any) stationtest.Response {
	o.t.Helper()
	var text []byte
	if body != nil {
		text, _ = json.Marshal(body)
	}
	r := stationtest.Send(o.t, o.client, method, o.url+path, string(text), map[string]string{"Content-Type": "application/json"})
	if r.Status/100 != 2 {
		o.t.Fatalf("%s %s: %.500s", method, path, r)
	}
	if result != nil {
		if err := json.Unmarshal([]byte(r.Body), result); err != nil {
			o.t.Fatalf("%s %s: %v", method, path, err)
		}
	}
	return r
}

// call calls the object, and returns the request ID.
func (o *target) call(method string, body, result any) string {
	o.t.Helper()
	return o.send(method, "/objects/"+o.object, body, result).Header.Get("X-Request-Id")
}

// api requests one of the object's operations.
func (o *target) api(method, path string, body, result any) {
	o.t.Helper()
	o.send(method, "/api/objects/"+o.object+path, body, result)
}

func (o *target) save(code string) {
	o.t.Helper()
	o.api(http.MethodPut, "/source", apitypes.SourceRequest{Code: &code}, nil)
	o.awaitLive(code)
}

// awaitLive waits until all stations run a script. A save waits only briefly for the others, and the home may be one of them.
func (o *target) awaitLive(code string) {
	o.t.Helper()
	if o.cluster == nil {
		return
	}
	for _, m := range o.cluster.Running() {
		stationtest.Until(o.t, m.ID+" runs the new version", func() bool {
			live, _ := o.cluster.Source(m, o.object)
			return live == code
		})
	}
}

// revert previews an undo or a restore, and applies the preview.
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
