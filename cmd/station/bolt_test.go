//go:build slow || soak

package main_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// boltScripts lists the test scripts that together exercise every kind of stored data.
var boltScripts = []string{"backup_object", "data", "follow", "logquery", "logs", "nested", "restored", "saves", "states", "stored"}

// TestScriptsOnBolt runs a subset of the test scripts against the example storage plugin.
func TestScriptsOnBolt(t *testing.T) {
	var files []string
	for _, name := range boltScripts {
		files = append(files, scriptFile(name))
	}
	runScriptsOn(t, files, scriptStorage{name: "bolt", config: stationtest.BoltConfig(t)})
}
