package sources

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/reserved"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// newShared starts a station on empty shared storage. The files argument alternates between paths and contents.
func newShared(t *testing.T, files ...string) *fixture {
	t.Helper()
	b := newFixture(t)
	b.shared = true
	b.takeOver(files...)
	return b
}

// takeOver replaces the station with one whose scripts folder contains only the given files.
func (b *fixture) takeOver(files ...string) {
	b.t.Helper()
	b.end()
	b.dir = b.t.TempDir()
	for i := 0; i < len(files); i += 2 {
		b.write(files[i], files[i+1])
	}
	b.start()
}

// wantServed checks an object's response without waiting.
func (b *fixture) wantServed(object id.Object, want string) {
	b.t.Helper()
	if got := b.get(object); got != want {
		b.t.Errorf("GET %s = %q, want %q\n%s", object, got, want, b.log)
	}
}

func (b *fixture) wantFile(path, want string) {
	b.t.Helper()
	if got := b.file(path); got != want {
		b.t.Errorf("%s contains %q, want %q", path, got, want)
	}
}

// blockWrites makes the station's writes to the given files fail, as they would in a read-only folder. It does not use file permissions
// because they have no effect when the tests run as root.
func (b *fixture) blockWrites(paths ...string) {
	for _, path := range paths {
		b.must(os.MkdirAll(b.path(filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".station", "in the way")), 0o755))
	}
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
	folders := map[string]struct {
		files    map[string]string
		replaced bool
	}{
		"empty":    {nil, true},
		"current":  {project("three"), true},
		"oldest":   {project("one"), true},
		"previous": {project("two"), true},
		"unknown":  {project("unknown"), false},
		"mixed":    {mixed, false},
	}
	for name, folder := range folders {
		t.Run(name, func(t *testing.T) {
			b := newShared(t, flatten(project("one"))...)
			b.wantServed("shop_front", "module one, page one, style one")
			b.awaitSite("one.example.com", "shop_front")
			for _, edition := range []string{"two", "three"} {
				b.together(func() {
					for path, text := range project(edition) {
						b.save(path, text)
					}
				})
				b.expect("shop_front", "module "+edition+", page "+edition+", style "+edition)
				b.awaitSite(edition+".example.com", "shop_front")
			}
			b.settle()
			heads := map[id.Object]uint64{}
			for _, s := range b.All() {
				heads[s.Object] = s.Version
			}

			b.takeOver(flatten(folder.files)...)
			b.wantServed("shop_front", "module three, page three, style three")
			b.wantSite("three.example.com", "shop_front")
			b.wantSite("one.example.com", "")
			delete(heads, "mark_s1")
			b.settle()
			for object, want := range heads {
				if s, _ := b.Lookup(object); s.Version != want || b.info(object).Head != want {
					t.Errorf("%s runs version %d of %d, want %d", object, s.Version, b.info(object).Head, want)
				}
			}
			if !folder.replaced {
				b.wantFile("shop/front/page.html", "page unknown")
				if got := b.storedError("shop_front").Kind; got != Conflict {
					t.Errorf("source error = %q, want a conflict", got)
				}
				return
			}
			for path, text := range project("three") {
				b.wantFile(path, text)
			}
			b.save("shop/front/page.html", "page four")
			b.expect("shop_front", "module three, page four, style three")
			b.save("lib/site.css", "style four")
			b.expect("shop_front", "module three, page four, style four")
		})
	}
}

// TestSharedPaths checks that a takeover restores the paths of files that were deployed or moved.
func TestSharedPaths(t *testing.T) {
	const uses = "local m = require 'a.b_c'\nfunction GET() return m end"
	b := newShared(t, "x_y.lua", returns("x"))
	_, err := b.Apply(t.Context(), changeSet("lib/a/b_c.lua", "return 'm'", "deep/er_still.lua", uses))
	b.must(err)
	b.must(os.Mkdir(b.path("x"), 0o755))
	b.must(os.Rename(b.path("x_y.lua"), b.path("x/y.lua")))
	b.until("the script has moved", func() bool { return b.PathOf("x_y") == "x/y.lua" })

	b.takeOver("lib/a_b_c.lua", "return 'm'")
	b.wantFile("lib/a/b_c.lua", "return 'm'")
	b.wantFile("deep/er_still.lua", uses)
	b.wantFile("x/y.lua", returns("x"))
	b.must(b.put("other", uses))
	b.wantServed("other", "m")
}

// TestSharedConflict checks that an unknown file stays in conflict until it is saved over HTTP or removed.
func TestSharedConflict(t *testing.T) {
	b := newShared(t, "a.lua", returns("a"), "b.lua", returns("b"), "c.lua", returns("c"))
	b.takeOver("a.lua", returns("stale"), "b.lua", returns("stale"), "c.lua", broken)
	b.wantFile("c.lua", returns("c"))
	if got := b.entries("c"); !strings.Contains(got, "function GET( end") {
		t.Errorf("the log lacks the content of the replaced file:\n%s", got)
	}
	b.save("a.lua", returns("stale, edited"))
	b.must(os.Remove(b.path("b.lua")))
	b.settle()
	b.wantVersions("a", returns("a"))
	b.until("the file is restored", func() bool { return b.storedError("b").Kind == "" })
	b.wantFile("b.lua", returns("b"))

	b.must(b.put("a", returns("stale, edited")))
	for _, object := range []id.Object{"a", "b"} {
		b.save(string(object)+".lua", returns("edit"))
		b.expect(object, "edit")
	}
}

