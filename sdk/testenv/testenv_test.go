package testenv

import (
	"flag"
	"testing"
	"time"
)

func TestPatience(t *testing.T) {
	for text, want := range map[string]time.Duration{"": 30 * time.Second, "5m": 5 * time.Minute} {
		t.Setenv("STATION_TEST_PATIENCE", text)
		if got := patience(); got != want {
			t.Errorf("got %v for %q, want %v", got, text, want)
		}
	}
}

func TestSeed(t *testing.T) {
	given := *seedFlag
	t.Cleanup(func() { *seedFlag = given })

	*seedFlag = 0
	first, second := Seed(t), Seed(t)
	if fresh := first != second; fresh != Soak {
		t.Errorf("got seeds %d and %d with Soak = %v", first, second, Soak)
	}
	*seedFlag = 42
	if seed := Seed(t); seed != 42 {
		t.Errorf("got seed %d with -seed=42", seed)
	}
}

var (
	givenFlag   = flag.Int("testenv-given", 0, "used by TestCommandLineOverridesDefault")
	omittedFlag = flag.Int("testenv-omitted", 0, "used by TestCommandLineOverridesDefault")
)

func TestCommandLineOverridesDefault(t *testing.T) {
	if err := flag.Set("testenv-given", "7"); err != nil {
		t.Fatal(err)
	}
	setDefault("testenv-given", 3)
	setDefault("testenv-omitted", 3)
	if *givenFlag != 7 || *omittedFlag != 3 {
		t.Errorf("got %d and %d, want 7 and 3", *givenFlag, *omittedFlag)
	}
}
