package workspace_test

import (
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestNameMoves checks that a renamed script keeps its host name, and that no conflict is logged.
func TestNameMoves(t *testing.T) {
	b := newWorkspace(t, "shop.lua", withHost("'shop.example.com'", "shop"))
	b.AwaitScan()
	b.Must(os.Rename(b.Path("shop.lua"), b.Path("store.lua")))
	b.Expect("shop", "not_found")
	b.AwaitSite("shop.example.com", "store")
	if log := b.Output.String(); strings.Contains(log, "level=ERROR") {
		t.Errorf("unexpected error in the log:\n%s", log)
	}
}

// TestNameComesBack checks that an object keeps its host name when its file is missing briefly.
func TestNameComesBack(t *testing.T) {
	b := newWorkspace(t, "shop.lua", withHost("'shop.example.com'", "shop"), "c.lua", withHost("'c.example.com'", "c"))
	b.WantSite("shop.example.com", "shop")
	b.AwaitScan()
	b.Together(func() {
		b.Must(os.Rename(b.Path("shop.lua"), b.Path("away")))
		if err := b.Put("other", withHost("{ 'shop.example.com', 'c.example.com' }", "other")); !errs.Is(err, errs.Source) {
			t.Errorf("save with the name of c: got %v, want a source error", err)
		}
		b.Must(os.Rename(b.Path("away"), b.Path("shop.lua")))
	})
	b.AwaitSite("shop.example.com", "shop")
}

// TestNamesAreSwapped checks that two files that change together can swap host names.
func TestNamesAreSwapped(t *testing.T) {
	const x, y = "{ 'x.example.com', 'www.x.example.com' }", "{ 'y.example.com', 'www.y.example.com' }"
	b := newWorkspace(t, "a.lua", withHost(x, "a"), "b.lua", withHost(y, "b"))
	b.AwaitScan()
	b.Together(func() {
		b.Write("a.lua", withHost(y, "new a"))
		b.Write("b.lua", withHost(x, "new b"))
	})
	b.Expect("a", "new a")
	b.Expect("b", "new b")
	for _, name := range []string{"x.example.com", "www.x.example.com"} {
		b.AwaitSite(name, "b")
		b.AwaitSite(strings.Replace(name, "x.e", "y.e", 1), "a")
	}

	// Reverting a refused file must not release its names.
	b.Save("a.lua", withHost(x, "refused"))
	testenv.Until(b.T, "the file is refused", func() bool { return b.Errors.Of("a").Kind == sources.Refused })
	b.Save("a.lua", withHost(y, "new a"))
	testenv.Until(b.T, "the source error is cleared", func() bool { return b.Errors.Of("a").Kind == "" })
	if err := b.Put("c", withHost("'y.example.com'", "c")); !errs.Is(err, errs.Source) {
		t.Errorf("save with a taken name: got %v, want a source error", err)
	}

	b.Save("d.lua", withHost("'y.example.com'", "d"))
	testenv.Until(b.T, "the new file is refused", func() bool { return b.Errors.Of("d").Kind == sources.Refused })
	b.Must(b.Put("a", returns("none")))
	b.AwaitSite("y.example.com", "d")
}
