package sources

import (
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/framework/dataedit"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/id"
)

// expectAll waits until a GET request to an object returns want on every station.
func expectAll(s []*fixture, object id.Object, want string) {
	s[0].t.Helper()
	for _, b := range s {
		b.expect(object, want)
	}
}

// noFile waits until a file is gone on every station.
func noFile(s []*fixture, path string) {
	s[0].t.Helper()
	for _, b := range s {
		b.until(path+" is gone", func() bool { _, err := os.Stat(b.path(path)); return errors.Is(err, os.ErrNotExist) })
	}
}

// TestUndo checks that reverting a script to earlier content counts as an edit on any station, unless the station finds that content at
// startup.
func TestUndo(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "a.lua", returns("one"), "b.lua", returns("one"))
	expectAll(s, "a", "one")
	for _, b := range s {
		b.has("a", "b")
		b.save("a.lua", returns("two"))
		b.save("b.lua", returns("two"))
		expectAll(s, "a", "two")
		expectAll(s, "b", "two")
		b.has("a", "b")
		b.restart()
		b.save("a.lua", returns("one")) // both files change at once, as in a checkout
		b.save("b.lua", returns("one"))
		expectAll(s, "a", "one")
		expectAll(s, "b", "one")
	}
	s[0].wantVersions("a", returns("one"), returns("two"), returns("one"), returns("two"), returns("one"))

	s[1].has("a")
	s[1].end()
	s[1].write("a.lua", returns("two"))
	s[1].start()
	s[1].until("the file is up to date", func() bool { return s[1].file("a.lua") == returns("one") })
	if !strings.Contains(s[1].log.String(), "station rollback a 4") {
		t.Errorf("the log does not explain how to roll back:\n%s", s[1].log)
	}
	expectAll(s, "a", "one")
}

// TestUndoDuringSave checks that an edit of an outdated version is a conflict, even if the edit restores earlier content.
func TestUndoDuringSave(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "a.lua", returns("one"))
	s[1].has("a")
	s[1].save("a.lua", returns("two"))
	expectAll(s, "a", "two")
	s[1].stop()
	s[1].must(s[0].put("a", returns("three")))
	s[1].save("a.lua", returns("one"))
	s[1].stop = s[1].Watch(t.Context())
	expectAll(s, "a", "three")
	s[1].until("the file is in conflict", func() bool { return s[1].storedError("a").Kind == Conflict })
	if got := s[1].file("a.lua"); got != returns("one") {
		t.Errorf("unexpected file content %q", got)
	}
}

// TestRemovedFiles checks that a removed script or module stays out of service on all stations, and that the stored data is
// intact when the file is restored.
func TestRemovedFiles(t *testing.T) {
	const counts = "function GET() return tostring(state.get('n')) end"
	s := stations(t, clustertest.NewMemory(), 3, "lib/m.lua", "return 1", "old.lua", counts, "a.lua", returns("a"))
	for _, b := range s {
		b.has("lib_m", "old", "a")
	}
	s[1].settle()
	s[1].must(dataedit.Editor{Kernel: s[1].Kernel}.SetState(t.Context(), model.StateChange{Object: "old", Key: "n", Value: []byte("1")}))
	s[1].expect("old", "1")
	s[1].must(os.Remove(s[1].path("lib/m.lua")))
	s[1].must(os.Rename(s[1].path("old.lua"), s[1].path("new.lua")))
	expectAll(s, "old", "not_found")
	noFile(s, "old.lua")
	noFile(s, "lib/m.lua")
	for _, b := range s {
		b.expect("new", "nil")
	}
	s[2].restart()
	s[2].settle()
	noFile(s, "old.lua")
	noFile(s, "lib/m.lua")
	s[2].end()
	s[2].write("old.lua", counts) // from an older container image
	s[2].start()
	noFile(s, "old.lua")
	expectAll(s, "old", "not_found")

	s[1].save("old.lua", counts)
	s[1].expect("old", "1")
	for _, b := range s {
		b.has("old")
		b.until("the file is back", func() bool { _, err := os.Stat(b.path("old.lua")); return err == nil })
		b.wantVersions("old", counts)
	}
}