// TestSharedTakeBack checks that a station treats even its own folder as outdated after another station has been active.
func TestSharedTakeBack(t *testing.T) {
	b := newShared(t, "a.lua", returns("one"), "b.lua", returns("one"))
	first := b.dir
	b.takeOver()
	b.save("a.lua", returns("two"))
	b.save("c.lua", returns("c"))
	b.expect("a", "two")
	b.expect("c", "c")
	b.end()
	b.dir = first
	b.write("b.lua", returns("edited on the standby"))
	b.start()
	b.settle()
	b.wantVersions("a", returns("one"), returns("two"))
	b.wantFile("a.lua", returns("two"))
	b.wantVersions("b", returns("one"))
	b.wantFile("b.lua", returns("edited on the standby"))
	b.wantServed("c", "c")
}

// TestSharedRevivesNothing checks that stale files neither bring back removed or deleted objects nor create new ones.
func TestSharedRevivesNothing(t *testing.T) {
	files := []string{"lib/m.lua", "return 1"}
	gone := []id.Object{"removed", "pruned", "deleted", "emptied", "unknown"}
	for _, object := range gone[:4] {
		files = append(files, string(object)+".lua", returns("old"))
	}
	b := newShared(t, append(files, "stays.lua", returns("stays"))...)
	b.must(os.Remove(b.path("removed.lua")))
	b.expect("removed", "not_found")
	_, err := b.Apply(t.Context(), ChangeSet{Remove: []string{"pruned.lua", "emptied.lua"}})
	b.must(errors.Join(err, b.deleteObject("deleted"), b.deleteObject("lib_m")))

	for _, folder := range [][]string{nil, append(files, "emptied.lua", "", "unknown.lua", returns("old"))} {
		b.takeOver(folder...)
		b.settle()
		for _, object := range append(gone, "lib_m") {
			if _, err := b.Lookup(object); !errs.Is(err, errs.NotFound) {
				t.Errorf("%s is in service with a folder of %d files", object, len(folder)/2)
			}
		}
	}
	b.wantFile("deleted.lua", returns("old"))

	b.must(b.put("pruned", returns("new")))
	b.save("emptied.lua", returns("new"))
	for _, object := range []id.Object{"removed", "deleted", "unknown"} {
		b.save(string(object)+".lua", returns("old"))
		b.expect(object, "old")
	}
	b.expect("emptied", "new")
	b.takeOver()
	served := map[id.Object]string{"removed": "old", "deleted": "old", "unknown": "old", "pruned": "new", "emptied": "new"}
	for object, want := range served {
		b.wantServed(object, want)
	}
}

func TestSharedReadOnlyFolder(t *testing.T) {
	b := newShared(t, "old.lua", returns("one"), "missing.lua", returns("one"), "deleted.lua", returns("one"))
	b.must(b.put("old", returns("two")))
	b.end()
	b.dir = t.TempDir()
	b.write("old.lua", returns("one"))
	b.write("deleted.lua", returns("one"))
	b.blockWrites("old.lua", "missing.lua", "deleted.lua")
	b.start()
	b.wantServed("old", "two")
	b.wantServed("missing", "one")
	b.must(errors.Join(b.put("old", returns("three")), b.put("missing", returns("two")), b.deleteObject("deleted")))
	for range 2 {
		b.settle()
		b.wantVersions("old", returns("one"), returns("two"), returns("three"))
		b.wantServed("old", "three")
		b.wantServed("missing", "two")
		b.wantServed("deleted", "not_found")
		b.wantFile("old.lua", returns("one"))
		b.restart()
	}
}

// TestSharedFirstStartResumes checks that a crash during the first start does not keep the remaining files from being published.
func TestSharedFirstStartResumes(t *testing.T) {
	b := newShared(t)
	b.end()
	b.write("a.lua", returns("a"))
	b.write("lib/m.lua", "return 1")
	sawModule := false
	b.after.Store(new(hook(func(batch []storage.Commit) error {
		sawModule = sawModule || batch[0].Object == "lib_m"
		return nil
	})))
	b.before.Store(new(hook(func(batch []storage.Commit) error {
		if batch[0].Object == "a" || sawModule && reserved.Is(batch[0].Object) {
			return errs.New(errs.Invalid, "", "The station has crashed.")
		}
		return nil
	})))
	if err := b.tryStart(); err == nil {
		t.Fatal("the first start succeeded")
	}
	b.end()
	b.before.Store(nil)
	b.after.Store(nil)
	b.start()
	b.wantServed("a", "a")
	b.wantVersions("lib_m", "return 1")
}

// TestSharedImport checks that imported objects survive a takeover.
func TestSharedImport(t *testing.T) {
	from := newSerialFixture(t, flatten(project("one"))...)
	b := newShared(t)
	_, err := b.importAs("shop_front", from.export("shop_front"))
	b.must(err)
	b.takeOver()
	b.wantServed("shop_front", "module one, page one, style one")
	for path, text := range project("one") {
		b.wantFile(path, text)
	}
}
