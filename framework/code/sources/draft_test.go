package sources_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// draft returns the result of a draft's GET, or the error that saving the draft would produce.
func draft(b *fixture, object id.Object, text string, files map[string]string) string {
	b.T.Helper()
	s, err := b.Runner.Draft(b.T.Context(), sources.Publication{Object: object, Text: []byte(text), Files: files})
	if err != nil {
		return errs.From(err).Text()
	}
	r := b.Kernel.Try(b.T.Context(), kernel.DryRun{Call: model.Call{Object: object, Method: "GET"}, Draft: s.Script})
	b.Must(r.Err)
	return string(r.Result.Body)
}

// TestDraft checks that a draft has the same modules, files and errors as a save, and changes nothing.
func TestDraft(t *testing.T) {
	b := newWorkspace(t, "a/shop.lua", shows("one", "page.html"), "a/shop/page.html", "page", "a/shop/new.css", "css",
		"lib/m.lua", "return 'module'", "lib/unused.css", "unused", "lib/latin.css", "caf\xe9",
		"site.lua", "object = { host = 'shop.example.com', access = 'public' }\n"+returns("site"))
	b.Expect("a_shop", "one page")
	b.AwaitSite("shop.example.com", "site")
	b.AwaitScan()
	before := b.Logged()
	taken := "object = { host = 'shop.example.com', access = 'public' }"
	for _, x := range []struct {
		object id.Object
		text   string
		files  map[string]string
		want   string
	}{
		{"a_shop", shows("two", "page.html"), nil, "two page"},
		{"a_shop", shows("two", "page.html"), map[string]string{"page.html": "sent"}, "two sent"},
		{"a_shop", shows("two", "new.css"), nil, "two css"},
		{"a_shop", shows("two", "lib/unused.css"), nil, "two unused"},
		{"a_shop", "local m = require 'm'\nfunction GET() return m end", nil, "module"},
		{"new", shows("new", "page.html"), map[string]string{"page.html": "sent"}, "new sent"},
		{"site", taken + returns("draft"), nil, "draft"},

		{"a_shop", broken, nil, "a/shop.lua:2: syntax error near 'end'"},
		{"a_shop", "local x = 1\nerror('no')", nil, "a/shop.lua:2: no"},
		{"a_shop", "", nil, "a/shop.lua: the script is empty"},
		{"a_shop", shows("two", "lib/latin.css"), nil, "lib/latin.css is not valid UTF-8: line 1 contains the byte 0xe9"},
		{"a_shop", shows("two", "none.css"), nil, "a/shop.lua:1: there is no file a/shop/none.css in the scripts folder"},
		{
			"a_shop", returns("two"), map[string]string{"x.css": "x"},
			`The script does not embed the file "x.css" from its own folder. Remove the file from the request.`,
		},
		{
			"a_shop", taken, nil,
			"a/shop.lua:1: `object.host` lists shop.example.com, which already belongs to the object site; " +
				"remove the name from one of the scripts",
		},
	} {
		if got := draft(b, x.object, x.text, x.files); got != x.want {
			t.Errorf("%s %q:\ngot  %s\nwant %s", x.object, x.text, got, x.want)
		}
	}
	b.Save("lib/unused.css", "not embedded")
	b.AwaitScan()
	if d := cmp.Diff(before, b.Logged()); d != "" {
		t.Errorf("drafts changed what is in service (-before +after):\n%s", d)
	}
	b.Expect("a_shop", "one page")
	b.WantVersions("site", "object = { host = 'shop.example.com', access = 'public' }\n"+returns("site"))
	if got := b.File("a/shop.lua"); got != shows("one", "page.html") {
		t.Errorf("unexpected file content %q", got)
	}
}

// TestPathOfNewScript checks that a new script can be saved in a subfolder, and that an invalid path is rejected without writing
// anything.
func TestPathOfNewScript(t *testing.T) {
	b := newWorkspace(t, "there/already.lua", returns("there"), "a/folder.txt", "x")
	b.Expect("there_already", "there")
	outside := t.TempDir()
	b.Must(os.Symlink(outside, b.Path("away")))
	put := func(object id.Object, path string) error {
		p := sources.Publication{Object: object, Path: path, Text: []byte(returns("new"))}
		_, drafted := b.Runner.Draft(t.Context(), p)
		_, err := b.Publish(t.Context(), p)
		if fmt.Sprint(drafted) != fmt.Sprint(err) {
			t.Errorf("%q: Draft returned %v, but Publish returned %v", path, drafted, err)
		}
		return err
	}
	for _, x := range []struct {
		object     id.Object
		path, code string
	}{
		{"shop_cart", "shop/card.lua", "bad_path"},
		{"shop_cart", "shop/cart", "bad_path"},
		{"shop_cart", "/shop/cart.lua", "bad_path"},
		{"shop_cart", "shop//cart.lua", "bad_path"},
		{"shop_cart", "shop\\cart.lua", "bad_path"},
		{"shop_cart", "shop/cart.lua\x00", "bad_path"},
		{"shop_cart", "shop/cart.lua/", "bad_path"},
		{"shop_cart", "SHOP/cart.lua", "bad_path"},
		{"shop__cart", "shop//cart.lua", "bad_path"},
		{"a_.._b", "a/../b.lua", "bad_path"},
		{"a_.._.._b", "a/../../b.lua", "bad_path"},
		{"a_._b", "a/./b.lua", "bad_path"},
		{"a_.b", "a/.b.lua", "bad_path"},
		{"node_modules_b", "node_modules/b.lua", "bad_path"},
		{"there_already", "there_already.lua", "path_mismatch"},
	} {
		if err := put(x.object, x.path); err == nil || errs.From(err).CodeOf() != x.code {
			t.Errorf("path %q for %s: got %v, want %s", x.path, x.object, err, x.code)
		}
	}
	b.Must(put("shop_cart", "shop/cart.lua"))
	b.Must(put("shop_cart", "shop/cart.lua"))
	b.Must(put("there_already", "there/already.lua"))
	b.Must(put("away_x", "away/x.lua"))
	if files, err := os.ReadDir(outside); err != nil || len(files) > 0 {
		t.Errorf("files were written through a symbolic link: %v, %v", files, err)
	}
	b.Expect("shop_cart", "new")
	if got := b.File("shop/cart.lua"); got != returns("new") {
		t.Errorf("unexpected file content %q", got)
	}
	b.Restart()
	b.Expect("shop_cart", "new")
	b.WantVersions("shop_cart", returns("new"))
}
