package heap

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestBallastIsNotResident allocates the ballast where the heap ends in pages that have been used before.
func TestBallastIsNotResident(t *testing.T) {
	testenv.SkipIfRace(t)
	if os.Getenv("HEAP_TEST_CHILD") == "" { // the test needs a new heap, with small pages
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "HEAP_TEST_CHILD=1", "GOGC=off", "GOMAXPROCS=1", "GODEBUG=disablethp=1")
		out, err := child.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	runtime.GC() // the first collection allocates memory, which must not follow the garbage
	residentBytes(t)
	sink = make([]byte, 2<<20)
	sink = nil
	runtime.GC()

	before := residentBytes(t)
	AllocBallast()
	grown := residentBytes(t) - before
	if grown > minGrowth/2 {
		t.Errorf("the ballast made %d bytes resident", grown)
	}
}

// residentBytes returns the process's resident set size.
func residentBytes(t *testing.T) int {
	t.Helper()
	statm, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Fatal(err)
	}
	var total, resident int // in pages
	_, err = fmt.Sscan(string(statm), &total, &resident)
	if err != nil {
		t.Fatal(err)
	}
	return resident * os.Getpagesize()
}
