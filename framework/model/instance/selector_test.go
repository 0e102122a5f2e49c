package instance

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

func TestSelectorCheck(t *testing.T) {
	for _, s := range []Selector{"cart", "cart:ada", "cart:*", "cart:a*", "room:ada.*"} {
		if err := s.Check(); err != nil {
			t.Errorf("%q: %v", s, err)
		}
	}
	for _, s := range []Selector{"", "*", "cart*", ":*", "*:ada", "cart:", "cart:**", "cart:*a", "../cart", "cart:a/*", `cart:"*`} {
		if err := s.Check(); !errs.Is(err, errs.Invalid) {
			t.Errorf("%q: got %v, want errs.Invalid", s, err)
		}
	}
}

func TestSelectorSelects(t *testing.T) {
	const all = "cart cart:ada cart:ada.1 cart:adam cart:bob carts carts:ada"
	for s, want := range map[Selector]struct{ objects, prefix string }{
		"":           {all, "cart:"},
		"cart":       {"cart", ""},
		"cart:ada":   {"cart:ada", "cart:ada"},
		"cart:*":     {"cart:ada cart:ada.1 cart:adam cart:bob", "cart:"},
		"cart:ada*":  {"cart:ada cart:ada.1 cart:adam", "cart:ada"},
		"cart:ada.*": {"cart:ada.1", "cart:ada."},
		"carts:*":    {"carts:ada", "cart:carts."},
	} {
		var selected []string
		for object := range strings.FieldsSeq(all) {
			if s.Has(id.Object(object)) {
				selected = append(selected, object)
			}
		}
		if got := strings.Join(selected, " "); got != want.objects {
			t.Errorf("%q selects %q, want %q", s, got, want.objects)
		}
		if got := s.Prefix("cart"); got != want.prefix {
			t.Errorf("%q has the prefix %q for cart, want %q", s, got, want.prefix)
		}
	}
}

func TestSelectorRenamesTenants(t *testing.T) {
	const all = "team:ada team:adam room:team.ada.a room:team.adam.a room:team.ada.eve.a room:ada.a room:a"
	for _, c := range []struct {
		from, to Selector
		want     string
	}{
		{"team:ada", "crew:ida", "crew:ida room:crew.ida.a"},
		{"team:*", "crew:*", "crew:ada crew:adam room:crew.ada.a room:crew.adam.a"},
		{"room:team.ada.*", "", "room:team.ada.a"},
		{"team.ada:eve", "team:eve", "room:team.eve.a"},
		{"room:ada.*", "room:team.ada.*", "room:team.ada.a"},
	} {
		var renamed []string
		for name := range strings.FieldsSeq(all) {
			object := id.Object(name)
			if c.from.Has(object) && strings.HasPrefix(name, c.from.Prefix(object.Script())) {
				renamed = append(renamed, string(c.from.Rename(object, c.to)))
			}
		}
		if got := strings.Join(renamed, " "); got != c.want {
			t.Errorf("%q as %q: got %q, want %q", c.from, c.to, got, c.want)
		}
	}
}
