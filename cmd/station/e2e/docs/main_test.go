//go:build slow || external || browser || soak

// Package docs_test runs the examples in the Markdown documents and compares the references with the code.
package docs_test

import (
	"regexp"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) { stationtest.Main(m) }

var scriptName = regexp.MustCompile(`^-- scripts/((?:lib/)?[a-z0-9_]+)\.lua\n`)
