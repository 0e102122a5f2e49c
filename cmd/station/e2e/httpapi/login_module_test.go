//go:build slow || soak

package httpapi_test

import (
	"os/exec"
	"regexp"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestLoginModule runs the script tests of station.login.
func TestLoginModule(t *testing.T) {
	station, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(station, "test", "--timeout", "5m", "--scripts", "framework/luahost/testdata/login")
	cmd.Dir = stationtest.Root
	out, err := cmd.CombinedOutput()
	if err != nil || !regexp.MustCompile(`(?m)^[1-9]\d* passed, 0 failed`).Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
