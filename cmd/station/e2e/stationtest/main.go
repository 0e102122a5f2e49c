// Package stationtest is the harness for the end-to-end tests. It builds the station binary, starts stations and clusters
// on free ports, and sends requests to them.
package stationtest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// Root is the root directory of the checkout. Main sets it.
var Root string

// Helper runs fn and exits if the test binary was started with name as its first argument. Call it from TestMain, before Main.
func Helper(name string, fn func() error) {
	if len(os.Args) < 2 || os.Args[1] != name {
		return
	}
	if err := fn(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(125) // distinct from the station's exit codes, which a test might expect from a helper
	}
	os.Exit(0)
}

// CallTimeVariable overrides a station's limits.call_time setting, unless it is empty.
const CallTimeVariable = "STATION_LIMITS_CALL_TIME"

// Main runs a package's tests without the developer's STATION_ variables, and exits. Call it from TestMain.
//
// It sets CallTimeVariable to a minute, so that a busy machine does not make calls time out. This also raises the step
// limit. A test that reaches either limit sets the variable to "" for its station.
func Main(m *testing.M) { runMain(m, "1m") }

// MainWithDefaultLimits is like Main, but raises no limit. It is for tests of limits, attacks, speed and outages.
func MainWithDefaultLimits(m *testing.M) { runMain(m, "") }

func runMain(m *testing.M, callTime string) {
	for _, v := range os.Environ() {
		name, _, _ := strings.Cut(v, "=")
		if !strings.HasPrefix(name, "STATION_") {
			continue
		}
		if err := os.Unsetenv(name); err != nil {
			panic(err)
		}
	}
	err := os.Setenv(CallTimeVariable, callTime)
	if err != nil {
		panic(err)
	}
	Root, err = testenv.Root()
	if err != nil {
		panic(err)
	}
	buildDir, err = os.MkdirTemp("", "station-test-")
	if err != nil {
		panic(err)
	}
	stopWatchdog, err := startWatchdog(buildDir)
	if err != nil {
		panic(err)
	}
	// Tests mostly wait for other processes, but soak tests are timing-sensitive.
	code := testenv.Main(m, testenv.Size(4, 1))
	if err := stopWatchdog(); err != nil {
		fmt.Fprintln(os.Stderr, "cleaning up after the tests:", err)
	}
	os.Exit(code)
}
