//go:build external

package main_test

import (
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestScriptWithNginx runs the one script that needs other programs.
func TestScriptWithNginx(t *testing.T) {
	testenv.Program(t, "nginx")
	testenv.Program(t, "curl")
	runScripts(t, []string{"testdata/external/nginx.txtar"}, "")
}
