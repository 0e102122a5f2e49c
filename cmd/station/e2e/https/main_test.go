// Package https_test tests HTTPS with both operator-supplied certificate files and certificates from an ACME server.
package https_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) { stationtest.Main(m) }
