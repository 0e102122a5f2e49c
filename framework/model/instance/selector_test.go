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
		"carts:*":    {"carts:ada", ""},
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
