//go:build slow || soak

package faults_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestIncrementsOnBolt(t *testing.T) { countIncrements(t, stationtest.BoltFlags(t)) }

func TestStorageKilledOnBolt(t *testing.T) {
	t.Parallel()
	killStorage(t, "storage-bolt", stationtest.BoltFlags(t))
}
