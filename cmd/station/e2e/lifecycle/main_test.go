//go:build slow || external || browser || soak

// Package lifecycle_test tests how a station starts, stops and handles signals.
package lifecycle_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) { stationtest.MainWithDefaultLimits(m) }
