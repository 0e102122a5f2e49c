//go:build external

// Package install_test tests "station install" in a disposable sandbox that mirrors the machine.
package install_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) { stationtest.MainWithDefaultLimits(m) }
