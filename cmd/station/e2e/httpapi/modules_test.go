//go:build slow || soak

package httpapi_test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api"
	"github.com/dbbasic/station/framework/code/sources/scripttest"
	"github.com/dbbasic/station/framework/code/workspace/scriptdir"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
)

// TestLoginModule runs the script tests of station.login.
func TestLoginModule(t *testing.T) {
	t.Parallel()
	testModule(t, "login")
}

// TestWebModules runs the script tests of station.web and station.admin.
func TestWebModules(t *testing.T) {
	t.Parallel()
	testModule(t, "web")
}

// testModule runs the tests in a folder, and checks that no bundled module has changed a VM, which would turn off the response cache.
func testModule(t *testing.T, folder string) {
	t.Helper()
	found, _, err := scriptdir.Find(filepath.Join(stationtest.Root, "framework/luahost/testdata", folder), "")
	if err != nil {
		t.Fatal(err)
	}
	modules := luahost.Modules{}
	for _, m := range found.Modules {
		modules[m.Module] = luahost.CompileModule(m.Module, m.Text)
	}
	objects := scripttest.Objects{}
	for _, script := range found.Scripts {
		if script.Module == "" {
			objects[script.Object] = watchedScript(t, script, modules)
		}
	}
	tests := 0
	for object, script := range objects {
		report, err := scripttest.Run(t.Context(), func() (*luahost.VM, error) { return script.Load(nil) }, scripttest.Options{
			Object: object, Station: "test", Version: 1, Limits: kernel.DefaultLimits(), Serve: api.ServeTest, Others: objects,
		})
		if err != nil {
			t.Fatal(err)
		}
		tests += len(report.Tests)
		for _, result := range report.Tests {
			if result.Outcome != scripttest.Passed {
				t.Errorf("%s: %s: %s\n%s", object, result.Name, result.Reason, result.Traceback)
			}
		}
	}
	if tests == 0 {
		t.Error("found no tests")
	}
}

// ownChange matches a line with which a test changes its own VM, through a setting, the simulated provider or the fake log.
var ownChange = regexp.MustCompile(`\b(login|provider)\.[\w., ]+ = |insert\(provider\.|logged = `)

// watchedScript compiles a script. When the test ends, it checks every VM that has loaded the script.
func watchedScript(t *testing.T, script scriptdir.Script, modules luahost.Modules) scripttest.Script {
	t.Helper()
	p, err := luahost.CompileFile(script.Path, script.Text)
	if err == nil {
		p, _, err = p.Link(modules)
	}
	if err != nil {
		t.Fatal(err)
	}
	p.Settings.Outgoing.Secrets = map[string]string{"OIDC_SECRET": "a-client-secret-for-tests"}
	p.Settings.Outgoing.MailRate = 100
	limits := luahost.DefaultLimits()
	limits.Time = 5 * time.Minute
	lines := strings.Split(string(script.Text), "\n")
	return scripttest.Script{Version: 1, Load: func(pass func()) (*luahost.VM, error) {
		vm, err := p.NewVM(limits, pass)
		if err != nil {
			return nil, err
		}
		t.Cleanup(func() {
			change := vm.Lasting
			isOwn := change.File == "lib/provider.lua" || change.File == script.Path && ownChange.MatchString(lines[change.Line-1])
			if change.Cause != "" && !isOwn {
				t.Errorf("%s: %s:%d %s", script.Path, change.File, change.Line, change.Cause)
			}
		})
		return vm, nil
	}}
}
