//go:build slow || external || browser || soak

// Package https_test tests HTTPS with both operator-supplied certificate files and certificates from an ACME server.
package https_test

import (
	"errors"
	"log"
	"os"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) {
	// Pebble runs in this process. By default, it delays and rejects requests at random.
	err := errors.Join(
		os.Setenv("PEBBLE_VA_NOSLEEP", "1"),
		os.Setenv("PEBBLE_WFE_NONCEREJECT", "0"),
		os.Setenv("PEBBLE_AUTHZREUSE", "0"))
	if err != nil {
		log.Fatal(err)
	}
	stationtest.MainWithDefaultLimits(m)
}
