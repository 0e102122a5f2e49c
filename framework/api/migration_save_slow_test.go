//go:build slow || soak

package api

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
)

// TestUntriedInstances migrates more instances than a dry run tries.
func TestUntriedInstances(t *testing.T) {
	const cart = `object.instances = { max = 2000 } object.history = { except = { "secret" } }
		function POST() state.set("secret", 1) end function GET() return state.get("secret") end
		function harmless() state.set("n", 1) end function bad() state.set("secret", 2) end `
	s := open(t, "cart.lua", cart)
	for n := range 1002 {
		s.do("POST", fmt.Sprintf("/objects/cart:%04d", n), "")
	}
	save := func(migrations string) string {
		text := cart + "object.migrations = " + migrations
		done, err := s.parts.Sources.Publish(t.Context(), sources.Publication{Object: "cart", Text: []byte(text)})
		must(t, err)
		return fmt.Sprint(done.Notes)
	}
	if notes := save(`{ "harmless" }`); strings.Contains(notes, "Saved") || !strings.Contains(notes, "of the 1002 instances") {
		t.Errorf("a migration that can be undone: got %s, want only a warning", notes)
	}
	_, saved, _ := strings.Cut(save(`{ "harmless", "bad" }`), "--backup ")
	saved, _, _ = strings.Cut(saved, `"`)
	s.do("GET", "/objects/cart:1001", "").want(t, 200, "2")
	s.reverse(saved)
	s.do("GET", "/objects/cart:1001", "").want(t, 200, "1")
}
