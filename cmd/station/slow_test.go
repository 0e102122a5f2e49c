//go:build slow || soak

package main_test

import "testing"

// TestScriptsSlow runs the test scripts that TestScripts leaves out.
func TestScriptsSlow(t *testing.T) {
	var files []string
	for _, name := range slowScripts {
		files = append(files, scriptFile(name))
	}
	runScripts(t, files)
}
