package workspace_test

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// takeOver replaces the station with one whose scripts folder contains only the given files.
func takeOver(b *fixture, files ...string) {
	b.T.Helper()
	b.UseFolder(files...)
	b.Boot()
}

// project returns the files of a site with nested paths, a module, both kinds of embedded files, and a host name.
func project(edition string) map[string]string {
	return map[string]string{
		"lib/util/my_words.lua": "return 'module " + edition + "'",
		"lib/site.css":          "style " + edition,
		"shop/front/page.html":  "page " + edition,
		"shop/front.lua": "object.access, object.host = 'public', '" + edition + ".example.com'\n" +
			"local all = { (require 'util.my_words'), embed 'page.html', embed 'lib/site.css' }\n" +
			"function GET() return table.concat(all, ', ') end",
	}
}

func flatten(files map[string]string) (list []string) {
	for _, path := range slices.Sorted(maps.Keys(files)) {
		list = append(list, path, files[path])
	}
	return list
}

func TestSharedTakeover(t *testing.T) {
	mixed := project("one")
	mixed["shop/front/page.html"] = "page unknown"
	folders := map[string]map[string]string{
		"empty":    nil,
		"current":  project("three"),
		"oldest":   project("one"),
		"previous": project("two"),
		"unknown":  project("unknown"),
		"mixed":    mixed,
	}
	for name, folder := range folders {
		t.Run(name, func(t *testing.T) {
			b := newServer(t, flatten(project("one"))...)
			b.WantServed("shop_front", "module one, page one, style one")
			b.AwaitSite("one.example.com", "shop_front")
			for _, edition := range []string{"two", "three"} {
				_, err := b.Apply(t.Context(), release(project(edition)))
				b.Must(err)
				b.Expect("shop_front", "module "+edition+", page "+edition+", style "+edition)
				b.AwaitSite(edition+".example.com", "shop_front")
			}
			heads := map[id.Object]uint64{}
			for _, s := range b.All() {
				heads[s.Object] = s.Version
			}

			takeOver(b, flatten(folder)...)
			b.WantServed("shop_front", "module three, page three, style three")
			b.WantSite("three.example.com", "shop_front")
			b.WantSite("one.example.com", "")
			for object, want := range heads {
				if s, _ := b.Lookup(object); s.Version != want || b.Info(object).Head != want {
					t.Errorf("%s runs version %d of %d, want %d", object, s.Version, b.Info(object).Head, want)
				}
			}
			wantFolder(b, flatten(folder)...)
		})
	}
}

// TestSharedPaths checks that a takeover restores the paths of files that were deployed or moved.
func TestSharedPaths(t *testing.T) {
	const uses = "local m = require 'a.b_c'\nfunction GET() return m end"
	b := newWorkspace(t, "x_y.lua", returns("x"))
	_, err := b.Apply(t.Context(), changeSet("lib/a/b_c.lua", "return 'm'", "deep/er_still.lua", uses))
	b.Must(err)
	b.Must(os.Mkdir(b.Path("x"), 0o755))
	b.Must(os.Rename(b.Path("x_y.lua"), b.Path("x/y.lua")))
	testenv.Until(b.T, "the script has moved", func() bool { return b.PathOf("x_y") == "x/y.lua" })

	b.Server = true
	takeOver(b, "lib/a_b_c.lua", "return 'm'")
	for object, want := range map[id.Object]string{"lib_a_b_c": "lib/a/b_c.lua", "deep_er_still": "deep/er_still.lua", "x_y": "x/y.lua"} {
		if got := b.PathOf(object); got != want {
			t.Errorf("path of %s = %q, want %q", object, got, want)
		}
	}
	b.Must(b.Put("other", uses))
	b.WantServed("other", "m")
}

// TestSharedRevivesNothing checks that stale files neither bring back removed or deleted objects nor create new ones.
func TestSharedRevivesNothing(t *testing.T) {
	files := []string{"lib/m.lua", "return 1"}
	gone := []id.Object{"removed", "pruned", "deleted", "emptied", "unknown"}
	for _, object := range gone[:4] {
		files = append(files, string(object)+".lua", returns("old"))
	}
	b := newServer(t, append(files, "stays.lua", returns("stays"))...)
	b.Must(b.TakeOut("removed.lua"))
	b.Expect("removed", "not_found")
	_, err := b.Apply(t.Context(), sources.ChangeSet{Remove: []string{"pruned.lua", "emptied.lua"}})
	b.Must(errors.Join(err, b.DeleteObject("deleted"), b.DeleteObject("lib_m")))

	for _, folder := range [][]string{nil, append(files, "emptied.lua", "", "unknown.lua", returns("old"))} {
		takeOver(b, folder...)
		for _, object := range append(gone, "lib_m") {
			if _, err := b.Lookup(object); !errs.Is(err, errs.NotFound) {
				t.Errorf("%s is in service with a folder of %d files", object, len(folder)/2)
			}
		}
	}
	b.WantFile("deleted.lua", returns("old"))

	b.Must(b.Put("pruned", returns("new")))
	b.Must(b.Put("emptied", returns("new")))
	for _, object := range []id.Object{"removed", "deleted", "unknown"} {
		b.Must(b.Put(object, returns("old")))
		b.Expect(object, "old")
	}
	b.Expect("emptied", "new")
	takeOver(b)
	served := map[id.Object]string{"removed": "old", "deleted": "old", "unknown": "old", "pruned": "new", "emptied": "new"}
	for object, want := range served {
		b.WantServed(object, want)
	}
}

