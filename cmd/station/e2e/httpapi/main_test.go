//go:build slow || external || browser || soak

// Package httpapi_test tests the HTTP API, its access rules and its handling of malformed requests.
package httpapi_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) { stationtest.Main(m) }
