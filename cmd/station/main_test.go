package main_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) {
	stationtest.Helper("on-a-terminal", runOnTerminal)
	stationtest.Main(m)
}
