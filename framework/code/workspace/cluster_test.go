package workspace_test

import (
	"os"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/services/dataedit"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestUndo checks that reverting a script to earlier content counts as an edit.
func TestUndo(t *testing.T) {
	s := workspaceCluster(t, clustertest.NewMemory(), 2, "a.lua", returns("one"), "b.lua", returns("one"))
	expectAll(s, "a", "one")
	b := s[0]
	for range 2 {
		b.Has("a", "b")
		b.Save("a.lua", returns("two"))
		b.Save("b.lua", returns("two"))
		expectAll(s, "a", "two")
		expectAll(s, "b", "two")
		b.Has("a", "b")
		b.Restart()
		b.Save("a.lua", returns("one")) // both files change at once, as in a checkout
		b.Save("b.lua", returns("one"))
		expectAll(s, "a", "one")
		expectAll(s, "b", "one")
	}
	s[0].WantVersions("a", returns("one"), returns("two"), returns("one"), returns("two"), returns("one"))
}

// TestUndoDuringSave checks that an edit of an outdated version is a conflict, even if the edit restores earlier content.
func TestUndoDuringSave(t *testing.T) {
	s := workspaceCluster(t, clustertest.NewMemory(), 2, "a.lua", returns("one"))
	s[1].Has("a")
	s[0].Save("a.lua", returns("two"))
	expectAll(s, "a", "two")
	s[0].Pause()
	s[0].Must(s[1].Put("a", returns("three")))
	s[0].Save("a.lua", returns("one"))
	s[0].Resume()
	expectAll(s, "a", "three")
	testenv.Until(s[0].T, "the file is in conflict", func() bool { return s[0].Errors.Of("a").Kind == sources.Conflict })
	if got := s[0].File("a.lua"); got != returns("one") {
		t.Errorf("unexpected file content %q", got)
	}
}

// TestRemovedFiles checks that a removed script or module stays out of service on all stations, and that the stored data is
// intact when the file is restored.
func TestRemovedFiles(t *testing.T) {
	const counts = "function GET() return tostring(state.get('n')) end"
	s := workspaceCluster(t, clustertest.NewMemory(), 3, "lib/m.lua", "return 1", "old.lua", counts, "a.lua", returns("a"))
	for _, b := range s {
		b.Has("lib_m", "old", "a")
	}
	s[0].AwaitScan()
	s[0].Must(dataedit.Editor{Kernel: s[0].Kernel}.SetState(t.Context(), model.StateChange{Object: "old", Key: "n", Value: []byte("1")}))
	s[0].Expect("old", "1")
	s[0].Must(os.Remove(s[0].Path("lib/m.lua")))
	s[0].Must(os.Rename(s[0].Path("old.lua"), s[0].Path("new.lua")))
	expectAll(s, "old", "not_found")
	s[0].AwaitNoFile("old.lua")
	s[0].AwaitNoFile("lib/m.lua")
	for _, b := range s {
		b.Expect("new", "nil")
	}
	s[0].Restart()
	s[0].AwaitScan()
	s[0].AwaitNoFile("old.lua")
	s[0].AwaitNoFile("lib/m.lua")
	s[2].Crash()
	s[2].Write("old.lua", counts) // from an older container image
	s[2].Boot()
	s[0].AwaitNoFile("old.lua")
	expectAll(s, "old", "not_found")

	s[0].Save("old.lua", counts)
	s[0].Expect("old", "1")
	for _, b := range s {
		b.Has("old")
		b.WantVersions("old", counts)
	}
}

// TestDeleteModule checks that a module can be deleted like an object, and that the objects that use the module keep running.
func TestDeleteModule(t *testing.T) {
	files := []string{"lib/m.lua", "return 'm'", "a.lua", "local m = require 'm'\nfunction GET() return m end"}
	for _, s := range [][]*fixture{{newWorkspace(t, files...)}, workspaceCluster(t, clustertest.NewMemory(), 2, files...)} {
		expectAll(s, "a", "m")
		for _, b := range s {
			b.Has("lib_m", "a")
		}
		s[0].Must(s[0].DeleteObject("lib_m"))
		s[0].AwaitNoFile("lib/m.lua")
		for _, b := range s {
			b.Restart()
			b.AwaitScan()
		}
		expectAll(s, "a", "m")
		s[0].AwaitNoFile("lib/m.lua")
		s[0].Save("lib/m.lua", "return 'new'")
		expectAll(s, "a", "new")
	}
}

// TestEditOfARemovedObject checks that a local edit is not lost when another station removes or deletes the object.
func TestEditOfARemovedObject(t *testing.T) {
	s := workspaceCluster(t, clustertest.NewMemory(), 2, "a.lua", returns("a"), "b.lua", returns("b"), "c.lua", returns("c"))
	for _, b := range s {
		b.Has("a", "b", "c")
	}
	s[0].Crash()
	s[1].Must(s[1].DeleteObject("a"))
	s[1].Must(s[1].TakeOut("b.lua"))
	s[1].Expect("b", "not_found")
	s[0].Write("a.lua", returns("edited"))
	s[0].Write("b.lua", returns("edited"))
	s[0].Boot()
	s[0].AwaitScan()
	for _, object := range []id.Object{"a", "b"} {
		if got := s[0].File(string(object) + ".lua"); got != returns("edited") {
			t.Errorf("file of %s = %q, want the edit", object, got)
		}
		expectAll(s, object, "edited")
	}
}

// TestRemovedBeforeTheCluster checks that a script that was removed before the station created its cluster is not restored.
func TestRemovedBeforeTheCluster(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("a"), "old.lua", returns("old"))
	b.Must(os.Remove(b.Path("old.lua")))
	b.Expect("old", "not_found")
	b.Found(clustertest.NewMemory(), 1)
	testenv.Until(b.T, "the objects are registered", func() bool { _, known := b.Registry.Source("a"); return known })
	b.Restart()
	b.Expect("a", "a")
	b.Expect("old", "not_found")
	b.AwaitNoFile("old.lua")
}

