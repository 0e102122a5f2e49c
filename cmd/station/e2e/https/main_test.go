// Package https_test tests HTTPS, with the operator's certificate files and with certificates from an ACME server.
package https_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) { stationtest.Main(m) }
