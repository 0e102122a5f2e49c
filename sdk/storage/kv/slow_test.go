//go:build slow || soak

package kv_test

import (
	"testing"

	"github.com/dbbasic/station/sdk/internal/memdb"
	"github.com/dbbasic/station/sdk/storage/kv/kvtest"
	"github.com/dbbasic/station/sdk/testenv"
)

func init() { testenv.Rapid(3, 1000) }

func TestConformance(t *testing.T) {
	testenv.SkipIfRace(t)
	kvtest.Run(t, options(t, memdb.New()))
}
