package workspace_test

import (
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// aloneAndInCluster runs a test on a standalone station and then on a cluster of two stations. The test starts once every station is
// serving the objects "a" and "other".
func aloneAndInCluster(t *testing.T, test func(s []*fixture)) {
	files := []string{"lib/m.lua", exports("old"), "a.lua", calls("old"), "other.lua", callsAny}
	for _, s := range [][]*fixture{{newWorkspace(t, files...)}, workspaceCluster(t, clustertest.NewMemory(), 2, files...)} {
		for _, b := range s {
			b.Has("lib_m", "a", "other")
		}
		test(s)
	}
}

// stays checks that an object still returns want on every station after each station has restarted and relinked its objects.
func stays(s []*fixture, object id.Object, want string) {
	for _, b := range s {
		b.T.Helper()
		b.Restart()
		b.AwaitScan()
		sources.NewEditor(b.Manager).Together(b.T.Context(), func() {}) // waits for a relink in progress
		if got := b.Get(object); got != want {
			b.T.Fatalf("GET %s on %s after a restart = %q, want %q", object, b.ID, got, want)
		}
	}
}

func TestBrokenScriptKeepsItsModules(t *testing.T) {
	aloneAndInCluster(t, func(s []*fixture) {
		b := s[0]
		end := b.WatchFor("a", "old")
		b.Together(func() {
			b.Save("lib/m.lua", exports("new"))
			b.Save("a.lua", broken)
		})
		expectAll(s, "other", "new")
		sources.NewEditor(b.Manager).Together(t.Context(), func() {}) // waits for the relink
		end()
		stays(s, "a", "old")
		b.Save("a.lua", calls("new"))
		expectAll(s, "a", "new")
	})
}

// TestRestartDuringAnEdit checks that a member's first relink does not pair an old script with a module that a peer has just saved.
func TestRestartDuringAnEdit(t *testing.T) {
	s := workspaceCluster(t, clustertest.NewMemory(), 2, "lib/m.lua", exports("old"), "other.lua", callsAny)
	expectAll(s, "other", "old")
	s[1].Restart()
	editor := sources.NewEditor(s[0].Manager)
	editor.Together(t.Context(), func() {
		edit := sources.Edit{Object: "lib_m", Path: "lib/m.lua", Base: s[0].Info("lib_m").Hash, Text: []byte(exports("new"))}
		_, err := editor.Save(t.Context(), edit)
		s[0].Must(err)
		testenv.Until(s[1].T, "the module arrives", func() bool { return len(s[1].Versions("lib_m")) == 2 })
		sources.NewEditor(s[1].Manager).Together(t.Context(), func() {}) // relinks now instead of within a second
		s[1].WantVersions("other", callsAny)
	})
	expectAll(s, "other", "new")
}

// TestRestoredFileGetsTheNewestModules checks that an object picks up the newest modules when a broken edit to its file is reverted.
func TestRestoredFileGetsTheNewestModules(t *testing.T) {
	aloneAndInCluster(t, func(s []*fixture) {
		b := s[0]
		b.Together(func() {
			b.Save("lib/m.lua", exports("new"))
			b.Save("other.lua", broken)
		})
		testenv.Until(b.T, "a is relinked", func() bool { return len(b.Versions("a")) == 2 })
		stays(s, "other", "old")
		b.Save("other.lua", callsAny)
		expectAll(s, "other", "new")
	})
}

// TestBrokenModuleHoldsBackItsScripts checks that when a new module fails to load, a new script does not fall back to the old module.
func TestBrokenModuleHoldsBackItsScripts(t *testing.T) {
	aloneAndInCluster(t, func(s []*fixture) {
		b := s[0]
		b.Together(func() {
			b.Save("lib/m.lua", broken)
			b.Save("a.lua", calls("new"))
		})
		testenv.Until(b.T, "a reports the line in the module", func() bool {
			got := b.Errors.Of("a")
			return got.File == "lib/m.lua" && got.Line == 2
		})
		stays(s, "a", "old")
		end := b.WatchFor("a", "old", "new")
		b.Save("lib/m.lua", exports("new"))
		expectAll(s, "a", "new")
		end()
		b.WantVersions("a", calls("old"), calls("new"))
	})
}

func TestRollbackRestoresModules(t *testing.T) {
	aloneAndInCluster(t, func(s []*fixture) {
		b := s[0]
		_, err := b.Apply(t.Context(), changeSet("lib/m.lua", exports("new"), "a.lua", calls("new")))
		b.Must(err)
		done, err := b.RollBackTo("a", 1)
		if err != nil || !done.Created || strings.Join(done.Older, " ") != "lib/m.lua" {
			t.Fatalf("rollback: %+v, %v", done, err)
		}
		if again, err := b.RollBackTo("a", 1); err != nil || again.Created || again.Version != done.Version {
			t.Errorf("repeated rollback: %+v, %v", again, err)
		}
		b.Must(b.Put("lib_unrelated", "return 1"))
		expectAll(s, "a", "old")
		stays(s, "a", "old")
		expectAll(s, "other", "new")
		plan, err := b.Check(t.Context(), changeSet("a.lua", calls("old")))
		if err != nil || plan[0].Action != sources.Relink || !plan[0].Held {
			t.Errorf("plan for a held object: %+v, %v", plan, err)
		}
		b.Must(b.Put("lib_m", "return { old = function() return 'third' end }"))
		expectAll(s, "a", "third")
	})
}

func TestSavingAModuleReplacesABrokenFile(t *testing.T) {
	b := newWorkspace(t, "lib/m.lua", exports("old"), "other.lua", callsAny)
	b.Save("lib/m.lua", broken)
	testenv.Until(b.T, "the module is refused", func() bool { return b.Errors.Of("lib_m").Kind == sources.Refused })
	b.Must(b.Put("lib_m", exports("new")))
	if got := b.Get("other"); got != "new" || b.File("lib/m.lua") != exports("new") || b.Errors.Of("lib_m").Kind != "" {
		t.Errorf("GET other = %q, file %q, error %+v", got, b.File("lib/m.lua"), b.Errors.Of("lib_m"))
	}
	if !strings.Contains(b.Entries("lib_m"), "source_replaced") {
		t.Error("the log of the module lacks the content of the replaced file")
	}
}

func TestSavingASharedFileThatNoScriptEmbeds(t *testing.T) {
	b := newWorkspace(t, "lib/site.css", "on disk", "a.lua", returns("a"))
	b.Must(b.Put("lib_site.css", "saved"))
	b.AwaitScan()
	b.WantVersions("lib_site.css", "on disk", "saved")
	if got := b.File("lib/site.css"); got != "saved" {
		t.Errorf("file = %q, want the saved text", got)
	}
}

// TestMovedModule checks a move that changes a module's name but not its ID. A script that requires the old name keeps running.
func TestMovedModule(t *testing.T) {
	uses := func(name string) string { return "local m = require '" + name + "'\nfunction GET() return m end" }
	files := []string{"lib/x_y.lua", "return 'one'", "a.lua", uses("x_y"), "old.lua", uses("x_y")}
	for _, s := range [][]*fixture{{newWorkspace(t, files...)}, workspaceCluster(t, clustertest.NewMemory(), 2, files...)} {
		b := s[0]
		expectAll(s, "old", "one")
		b.Together(func() {
			b.Must(os.Remove(b.Path("lib/x_y.lua")))
			b.Write("lib/x/y.lua", "return 'one'")
			b.Write("a.lua", uses("x.y"))
		})
		for _, b := range s {
			testenv.Until(b.T, "the module has moved", func() bool { return b.PathOf("lib_x_y") == "lib/x/y.lua" })
		}
		testenv.Until(b.T, "the old name is reported", func() bool {
			return strings.Contains(b.Errors.Of("old").Message, "there is no module")
		})
		stays(s, "old", "one")
		b.Save("lib/x/y.lua", "return 'two'")
		expectAll(s, "a", "two")
		stays(s, "old", "one")
		b.AwaitNoFile("lib/x_y.lua")
	}
}