func TestSharedReadOnlyFolder(t *testing.T) {
	b := newServer(t, "old.lua", returns("one"), "missing.lua", returns("one"), "deleted.lua", returns("one"))
	b.Must(b.Put("old", returns("two")))
	files := []string{"old.lua", returns("one"), "deleted.lua", returns("one")}
	takeOver(b, files...)
	b.WantServed("old", "two")
	b.WantServed("missing", "one")
	b.Must(errors.Join(b.Put("old", returns("three")), b.Put("missing", returns("two")), b.DeleteObject("deleted")))
	for range 2 {
		b.WantVersions("old", returns("one"), returns("two"), returns("three"))
		b.WantServed("old", "three")
		b.WantServed("missing", "two")
		b.WantServed("deleted", "not_found")
		wantFolder(b, files...)
		b.Restart()
	}
}

// TestSharedFirstStartResumes checks that an interrupted Seed stores the remaining files at the next start, even from another folder,
// and that it writes to neither folder.
func TestSharedFirstStartResumes(t *testing.T) {
	b := newServer(t)
	files := []string{"a.lua", returns("a"), "lib/m.lua", "return 1", "lib/n.lua", "return 1"}
	b.UseFolder(files...)
	var sawModule atomic.Bool
	b.After.Store(new(hook(func(batch []storage.Commit) error {
		if batch[0].Object == "lib_m" {
			sawModule.Store(true)
		}
		return nil
	})))
	b.Before.Store(new(hook(func(batch []storage.Commit) error {
		if batch[0].Object == "a" || sawModule.Load() && reserved.Is(batch[0].Object) {
			return errs.New(errs.Invalid, "", "The station has crashed.")
		}
		return nil
	})))
	if err := b.TryBoot(); err == nil {
		t.Fatal("the first start succeeded")
	}
	b.Crash()
	b.Before.Store(nil)
	b.After.Store(nil)
	wantFolder(b, files...)
	files = []string{"a.lua", returns("a"), "lib/m.lua", broken, ".a.lua.station", "left over"}
	takeOver(b, files...)
	b.WantServed("a", "a")
	b.Has("lib_m", "lib_n")
	b.WantVersions("lib_m", "return 1")
	wantFolder(b, files...)
	takeOver(b, "late.lua", returns("late"))
	b.WantServed("late", "not_found")
}

// TestSharedImport checks that imported objects survive a takeover.
func TestSharedImport(t *testing.T) {
	from := newServer(t, flatten(project("one"))...)
	b := newServer(t)
	_, err := b.ImportAs("shop_front", from.Export("shop_front"))
	b.Must(err)
	takeOver(b)
	b.WantServed("shop_front", "module one, page one, style one")
	wantFolder(b)
}

// TestJoinWithScripts checks that a joining station's existing scripts are neither published nor overwritten.
func TestJoinWithScripts(t *testing.T) {
	shared := clustertest.NewMemory()
	first := workspaceCluster(t, shared, 1, "a.lua", returns("one"), "same.lua", returns("same"))[0]
	b := first.AddMember(shared, "a.lua", returns("mine"), "b.lua", returns("b"), "same.lua", returns("same"))
	b.Expect("a", "one")
	b.Expect("same", "same")
	if got := b.File("a.lua"); got != returns("mine") {
		t.Errorf("unexpected file content %q", got)
	}
	first.Expect("a", "one")
	first.Expect("b", "not_found")
	b.WantServed("b", "not_found")
	b.Must(b.Put("b", returns("b")))
	first.Expect("b", "b")
	first.WantVersions("a", returns("one"))
}

// wantFolder checks that the scripts folder contains exactly the given files.
func wantFolder(b *fixture, files ...string) {
	b.T.Helper()
	got, want := map[string]string{}, map[string]string{}
	for file := range slices.Chunk(files, 2) {
		want[file[0]] = file[1]
	}
	b.Must(fs.WalkDir(os.DirFS(b.Dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			got[path] = b.File(path)
		}
		return err
	}))
	if d := cmp.Diff(want, got); d != "" {
		b.T.Errorf("scripts folder (-want +got):\n%s", d)
	}
}

// release returns the change set that deploys a project.
func release(files map[string]string) sources.ChangeSet {
	page := compile.File{Name: "page.html", Text: []byte(files["shop/front/page.html"])}
	script := compile.Join([]byte(files["shop/front.lua"]), []compile.File{page})
	const module, style = "lib/util/my_words.lua", "lib/site.css"
	return changeSet("shop/front.lua", string(script), module, files[module], style, files[style])
}

// TestWorkspaceEndsAnInterruptedSeed checks that a server does not resume a Seed after the storage has been in use.
func TestWorkspaceEndsAnInterruptedSeed(t *testing.T) {
	b := newServer(t)
	b.UseFolder("a.lua", returns("a"))
	b.After.Store(onSave("a", func(storage.Commit) error { b.Before.Store(rejectBases); return nil }))
	if err := b.TryBoot(); err == nil {
		t.Fatal("the first start succeeded")
	}
	b.Before.Store(nil)
	b.After.Store(nil)
	b.Server = false
	b.Restart()
	b.Server = true
	takeOver(b, "late.lua", returns("late"))
	b.WantServed("late", "not_found")
}
