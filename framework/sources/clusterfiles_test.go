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

// all waits until each station answers for an object.
func all(s []*bench, object id.Object, want string) {
	s[0].t.Helper()
	for _, b := range s {
		b.expect(object, want)
	}
}

// noFile waits until no station has a file.
func noFile(s []*bench, path string) {
	s[0].t.Helper()
	for _, b := range s {
		b.until(path+" is gone", func() bool { _, err := os.Stat(b.path(path)); return errors.Is(err, os.ErrNotExist) })
	}
}

// An earlier text that somebody writes into a script is an edit, on whichever station; what a station finds when it
// starts is none.
func TestUndo(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "a.lua", returns("one"), "b.lua", returns("one"))
	all(s, "a", "one")
	for _, b := range s {
		b.has("a", "b")
		b.save("a.lua", returns("two"))
		b.save("b.lua", returns("two"))
		all(s, "a", "two")
		all(s, "b", "two")
		b.has("a", "b")
		b.restart()
		b.save("a.lua", returns("one")) // both at once, as a checkout does
		b.save("b.lua", returns("one"))
		all(s, "a", "one")
		all(s, "b", "one")
	}
	s[0].wantVersions("a", returns("one"), returns("two"), returns("one"), returns("two"), returns("one"))

	s[1].has("a")
	s[1].end()
	s[1].write("a.lua", returns("two"))
	s[1].start()
	s[1].until("the file is up to date", func() bool { return s[1].file("a.lua") == returns("one") })
	if !strings.Contains(s[1].log.String(), "station rollback a 4") {
		t.Errorf("the log does not say how to go back:\n%s", s[1].log)
	}
	all(s, "a", "one")
}

// An edit of an older version than the newest is a conflict, also if its text is an old one.
func TestUndoBesideASave(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "a.lua", returns("one"))
	s[1].has("a")
	s[1].save("a.lua", returns("two"))
	all(s, "a", "two")
	s[1].stop()
	s[1].must(s[0].put("a", returns("three")))
	s[1].save("a.lua", returns("one"))
	s[1].stop = s[1].Watch(t.Context())
	all(s, "a", "three")
	s[1].until("the file is in conflict", func() bool { return s[1].storedError("a").Kind == Conflict })
	if got := s[1].file("a.lua"); got != returns("one") {
		t.Errorf("the file holds %q", got)
	}
}

// A script or module that somebody removes is out of service on all stations, and stays so. What was stored is there
// when the file is back.
func TestRemovedFiles(t *testing.T) {
	const counts = "function GET() return tostring(state.get('n')) end"
	s := stations(t, clustertest.NewMemory(), 3, "lib/m.lua", "return 1", "old.lua", counts, "a.lua", returns("a"))
	for _, b := range s {
		b.has("lib_m", "old", "a")
	}
	s[1].rest()
	s[1].must(dataedit.Editor{Kernel: s[1].Kernel}.SetState(t.Context(), model.StateChange{Object: "old", Key: "n", Value: []byte("1")}))
	s[1].expect("old", "1")
	s[1].must(os.Remove(s[1].path("lib/m.lua")))
	s[1].must(os.Rename(s[1].path("old.lua"), s[1].path("new.lua")))
	all(s, "old", "not_found")
	noFile(s, "old.lua")
	noFile(s, "lib/m.lua")
	for _, b := range s {
		b.expect("new", "nil")
	}
	s[2].restart()
	s[2].rest()
	noFile(s, "old.lua")
	noFile(s, "lib/m.lua")
	s[2].end()
	s[2].write("old.lua", counts) // from an older container image
	s[2].start()
	noFile(s, "old.lua")
	all(s, "old", "not_found")

	s[1].save("old.lua", counts)
	s[1].expect("old", "1")
	for _, b := range s {
		b.has("old")
		b.until("the file is back", func() bool { _, err := os.Stat(b.path("old.lua")); return err == nil })
		b.wantVersions("old", counts)
	}
}

// Where all scripts are missing, or some when a station starts, nobody has removed them.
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
		all(s, "a", "a")
		all(s, "b", "b")
	}
	back()
	s[1].end()
	s[1].must(os.Remove(s[1].path("lib/m.lua")))
	s[1].must(os.Remove(s[1].path("a.lua")))
	s[1].start()
	back()
	if !strings.Contains(s[1].log.String(), "station rm a") || !strings.Contains(s[1].log.String(), "station rm lib_m") {
		t.Errorf("the log does not say how to delete them:\n%s", s[1].log)
	}
}

// A module is deleted like an object, and those that run with it go on.
func TestDeleteModule(t *testing.T) {
	files := []string{"lib/m.lua", "return 'm'", "a.lua", "local m = require 'm'\nfunction GET() return m end"}
	for _, s := range [][]*bench{{newBench(t, files...)}, stations(t, clustertest.NewMemory(), 2, files...)} {
		all(s, "a", "m")
		for _, b := range s {
			b.has("lib_m", "a")
		}
		s[0].must(s[0].kill("lib_m"))
		noFile(s, "lib/m.lua")
		for _, b := range s {
			b.restart()
			b.rest()
		}
		all(s, "a", "m")
		noFile(s, "lib/m.lua")
		s[0].save("lib/m.lua", "return 'new'")
		all(s, "a", "new")
	}
}

// An edit that only one file has is not lost if the object is removed or deleted on another station.
func TestEditOfARemovedObject(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "a.lua", returns("a"), "b.lua", returns("b"), "c.lua", returns("c"))
	for _, b := range s {
		b.has("a", "b", "c")
	}
	s[1].end()
	s[0].must(s[0].kill("a"))
	s[0].must(os.Remove(s[0].path("b.lua")))
	s[0].expect("b", "not_found")
	s[1].write("a.lua", returns("edited"))
	s[1].write("b.lua", returns("edited"))
	s[1].start()
	s[1].rest()
	for _, object := range []id.Object{"a", "b"} { // which is live if the station took it in before it heard of the other one
		if got := s[1].file(string(object) + ".lua"); got != returns("edited") {
			t.Errorf("the file of %s holds %q", object, got)
		}
		s[1].save(string(object)+".lua", returns("edited"))
		all(s, object, "edited")
	}
}

// A scripts folder that comes into the place of another one changes nothing, as one that a station finds when it starts.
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
	all(s, "a", "two")
	all(s, "c", "c")
	b.has("a", "c")
	b.must(os.Rename(b.dir, b.dir+".empty"))
	b.must(os.Rename(b.dir+".away", b.dir))
	b.until("the files are up to date", func() bool {
		text, _ := os.ReadFile(b.path("a.lua"))
		_, err := os.Stat(b.path("c.lua"))
		return string(text) == returns("two") && err == nil
	})
	b.rest()
	all(s, "a", "two")
	all(s, "c", "c")
	s[0].wantVersions("a", returns("one"), returns("two"))
}

// A script that was removed before the station founded its cluster stays away.
func TestRemovedBeforeTheCluster(t *testing.T) {
	b := newBench(t, "a.lua", returns("a"), "old.lua", returns("old"))
	b.must(os.Remove(b.path("old.lua")))
	b.expect("old", "not_found")
	b.cluster, b.members = clustertest.NewMemory().Station(), new(atomic.Pointer[[]*bench])
	b.members.Store(&[]*bench{b})
	b.restart()
	b.until("the cluster knows its objects", func() bool { _, known := b.Registry.Source("a"); return known })
	b.restart()
	b.expect("a", "a")
	b.expect("old", "not_found")
	noFile([]*bench{b}, "old.lua")
}
