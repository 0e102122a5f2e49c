//go:build slow || soak

package main_test

import "testing"

// TestScriptsSlow runs the test scripts that TestScripts leaves out.
func TestScriptsSlow(t *testing.T) {
	t.Parallel()
	runScripts(t, scriptFiles(slowScripts))
}
