//go:build slow || external || soak

package releases_test

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestStoredCodeSurvives(t *testing.T) {
	t.Parallel()
	restartOneStation(t, "watch = false\n")
}

func restartOneStation(t *testing.T, settings string) {
	work := t.TempDir()
	must(t, stationtest.WriteNew(filepath.Join(work, "station.hcl"), settings))
	restartWithEveryFolder(t, []string{filepath.Join(work, "scripts")}, func() []*stationtest.Process {
		return []*stationtest.Process{stationtest.LaunchIn(t, work).Process}
	})
}

const ignoredWarning = "the scripts folder differs from the stored code and is ignored"

// restartWithEveryFolder checks that code, paths and modules survive a restart whatever the stations' scripts folders contain, and that no
// station changes its folder. start starts one station for each of the folders.
func restartWithEveryFolder(t *testing.T, folders []string, start func() []*stationtest.Process) {
	writeFiles(t, folders[0], release(0))
	for _, folder := range folders[1:] { // a joining member's scripts never go live
		writeFiles(t, folder, release(99))
	}
	running := start()
	for _, s := range running {
		awaitSources(t, s.URL, release(0))
	}
	live := 1
	// The first deployment adopts the scripts, so that they can be pruned.
	testenv.Eventually(t, "deploying", func() error { return deploy(running[0].URL, request(0)) })
	testenv.Eventually(t, "deploying", func() error { return deploy(running[0].URL, request(live)) })
	stopAll(t, running)

	for _, c := range []struct {
		name     string
		prepare  func(folder string)
		warnings int
	}{
		{"stale", func(folder string) { writeFiles(t, folder, release(0)) }, 1},
		{"read-only", func(folder string) {
			writeFiles(t, folder, map[string]string{"stray.lua": "function GET() end"})
			must(t, os.Chmod(folder, 0o555))
		}, 1},
		{"empty", func(folder string) { must(t, os.Mkdir(folder, 0o755)) }, 0},
		{"missing", func(string) {}, 0},
	} {
		t.Logf("restarting with %s folders", c.name)
		for _, folder := range folders {
			_ = os.Chmod(folder, 0o755) // if this fails, so does RemoveAll
			must(t, os.RemoveAll(folder))
			c.prepare(folder)
		}
		before := snapshot(t, folders)
		running = start()
		for _, s := range running {
			awaitSources(t, s.URL, release(live))
			if got := liveRelease(t, s.URL); got != live {
				t.Fatalf("%s: release %d is live, want %d", c.name, got, live)
			}
			testenv.Until(t, "the station warns about its folder", func() bool {
				return strings.Count(s.Logs.String(), ignoredWarning) >= c.warnings
			})
		}
		testenv.Eventually(t, "saving a script that needs the stored modules", func() error {
			body := map[string]string{"code": relinked}
			return send(client, http.MethodPut, running[0].URL+"/api/objects/relinked/source", body, new(any))
		})
		live++
		testenv.Eventually(t, "deploying", func() error { return deploy(running[0].URL, request(live)) })
		stopAll(t, running)
		for _, s := range running {
			if got := strings.Count(s.Logs.String(), ignoredWarning); got != c.warnings {
				t.Errorf("%s: got %d warnings about the folder, want %d", c.name, got, c.warnings)
			}
		}
		if diff := cmp.Diff(before, snapshot(t, folders)); diff != "" {
			t.Errorf("%s: the folders changed (-before +after):\n%s", c.name, diff)
		}
	}
}

// awaitSources waits until a station has exactly the given files.
func awaitSources(t *testing.T, url string, want map[string]string) {
	t.Helper()
	testenv.Eventually(t, "the station has the sources", func() error {
		var tree apitypes.SourceTree
		if err := send(client, http.MethodGet, url+"/api/sources", nil, &tree); err != nil {
			return err
		}
		got := map[string]string{}
		for _, f := range tree.Files {
			got[f.Path] = f.Content
		}
		if diff := cmp.Diff(want, got); diff != "" {
			return fmt.Errorf("-want +got:\n%s", diff)
		}
		return nil
	})
}

func stopAll(t *testing.T, running []*stationtest.Process) {
	t.Helper()
	for _, s := range running {
		must(t, s.Stop())
	}
}

func writeFiles(t *testing.T, folder string, files map[string]string) {
	t.Helper()
	for path, text := range files {
		path = filepath.Join(folder, path)
		must(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must(t, stationtest.WriteNew(path, text))
	}
}

// snapshot returns the size and modification time of everything in the folders, by path. It detects writes that permissions do not prevent
// when the test runs as root.
func snapshot(t *testing.T, folders []string) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, folder := range folders {
		err := filepath.Walk(folder, func(path string, info fs.FileInfo, err error) error {
			if err == nil {
				all[path] = fmt.Sprint(info.Size(), info.ModTime())
			}
			return err
		})
		if !errors.Is(err, fs.ErrNotExist) {
			must(t, err)
		}
	}
	return all
}
