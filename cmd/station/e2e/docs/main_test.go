// Package docs_test runs the examples in the Markdown documents and compares the references with the code.
package docs_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) { stationtest.Main(m) }
