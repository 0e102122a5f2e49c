//go:build slow || soak

package main_test

import (
	"path/filepath"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// boltScripts are those scripts of TestScripts that write and read what storage keeps, of every kind.
var boltScripts = []string{"data", "exported", "follow", "logquery", "logs", "nested", "restored", "saves", "states", "stored"}

// TestScriptsOnBolt runs scripts of TestScripts on the example storage plugin.
func TestScriptsOnBolt(t *testing.T) {
	var files []string
	for _, name := range boltScripts {
		files = append(files, filepath.Join("testdata/script", name+".txtar"))
	}
	runScripts(t, files, stationtest.BoltConfig(t))
}
