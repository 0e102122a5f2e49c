//go:build slow || soak

package limits_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// hostileScript is a script from luahost's testdata/hostile.lua.
type hostileScript struct {
	Name, Source string
	Codes        []string // the expected error codes; empty if it must succeed
}

// wants reports whether code is an expected outcome of the script. An empty code means success.
func (s hostileScript) wants(code string) bool {
	return slices.Contains(s.Codes, code) || len(s.Codes) == 0 && code == ""
}

// hostileScripts returns the attacks, and the scripts that stay just below a limit.
func hostileScripts(t *testing.T) (attacks, near []hostileScript) {
	t.Helper()
	text, err := os.ReadFile(stationtest.Root + "/framework/luahost/testdata/hostile.lua")
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range strings.Split(string(text), "\n--- ")[1:] {
		head, source, _ := strings.Cut(part, "\n")
		names := strings.Fields(head)
		s := hostileScript{names[0], source, names[1:]}
		if strings.HasPrefix(s.Name, "near_") {
			near = append(near, s)
		} else {
			attacks = append(attacks, s)
		}
	}
	return attacks, near
}
