//go:build slow || external || browser || soak

// Package limits_test tests that hostile scripts, slow clients and large files stay within their limits.
package limits_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) { stationtest.MainWithDefaultLimits(m) }
