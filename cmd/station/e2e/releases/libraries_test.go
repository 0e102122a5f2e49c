//go:build external

package releases_test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

// debianLua is where the Debian packages lua-penlight, lua-dkjson and lua-inspect install their files.
const debianLua = "/usr/share/lua/5.1"

// TestPublishedLibraries checks that unchanged copies of Penlight, dkjson and inspect return the same results in a station as in lua5.1.
func TestPublishedLibraries(t *testing.T) {
	t.Parallel()
	lua := exec.CommandContext(t.Context(), testenv.Program(t, "lua5.1"), "-e", `io.write(require("sample")())`)
	lua.Env, lua.Stderr = []string{"TZ=UTC", "LUA_CPATH=/none", "LUA_PATH=testdata/?.lua;" + debianLua + "/?.lua"}, os.Stderr
	want, err := lua.Output()
	if err != nil {
		t.Fatalf("lua5.1: %v; this test needs the Debian packages lua-penlight, lua-dkjson and lua-inspect", err)
	}
	compare := func(s *stationtest.Station, object string) {
		t.Helper()
		if d := cmp.Diff(string(want), string(s.Fetch(http.MethodGet, "/objects/"+object, nil, http.StatusOK))); d != "" {
			t.Errorf("lua5.1 (-) and the station (+):\n%s", d)
		}
	}
	files := libraryProject(t)

	// The files of Penlight that need a C library must not block a deployment, a backup or a restore.
	work, _ := emptyWorkDir(t)
	must(t, stationtest.WriteNew(filepath.Join(work, "station.hcl"), "watch = false\n"))
	s := stationtest.LaunchIn(t, work)
	must(t, deploy(s.URL, apitypes.DeployRequest{Files: files}))
	compare(s, "app")
	s.Shutdown()
	s = stationtest.LaunchIn(t, work)
	compare(s, "app")
	stationtest.Shell(t, work, s.URL, "station backup create app --to app.tar && station backup create --to backup.tar")
	s.Shutdown()
	for _, command := range []string{"station restore --from app.tar", "station restore --from backup.tar"} {
		other, _ := emptyWorkDir(t)
		s = stationtest.LaunchIn(t, other)
		stationtest.Shell(t, work, s.URL, command)
		compare(s, "app")
		s.Shutdown()
	}

	files["lib/third_party.lua"] = `return { "pl", "dkjson", "inspect" }`
	work, scripts := emptyWorkDir(t)
	must(t, os.MkdirAll(filepath.Join(scripts, "lib", "pl"), 0o700))
	for path, text := range files {
		must(t, stationtest.WriteNew(filepath.Join(scripts, path), text))
	}
	s = stationtest.LaunchIn(t, work)
	compare(s, "app")
	if out := stationtest.Shell(t, work, s.URL, "station check --strict"); !strings.Contains(out, "no problems found") {
		t.Errorf("station check: %s", out)
	}
	s.Shutdown()
}

// libraryProject returns the files of a project whose object "app" runs testdata/sample.lua.
func libraryProject(t *testing.T) map[string]string {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		must(t, err)
		return string(text)
	}
	files := map[string]string{
		"app.lua":        "local sample = require 'sample'\nfunction GET() return sample() end",
		"lib/sample.lua": read("testdata/sample.lua"),
	}
	paths, err := filepath.Glob(debianLua + "/pl/*.lua")
	must(t, err)
	for _, path := range append(paths, debianLua+"/dkjson.lua", debianLua+"/inspect.lua") {
		files["lib"+strings.TrimPrefix(path, debianLua)] = read(path)
	}
	return files
}
