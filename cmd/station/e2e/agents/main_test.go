//go:build slow || external || browser || soak

// Package agents_test tests the features for coding agents: "station mcp" and the AGENTS.md file that "station init" writes.
package agents_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) { stationtest.Main(m) }
