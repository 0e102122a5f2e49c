//go:build slow || soak

package httpapi_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestTailOnBolt(t *testing.T) {
	t.Parallel()
	followUnderLoad(t, "storage-bolt", stationtest.BoltFlags(t))
}
