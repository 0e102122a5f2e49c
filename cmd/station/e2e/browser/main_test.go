//go:build browser

// Package browser_test drives the console and the example sites in Chromium.
package browser_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) { stationtest.Main(m) }
