package compile_test

import (
	"regexp"
	"slices"
	"testing"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/luahost/compile"
)

// TestHintsNameRealFunctions checks that hints recommend only functions that exist.
func TestHintsNameRealFunctions(t *testing.T) {
	named := regexp.MustCompile(`\b[a-z]+(\.[a-z_0-9]+)?\(|\b(json\.null|require)\b`)
	has := []string{"json.null"}
	for _, f := range regexp.MustCompile(`(?m)^function ([\w.]+)`).FindAllSubmatch(luahost.Stub(), -1) {
		has = append(has, string(f[1]))
	}
	for tried, sentence := range compile.HintByName {
		if slices.Contains(has, tried) {
			t.Errorf("%s exists, so it should not have a hint", tried)
		}
		for _, at := range named.FindAllStringIndex(sentence, -1) {
			name := sentence[at[0]:at[1]]
			if name[len(name)-1] == '(' {
				name = name[:len(name)-1]
			}
			if at[0] > 0 && sentence[at[0]-1] == ':' { // a string method
				name = "string." + name
			}
			if !slices.Contains(has, name) {
				t.Errorf("the hint for %s recommends %s, which does not exist", tried, name)
			}
		}
	}
}
