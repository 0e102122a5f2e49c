package scriptpath

import (
	"testing"

	"github.com/dbbasic/station/framework/luahost/compile"
)

// TestNoColon checks that no script or module can take the ID of an instance.
func TestNoColon(t *testing.T) {
	for _, name := range []string{"cart:1.lua", "cart:a/b.lua", "lib/a:b.lua", "lib/a:b.css"} {
		if object, _, err := Name(name); err == nil || object != "" {
			t.Errorf("Name(%q) = %q, %v; want an error", name, object, err)
		}
	}
	if _, ok := compile.ModuleName("a:b"); ok {
		t.Error(`"a:b" is a valid module name`)
	}
}
