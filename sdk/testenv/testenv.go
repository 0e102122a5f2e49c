// Package testenv holds the settings that all tests share: sizes, random seeds and timeouts.
//
// Build tags select the tests. A test without a tag needs only Go, works offline and makes the same random choices in
// every run.
//
//	slow      too expensive for the default run
//	external  needs another program or the network, and fails without it
//	browser   needs Chromium or npm, and fails without them
//	soak      takes up to hours; also runs every test at its large size with a fresh seed
//
// CI runs all tags except soak.
package testenv

import (
	"flag"
	"math/rand/v2"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"
)

// Patience is how long a test waits for something that must happen. It is long because the machine may be overloaded,
// and shorter than the timeout of "go test" so that the test can report what it was waiting for.
const Patience = 5 * time.Minute

const defaultSeed = 1

var seedFlag = flag.Uint64("seed", 0, "seed of the random tests (default: fixed, or fresh with the soak tag)")

// Size returns large with the soak tag, and small otherwise.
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
	return rand.New(&lockedSource{source: rand.NewPCG(Seed(t), 0)})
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

// Rapid sets how often rapid checks each property: small times with a fixed seed, or large times with a fresh seed
// under the soak tag. Call it from an init function, so that -rapid.checks and -rapid.seed can override it.
func Rapid(small, large int) {
	setDefault("rapid.checks", Size(small, large))
	setDefault("rapid.seed", Size(defaultSeed, 0)) // 0 makes rapid choose a seed, which it prints on failure
}

// Main runs the tests of a package whose tests mostly wait. It runs up to parallel of them at once, unless -parallel is given.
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

// SkipIfRace skips an expensive test in which the race detector could find nothing, because the test is sequential or
// drives programs that are built without the detector.
func SkipIfRace(t testing.TB) {
	t.Helper()
	if Race {
		t.Skip("this test runs only without the race detector")
	}
}

// Program returns the path of an installed program, and fails the test if it is missing.
// Only tests with the external or browser tag may call it.
func Program(t testing.TB, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		t.Fatalf("this test needs %s; install it or add it to PATH: %v", name, err)
	}
	return path
}
