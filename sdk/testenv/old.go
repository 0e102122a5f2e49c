package testenv

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Variable has the tests do everything if its value is "all".
const Variable = "STATION_TESTS"

// All reports whether the tests do everything. Ask while a test runs, not before: go test caches
// results, and notices the variable only then.
func All() bool { return os.Getenv(Variable) == "all" }

// Long skips a test that takes long whatever its counts are.
func Long(t testing.TB) {
	t.Helper()
	if !All() {
		t.Skipf("it takes long; %s=all runs it", Variable)
	}
}

// Plain skips a test under the race detector, which would make it slow and show nothing: it does one
// thing after the other, or drives programs that are built without the detector.
func Plain(t testing.TB) {
	t.Helper()
	if Race {
		t.Skip("the race detector sees nothing here; make check runs it without")
	}
}

// Count defines a flag that says how much a test does, and gives its value: that of the command line
// if there is one, else few, or all with STATION_TESTS=all.
func Count[N int | int64 | time.Duration](name string, few, all N, usage string) func() N {
	var value N
	given := false
	flag.Func(name, fmt.Sprintf("%s (default %v, and %v with %s=all)", usage, few, all, Variable), func(text string) (err error) {
		given = true
		switch v := any(&value).(type) {
		case *int:
			*v, err = strconv.Atoi(text)
		case *int64:
			*v, err = strconv.ParseInt(text, 10, 64)
		case *time.Duration:
			*v, err = time.ParseDuration(text)
		}
		return err
	})
	return func() N {
		switch {
		case given:
			return value
		case All():
			return all
		}
		return few
	}
}

// Checks says how often rapid tries each property, unless -rapid.checks does.
func Checks(t testing.TB, few, all int) {
	t.Helper()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "rapid.checks" })
	if given {
		return
	}
	if All() {
		few = all
	}
	if err := flag.Set("rapid.checks", strconv.Itoa(few)); err != nil {
		t.Fatal(err)
	}
}

// Some draws a few of the cases of a test. They all come with STATION_TESTS=all, and where
// -run Test/case asks for one.
func Some[T any](cases []T, few int) []T {
	if All() || few >= len(cases) || strings.Contains(flag.Lookup("test.run").Value.String(), "/") {
		return cases
	}
	cases = slices.Clone(cases)
	rand.Shuffle(len(cases), func(i, j int) { cases[i], cases[j] = cases[j], cases[i] })
	return cases[:few]
}
