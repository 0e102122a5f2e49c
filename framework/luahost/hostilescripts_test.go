package luahost

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// hostileScript is a script from testdata/hostile.lua.
type hostileScript struct {
	Name, Source string
	Codes        []string // acceptable error codes; empty if the script must succeed
}

// wants reports whether code is an acceptable outcome. The empty code means success.
func (s hostileScript) wants(code string) bool {
	return slices.Contains(s.Codes, code) || len(s.Codes) == 0 && code == ""
}

// hostileScripts returns two lists: attack scripts, and scripts that stay just below a limit.
func hostileScripts(t testing.TB) (attacks, near []hostileScript) {
	t.Helper()
	text, err := os.ReadFile("testdata/hostile.lua")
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