// TestMissingFiles checks that scripts are restored rather than treated as removed if all of them disappear, or if some are missing at
// startup.
func TestMissingFiles(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "lib/m.lua", "return 1", "a.lua", returns("a"), "b.lua", returns("b"))
	for _, b := range s {
		b.has("lib_m", "a", "b")
	}
	for _, path := range []string{"lib/m.lua", "a.lua", "b.lua"} {
		s[1].must(os.Remove(s[1].path(path)))
	}
	back := func() {
		t.Helper()
		s[1].until("the files are back", func() bool {
			_, err1 := os.Stat(s[1].path("lib/m.lua"))
			_, err2 := os.Stat(s[1].path("a.lua"))
			_, err3 := os.Stat(s[1].path("b.lua"))
			return errors.Join(err1, err2, err3) == nil
		})
		expectAll(s, "a", "a")
		expectAll(s, "b", "b")
	}
	back()
	s[1].end()
	s[1].must(os.Remove(s[1].path("lib/m.lua")))
	s[1].must(os.Remove(s[1].path("a.lua")))
	s[1].start()
	back()
	if !strings.Contains(s[1].log.String(), "station rm a") || !strings.Contains(s[1].log.String(), "station rm lib_m") {
		t.Errorf("the log does not explain how to delete the scripts:\n%s", s[1].log)
	}
}

// TestDeleteModule checks that a module can be deleted like an object, and that the objects that use the module keep running.
func TestDeleteModule(t *testing.T) {
	files := []string{"lib/m.lua", "return 'm'", "a.lua", "local m = require 'm'\nfunction GET() return m end"}
	for _, s := range [][]*fixture{{newFixture(t, files...)}, stations(t, clustertest.NewMemory(), 2, files...)} {
		expectAll(s, "a", "m")
		for _, b := range s {
			b.has("lib_m", "a")
		}
		s[0].must(s[0].deleteObject("lib_m"))
		noFile(s, "lib/m.lua")
		for _, b := range s {
			b.restart()
			b.settle()
		}
		expectAll(s, "a", "m")
		noFile(s, "lib/m.lua")
		s[0].save("lib/m.lua", "return 'new'")
		expectAll(s, "a", "new")
	}
}

// TestEditOfARemovedObject checks that a local edit is not lost when another station removes or deletes the object.
func TestEditOfARemovedObject(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "a.lua", returns("a"), "b.lua", returns("b"), "c.lua", returns("c"))
	for _, b := range s {
		b.has("a", "b", "c")
	}
	s[1].end()
	s[0].must(s[0].deleteObject("a"))
	s[0].must(os.Remove(s[0].path("b.lua")))
	s[0].expect("b", "not_found")
	s[1].write("a.lua", returns("edited"))
	s[1].write("b.lua", returns("edited"))
	s[1].start()
	s[1].settle()
	for _, object := range []id.Object{"a", "b"} { // the edit is live if the station accepted it before the removal arrived
		if got := s[1].file(string(object) + ".lua"); got != returns("edited") {
			t.Errorf("file of %s = %q, want the edit", object, got)
		}
		s[1].save(string(object)+".lua", returns("edited"))
		expectAll(s, object, "edited")
	}
}

// TestMountedFolder checks that replacing the whole scripts folder publishes nothing, just like finding outdated files at startup.
func TestMountedFolder(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "a.lua", returns("one"), "b.lua", returns("b"))
	b := s[1]
	b.has("a", "b")
	b.must(os.Rename(b.dir, b.dir+".away"))
	b.must(os.Mkdir(b.dir, 0o755))
	b.until("the files are back", func() bool {
		_, err1 := os.Stat(b.path("a.lua"))
		_, err2 := os.Stat(b.path("b.lua"))
		return errors.Join(err1, err2) == nil
	})
	s[0].must(s[0].put("a", returns("two")))
	s[0].save("c.lua", returns("c"))
	expectAll(s, "a", "two")
	expectAll(s, "c", "c")
	b.has("a", "c")
	b.must(os.Rename(b.dir, b.dir+".empty"))
	b.must(os.Rename(b.dir+".away", b.dir))
	b.until("the files are up to date", func() bool {
		text, _ := os.ReadFile(b.path("a.lua"))
		_, err := os.Stat(b.path("c.lua"))
		return string(text) == returns("two") && err == nil
	})
	b.settle()
	expectAll(s, "a", "two")
	expectAll(s, "c", "c")
	s[0].wantVersions("a", returns("one"), returns("two"))
}

// TestRemovedBeforeTheCluster checks that a script that was removed before the station created its cluster is not restored.
func TestRemovedBeforeTheCluster(t *testing.T) {
	b := newFixture(t, "a.lua", returns("a"), "old.lua", returns("old"))
	b.must(os.Remove(b.path("old.lua")))
	b.expect("old", "not_found")
	b.cluster, b.members = clustertest.NewMemory().Station(), new(atomic.Pointer[[]*fixture])
	b.members.Store(&[]*fixture{b})
	b.restart()
	b.until("the objects are registered", func() bool { _, known := b.Registry.Source("a"); return known })
	b.restart()
	b.expect("a", "a")
	b.expect("old", "not_found")
	noFile([]*fixture{b}, "old.lua")
}
