package scriptdir_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/code/workspace/scriptdir"
)

// TestModules checks that Find returns all modules in lib/, whichever part of the folder is selected.
func TestModules(t *testing.T) {
	dir := folder(t, "lib/util.lua", "lib/a/b.lua", "lib/no.dots.lua", "a.lua", "x/lib/c.lua")
	found, _, err := scriptdir.Find(dir, filepath.Join(dir, "a.lua"))
	var names []string
	for _, m := range found.Modules {
		names = append(names, m.Module)
	}
	if err != nil || strings.Join(names, " ") != "a/b util" {
		t.Errorf("modules = %q, %v; want a/b and util", names, err)
	}
	if found, err := scriptdir.List(folder(t, "a.lua")); err != nil || len(found.Modules) > 0 {
		t.Errorf("modules without lib/ = %v, %v; want none", found.Modules, err)
	}
}

// TestFind checks that a path inside the scripts folder selects part of that folder, with the same IDs as on the station, and
// that any other path is treated as a separate folder or a draft.
func TestFind(t *testing.T) {
	dir := folder(t, "a.lua", "shop/cart.lua", "shop/b/c.lua", "shop_cart.lua", "shops/d.lua", "lib/util.lua", "Upper.lua", "other.txt")
	elsewhere := folder(t, "x/y.lua", "z.lua", "z.txt")
	relative, err := filepath.Rel(dir, filepath.Join(elsewhere, "x", "y.lua"))
	if err != nil {
		t.Fatal(err)
	}
	library := folder(t, "y.lua", "lib/m.lua")
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	const all = "a a.lua, lib_util lib/util.lua, shop_b_c shop/b/c.lua, shop_cart shop/cart.lua, shops_d shops/d.lua, " +
		"skipped Upper.lua, twice shop_cart.lua"
	for _, c := range []struct{ path, folder, want string }{
		{"", dir, all},
		{dir, dir, all},
		{link, dir, all},
		{dir + "/shop", dir, "shop_b_c shop/b/c.lua, shop_cart shop/cart.lua, twice shop_cart.lua"},
		{dir + "/shop/../shop/b/", dir, "shop_b_c shop/b/c.lua"},
		{dir + "/a.lua", dir, "a a.lua"},
		{dir + "/shop_cart.lua", dir, "twice shop_cart.lua"},
		{dir + "/lib", dir, "lib_util lib/util.lua"},
		{dir + "/Upper.lua", dir, "skipped Upper.lua"},
		{elsewhere, elsewhere, "x_y x/y.lua, z z.lua"},
		{elsewhere + "/x", elsewhere + "/x", "y y.lua"},
		{library + "/y.lua", library, "y y.lua"},
		{elsewhere + "/x/y.lua", dir, "y " + relative},
	} {
		l, in, err := scriptdir.Find(dir, c.path)
		if err != nil || in != c.folder {
			t.Errorf("%q: %v, folder %q, want %q", c.path, err, in, c.folder)
		}
		var got []string
		for _, s := range l.Scripts {
			got = append(got, string(s.Object)+" "+s.Path)
			if string(s.Text) != "-- "+s.Path && filepath.Dir(s.Path) != "." && in == dir && s.Path != relative {
				t.Errorf("%q: %s has the wrong content %q", c.path, s.Path, s.Text)
			}
		}
		for _, s := range l.Skipped {
			why := "skipped "
			if _, twice := errors.AsType[scriptpath.Twice](s.Err); twice {
				why = "twice "
			}
			got = append(got, why+s.Path)
		}
		if d := cmp.Diff(c.want, strings.Join(got, ", ")); d != "" {
			t.Errorf("%q (-want +got):\n%s", c.path, d)
		}
	}
	for path, want := range map[string]string{
		filepath.Join(dir, "none.lua"):  "there is no file or folder",
		filepath.Join(dir, "other.txt"): "is not an object's script", filepath.Join(elsewhere, "z.txt"): "does not end in .lua",
	} {
		if _, _, err := scriptdir.Find(dir, path); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", path, err, want)
		}
	}
	_, _, err = scriptdir.Find(filepath.Join(dir, "none"), "")
	if err == nil || !strings.Contains(err.Error(), "there is no scripts folder") {
		t.Errorf("missing scripts folder: unexpected error %v", err)
	}
	if l, _, err := scriptdir.Find(filepath.Join(dir, "none"), elsewhere); err != nil || len(l.Scripts) != 2 {
		t.Errorf("other folder without a scripts folder: got %v, %+v; want 2 scripts", err, l)
	}
}
