//go:build race

package simtest_test

// usual is how many histories are run with STATION_TESTS=all. The race detector makes each of them
// slow, and has goroutines run in a random order, so that none can be replayed.
const usual = 20
