package luahost

import (
	"flag"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// randomPrograms is the number of programs in TestPrograms. The comparisons with Lua derive their counts from it.
var randomPrograms = testenv.Size(200, 20_000)

// survive runs a program in the child and fails where that did not contain it.
func (n *nursery) survive(t *testing.T, source string) report {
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

// FuzzProgram runs programs in a child process: the fuzzer's bytes as a program's
// text, or as the choices of one that uses what scripts are given. Whatever a
// program does, each load and call of it ends within its time and some slack with
// an answer or an error that is known, and the child lives on, no larger than
// its limits make it.
func FuzzProgram(f *testing.F) {
	testenv.SkipIfRace(f)
	if attacks, near := hostileScripts(f); flag.Lookup("test.fuzz").Value.String() != "" { // else TestHostileScripts and TestNearScripts run them
		for _, s := range slices.Concat(attacks, near) {
			f.Add(true, []byte(s.Source))
		}
	}
	for seed := range uint64(20) {
		f.Add(false, randomChoices(rand.New(rand.NewPCG(seed, 0))))
	}
	var n nursery
	f.Cleanup(n.stop)
	f.Fuzz(func(t *testing.T, text bool, data []byte) {
		source := string(data)
		if !text {
			source = write(data)
		}
		n.survive(t, source)
	})
}