// TestChangesReachAllStations checks that a file edit, a save over HTTP and a deletion on one station take effect on all.
func TestChangesReachAllStations(t *testing.T) {
	s := workspaceCluster(t, clustertest.NewMemory(), 3, "a.lua", returns("one"))
	everywhere := func(object id.Object, want string) {
		t.Helper()
		for _, b := range s {
			b.Expect(object, want)
		}
	}
	everywhere("a", "one")
	s[1].Has("a")
	s[0].Save("a.lua", returns("two"))
	everywhere("a", "two")
	s[2].Must(s[2].Put("a", returns("three")))
	everywhere("a", "three")
	s[0].Save("sub/b.lua", returns("b"))
	everywhere("sub_b", "b")
	s[0].Has("a")
	s[0].WantFile("a.lua", returns("three"))
	s[1].Must(s[1].Delete(t.Context(), "a", ""))
	everywhere("a", "not_found")
	s[0].AwaitNoFile("a.lua")
	s[0].Save("a.lua", returns("again"))
	everywhere("a", "again")
	for _, b := range s {
		b.WantVersions("sub_b", returns("b"))
		if info := b.Info("a"); info.Head != 4 {
			t.Errorf("newest version of a = %d, want 4", info.Head)
		}
	}
}

// TestOldFilesChangeNothing checks that a returning station is brought up to date and does not publish its outdated files.
func TestOldFilesChangeNothing(t *testing.T) {
	shared := clustertest.NewMemory()
	s := workspaceCluster(t, shared, 2, "a.lua", returns("one"), "b.lua", returns("b"), "c.lua", returns("c"))
	for _, b := range s {
		b.Expect("a", "one")
		b.Expect("b", "b")
		b.Expect("c", "c")
		b.Has("a", "b", "c")
	}
	s[0].Crash()
	s[1].Must(s[1].Put("a", returns("two")))
	s[1].Must(s[1].Delete(t.Context(), "b", ""))
	s[0].Boot()
	s[0].Expect("a", "two")
	s[0].Expect("b", "not_found")
	s[0].Expect("c", "c")
	testenv.Until(s[0].T, "the file of a is up to date", func() bool { return s[0].File("a.lua") == returns("two") })
	s[0].AwaitNoFile("b.lua")
	for _, b := range s {
		b.AwaitScan()
		b.Expect("a", "two")
		b.Expect("b", "not_found")
		b.WantVersions("a", returns("one"), returns("two"))
	}
	s[0].Save("b.lua", returns("b"))
	s[1].Expect("b", "b")
}

// TestNoLeader checks that without a leader, a save is refused and an edited file stays pending, but startup and calls still work.
func TestNoLeader(t *testing.T) {
	shared := clustertest.NewMemory()
	s := workspaceCluster(t, shared, 2, "a.lua", returns("one"))
	s[0].Expect("a", "one")
	s[1].Has("a")
	shared.SetLeader(false)
	if err := s[0].Put("a", returns("two")); !errs.Is(err, errs.Unavailable) {
		t.Errorf("save without a leader: got %v, want Unavailable", err)
	}
	if err := s[0].Delete(t.Context(), "a", ""); !errs.Is(err, errs.Unavailable) {
		t.Errorf("deletion without a leader: got %v, want Unavailable", err)
	}
	s[0].Save("a.lua", returns("three"))
	testenv.Until(s[0].T, "the edit is pending", func() bool { return s[0].Errors.Of("a").Kind == sources.Pending })
	s[0].Expect("a", "one")
	s[0].Crash()
	s[0].Boot()
	s[0].Expect("a", "one")
	shared.SetLeader(true)
	for _, b := range s {
		b.Expect("a", "three")
		b.WantVersions("a", returns("one"), returns("three"))
	}
}
