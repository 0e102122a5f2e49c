//go:build slow || external || browser || soak

// Package cluster_test tests clusters of real station processes.
package cluster_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) { stationtest.MainWithDefaultLimits(m) }
