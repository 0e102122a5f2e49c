//go:build slow || external || browser || soak

// Package faults_test tests that no acknowledged write is lost when processes crash or the disk is full.
package faults_test

import (
	"os"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == "faulty-plugin" {
		faultyPlugin(os.Args[2], faultFile(os.Args[3]))
	}
	stationtest.MainWithDefaultLimits(m)
}
