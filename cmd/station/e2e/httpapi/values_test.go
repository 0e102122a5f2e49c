//go:build slow || external || browser || soak

package httpapi_test

import (
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
)

// TestStateValuesOverHTTP checks that state values read back unchanged: in the call that set them, in later calls, after a restart, and on
// another station after an export and import.
func TestStateValuesOverHTTP(t *testing.T) {
	t.Parallel()
	script, err := os.ReadFile("testdata/values.lua")
	if err != nil {
		t.Fatal(err)
	}
	work, scripts := stationtest.WorkDir(t)
	if err := os.WriteFile(filepath.Join(scripts, "values.lua"), script, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, method := range []string{"POST", "GET", "GET"} {
		s := stationtest.LaunchIn(t, work)
		selfCheck(t, s, method, "GET")
		s.Shutdown()
	}
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	data := t.TempDir()
	move(t, "values", filepath.Join(work, "data"), data)
	cmd := exec.Command(path, "serve", "--data", data, "--station-id", "station2", "--scripts", scripts, "--listen", "127.0.0.1:0")
	s := stationtest.Launch(t, cmd)
	selfCheck(t, s, "GET", "GET")
	s.Shutdown()
}

// selfCheck calls the object in testdata/values.lua, which responds with a list of the problems that it found.
func selfCheck(t *testing.T, s *stationtest.Station, methods ...string) {
	t.Helper()
	for _, m := range methods {
		req, err := http.NewRequestWithContext(t.Context(), m, s.URL+"/objects/values", strings.NewReader(""))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := stationtest.NewClient(t).Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if closeErr := resp.Body.Close(); err != nil || closeErr != nil || string(body) != "[]" {
			t.Fatalf("%s: got %d %s, %v; want []", m, resp.StatusCode, body, err)
		}
	}
}

// move exports an object from station1's data folder and imports it into a new data folder for station2. Station1 must be stopped.
func move(t *testing.T, object id.Object, from, to string) {
	t.Helper()
	source, stopSource := openStorage(t, "station1", from)
	defer stopSource()
	target, stopTarget := openStorage(t, "station2", to)
	defer stopTarget()
	archive, err := source.Export(t.Context(), object)
	if err != nil {
		t.Fatal(err)
	}
	_, err = target.Import(t.Context(), object, archive)
	if err = errors.Join(err, archive.Close()); err != nil {
		t.Fatal(err)
	}
}

// openStorage runs the bundled storage plugin on a data folder until stop is called.
func openStorage(t *testing.T, name id.Station, data string) (store *pluginhost.Storage, stop func()) {
	t.Helper()
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	host, err := pluginhost.New(slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	store = &pluginhost.Storage{}
	command := pluginhost.Command{Path: path, Args: []string{"plugin-serve", "storage-tsv"}}
	spec := pluginhost.Spec{Kind: plugin.Storage, Name: "tsv", Command: command}
	running, err := host.Supervise(t.Context(), spec, store.Use(plugin.Config{Station: name, DataDir: data}))
	if err != nil {
		host.Close()
		t.Fatal(err)
	}
	return store, func() {
		running.Stop()
		host.Close()
	}
}
