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
	t.Parallel()
	runScriptsOn(t, scriptFiles(boltScripts), scriptStorage{name: "bolt", config: stationtest.BoltConfig(t)})
}

func TestKernelKilledOnBolt(t *testing.T) {
	t.Parallel()
	killKernel(t, stationtest.BoltFlags(t))
}
