// Package testenv holds the settings that all tests share: sizes, random seeds and timeouts.
//
// Build tags select the tests. A test without a tag needs only Go, works offline and makes the same random choices in
// every run.
//
//	slow      too expensive for the default run
//	external  needs another program or the network, and fails without it
//	browser   needs Chromium or npm, and fails without them
//	soak      can take hours; also runs every test at its large size with a fresh seed
//
// CI runs the tests for all tags except soak.
package testenv

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Patience is how long a test waits for something that must happen. The default of 30 seconds lets a failing test end quickly. On an
// overloaded machine, set STATION_TEST_PATIENCE to a longer duration, such as 5m.
var Patience = patience()

func patience() time.Duration {
	text := cmp.Or(os.Getenv("STATION_TEST_PATIENCE"), "30s")
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 {
		panic(fmt.Sprintf("STATION_TEST_PATIENCE is %q; set it to a positive duration such as 5m", text))
	}
	return d
}

const defaultSeed = 1

var seedFlag = flag.Uint64("seed", 0, "seed for randomized tests (default: a fixed seed, or a random one with the soak build tag)")

// Size returns large if the tests were built with the soak tag, and small otherwise.
func Size[T any](small, large T) T {
	if Soak {
		return large
	}
	return small
}

// Seed returns the seed for a random test and logs it. The seed is fixed by default and fresh with the soak tag.
// The -seed flag overrides both.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed := *seedFlag
	if seed == 0 {
		seed = Size(defaultSeed, 1+rand.Uint64N(1<<40))
	}
	t.Logf("random seed: -seed=%d", seed)
	return seed
}

// Rand returns a random number generator seeded by Seed. It is safe for concurrent use.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return RandFrom(Seed(t))
}

// RandFrom is like Rand, but uses the given seed.
func RandFrom(seed uint64) *rand.Rand {
	return rand.New(&lockedSource{source: rand.NewPCG(seed, 0)})
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}

// Rapid sets how many times package rapid checks each property. By default, the small count and a fixed seed are used; with
// the soak tag, the large count and a fresh seed are used. Call Rapid from an init function, so that the -rapid.checks and
// -rapid.seed flags can override these settings.
func Rapid(small, large int) {
	setDefault("rapid.checks", Size(small, large))
	setDefault("rapid.seed", Size(defaultSeed, 0)) // 0 makes rapid choose a seed, which it prints on failure
}

// Main runs a package's tests, using the given value as the default for the -parallel flag. Use Main for tests that
// spend most of their time waiting.
func Main(m *testing.M, parallel int) int {
	setDefault("test.parallel", parallel)
	return m.Run()
}

// setDefault sets a flag unless the command line has already set it.
func setDefault(name string, value int) {
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == name })
	if given {
		return
	}
	if err := flag.Set(name, strconv.Itoa(value)); err != nil {
		panic(err)
	}
}

var parallelTests sync.Map // keys are *testing.T

// Parallel calls t.Parallel at most once per test, so helpers may call it too.
func Parallel(t *testing.T) {
	_, called := parallelTests.LoadOrStore(t, true)
	if !called {
		t.Parallel()
	}
}

// Bubble runs f as a parallel test with a fake clock; see package synctest. Waiting then takes no time, and a busy
// machine cannot make a timeout expire. The clock advances only while all of the test's goroutines are blocked, so f
// must not use sockets, child processes, file notifications, an endless script, or its parent test's context.
func Bubble(t *testing.T, f func(*testing.T)) {
	Parallel(t)
	synctest.Test(t, func(t *testing.T) {
		parallelTests.Store(t, true)                // synctest forbids t.Parallel
		t.Cleanup(func() { time.Sleep(time.Hour) }) // lets the goroutines that wait for a timeout end
		f(t)
	})
}

// SkipIfRace skips an expensive test in which the race detector could find nothing, because the test is sequential or
// drives programs that are built without the detector.
func SkipIfRace(t testing.TB) {
	t.Helper()
	if Race {
		t.Skip("this test runs only without the race detector")
	}
}

// Program returns the path of an installed program, and fails the test if the program is missing.
// Only tests with the external or browser tag may call Program.
func Program(t testing.TB, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Fatalf("this test needs %s; install it or add it to PATH: %v", name, err)
	}
	return path
}
