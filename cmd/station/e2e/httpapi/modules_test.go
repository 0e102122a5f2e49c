//go:build slow || soak

package httpapi_test

import (
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestLoginModule runs the script tests of station.login.
func TestLoginModule(t *testing.T) { testModule(t, "login") }

// TestWebModules runs the script tests of station.web and station.admin.
func TestWebModules(t *testing.T) { testModule(t, "web") }

func testModule(t *testing.T, folder string) {
	t.Helper()
	station, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(station, "test", "--timeout", "5m", "--scripts", "framework/luahost/testdata/"+folder)
	cmd.Args = append(cmd.Args, "--secrets", "OIDC_SECRET")
	cmd.Dir, cmd.Env = stationtest.Root, append(os.Environ(), "OIDC_SECRET=a-client-secret-for-tests")
	out, err := cmd.CombinedOutput()
	if err != nil || !regexp.MustCompile(`(?m)^[1-9]\d* passed, 0 failed`).Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
