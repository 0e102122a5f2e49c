//go:build slow || soak

// Package bench_test measures throughput, latency and the cost of large objects.
package bench_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

func TestMain(m *testing.M) {
	stationtest.Helper("bare-hello", bareHello)
	stationtest.Helper("orders-extension", ordersExtension)
	stationtest.MainWithDefaultLimits(m)
}
