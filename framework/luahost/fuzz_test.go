package luahost

import (
	"flag"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// randomPrograms is the number of programs that TestPrograms runs. The tests that compare the station with standard Lua
// derive their program counts from this number.
var randomPrograms = testenv.Size(200, 20_000)

// mustRun runs a program in the child process, and fails the test if the program escapes the sandbox's limits.
func (n *childRunner) mustRun(t *testing.T, source string) report {
	t.Helper()
	r, err := n.run(source)
	if err != nil {
		r.Faults = append(r.Faults, err.Error())
	}
	if len(r.Faults) > 0 {
		t.Fatalf("%s\nthe program:\n%s", strings.Join(r.Faults, "\n"), source)
	}
	return r
}

// FuzzProgram runs programs in a child process. The fuzzer's bytes are either the source itself or choices for the
// grammar. Every load and call must end within its time limit plus slack, with a response or a known error, and the
// child must neither crash nor exceed its memory limit.
func FuzzProgram(f *testing.F) {
	testenv.SkipIfRace(f)
	attacks, near := hostileScripts(f)
	if flag.Lookup("test.fuzz").Value.String() != "" { // otherwise TestHostileScripts and TestNearScripts run these scripts
		for _, s := range slices.Concat(attacks, near) {
			f.Add(true, []byte(s.Source))
		}
	}
	for seed := range uint64(20) {
		f.Add(false, randomChoices(rand.New(rand.NewPCG(seed, 0))))
	}
	var n childRunner
	f.Cleanup(n.stop)
	f.Fuzz(func(t *testing.T, text bool, data []byte) {
		source := string(data)
		if !text {
			source = write(data)
		}
		n.mustRun(t, source)
	})
}
