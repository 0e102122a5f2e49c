package luahost

import (
	"os"
	"runtime"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestProgramsAreSmall checks the size of a compiled program, because a station keeps a compiled program in memory for every object.
func TestProgramsAreSmall(t *testing.T) {
	source, err := os.ReadFile("../../scripts/tutorial/03_counter.lua")
	if err != nil {
		t.Fatal(err)
	}
	var programs [500]*Program
	before := testenv.LiveHeap()
	for i := range programs {
		if programs[i], err = Compile(source); err != nil {
			t.Fatal(err)
		}
	}
	each := (testenv.LiveHeap() - before) / len(programs)
	runtime.KeepAlive(&programs)
	t.Logf("%d bytes for %d bytes of source", each, len(source))
	if each > 16<<10 {
		t.Errorf("%d bytes of source compile to %d bytes, want at most 16 KiB", len(source), each)
	}
}
