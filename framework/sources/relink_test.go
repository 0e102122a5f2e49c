package sources

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/id"
)

// aloneAndInCluster runs a test on a standalone station and then on a cluster of two stations. The test starts once every station is
// serving the objects "a" and "other".
func aloneAndInCluster(t *testing.T, test func(s []*fixture)) {
	files := []string{"lib/m.lua", exports("old"), "a.lua", calls("old"), "other.lua", callsAny}
	for _, s := range [][]*fixture{{newFixture(t, files...)}, stations(t, clustertest.NewMemory(), 2, files...)} {
		for _, b := range s {
			b.has("lib_m", "a", "other")
		}
		test(s)
	}
}

// stays checks that an object still returns want on every station after each station has restarted and relinked its objects.
func stays(s []*fixture, object id.Object, want string) {
	for _, b := range s {
		b.t.Helper()
		b.restart()
		b.settle()
		b.syncGroup(b.t.Context(), []string{"lib/m.lua"}) // waits for a relink in progress
		if got := b.get(object); got != want {
			b.t.Fatalf("GET %s on %s after a restart = %q, want %q\n%s", object, b.station, got, want, b.log)
		}
	}
}

func TestBrokenScriptKeepsItsModules(t *testing.T) {
	aloneAndInCluster(t, func(s []*fixture) {
		b := s[0]
		end := b.watchFor("a", "old")
		b.together(func() {
			b.save("lib/m.lua", exports("new"))
			b.save("a.lua", broken)
		})
		expectAll(s, "other", "new")
		b.syncGroup(t.Context(), []string{"lib/m.lua"})
		end()
		stays(s, "a", "old")
		b.save("a.lua", calls("new"))
		expectAll(s, "a", "new")
	})
}

// TestRestoredFileGetsTheNewestModules checks that an object picks up the newest modules when a broken edit to its file is reverted.
func TestRestoredFileGetsTheNewestModules(t *testing.T) {
	aloneAndInCluster(t, func(s []*fixture) {
		b := s[0]
		b.together(func() {
			b.save("lib/m.lua", exports("new"))
			b.save("other.lua", broken)
		})
		b.until("a is relinked", func() bool { return len(b.versions("a")) == 2 })
		stays(s, "other", "old")
		b.save("other.lua", callsAny)
		expectAll(s, "other", "new")
	})
}

// TestBrokenModuleHoldsBackItsScripts checks that when a new module fails to load, a new script does not fall back to the old module.
func TestBrokenModuleHoldsBackItsScripts(t *testing.T) {
	aloneAndInCluster(t, func(s []*fixture) {
		b := s[0]
		b.together(func() {
			b.save("lib/m.lua", broken)
			b.save("a.lua", calls("new"))
		})
		b.until("a reports the line in the module", func() bool {
			got := b.storedError("a")
			return got.File == "lib/m.lua" && got.Line == 2
		})
		stays(s, "a", "old")
		end := b.watchFor("a", "old", "new")
		b.save("lib/m.lua", exports("new"))
		expectAll(s, "a", "new")
		end()
		b.wantVersions("a", calls("old"), calls("new"))
	})
}

func TestRollbackRestoresModules(t *testing.T) {
	aloneAndInCluster(t, func(s []*fixture) {
		b := s[0]
		_, err := b.Apply(t.Context(), changeSet("lib/m.lua", exports("new"), "a.lua", calls("new")))
		b.must(err)
		done, err := b.rollback("a", 1)
		if err != nil || !done.Created || strings.Join(done.Older, " ") != "lib/m.lua" {
			t.Fatalf("rollback: %+v, %v", done, err)
		}
		if again, err := b.rollback("a", 1); err != nil || again.Created || again.Version != done.Version {
			t.Errorf("repeated rollback: %+v, %v", again, err)
		}
		b.must(b.put("lib_unrelated", "return 1"))
		expectAll(s, "a", "old")
		stays(s, "a", "old")
		expectAll(s, "other", "new")
		plan, err := b.Check(t.Context(), changeSet("a.lua", calls("old")))
		if err != nil || plan[0].Action != Relink || !plan[0].Held {
			t.Errorf("plan for a held object: %+v, %v", plan, err)
		}
		b.must(b.put("lib_m", "return { old = function() return 'third' end }"))
		expectAll(s, "a", "third")
	})
}

// TestRollbackKeepsAHostNameFromAModule checks that the station reads declarations from the module version that an object actually uses.
func TestRollbackKeepsAHostNameFromAModule(t *testing.T) {
	b := newFixture(t, "lib/m.lua", "object = { host = 'a.example', access = 'public' }", "a.lua", "require 'm'\n"+returns("a"))
	b.must(b.put("lib_m", "return 1"))
	_, err := b.rollback("a", 1)
	b.must(err)
	if got, err := b.Site(t.Context(), "a.example"); got != "a" || err != nil {
		t.Errorf("a.example belongs to %q (%v), want a", got, err)
	}
}

func TestSavingAModuleReplacesABrokenFile(t *testing.T) {
	b := newFixture(t, "lib/m.lua", exports("old"), "other.lua", callsAny)
	b.save("lib/m.lua", broken)
	b.until("the module is refused", func() bool { return b.storedError("lib_m").Kind == Refused })
	b.must(b.put("lib_m", exports("new")))
	if got := b.get("other"); got != "new" || b.file("lib/m.lua") != exports("new") || b.storedError("lib_m").Kind != "" {
		t.Errorf("GET other = %q, file %q, error %+v", got, b.file("lib/m.lua"), b.storedError("lib_m"))
	}
	if !strings.Contains(b.entries("lib_m"), "source_replaced") {
		t.Error("the log of the module lacks the content of the replaced file")
	}
}

// TestImportOfAHeldObject checks that an import ignores which module versions the object skipped on its original station.
func TestImportOfAHeldObject(t *testing.T) {
	b := newFixture(t, "lib/m.lua", exports("old"), "other.lua", callsAny)
	b.must(b.put("lib_m", exports("new")))
	_, err := b.rollback("other", 1)
	b.must(err)
	to := newFixture(t)
	_, err = to.importAs("other", b.export("other"))
	to.must(err)
	to.expect("other", "old")
	to.must(to.put("lib_m", exports("second")))
	if got := to.get("other"); got != "second" {
		t.Errorf("GET other = %q, want second", got)
	}
}

func TestSavingASharedFileThatNoScriptEmbeds(t *testing.T) {
	b := newFixture(t, "lib/site.css", "on disk", "a.lua", returns("a"))
	b.must(b.put("lib_site.css", "saved"))
	b.settle()
	b.wantVersions("lib_site.css", "on disk", "saved")
	if got := b.file("lib/site.css"); got != "saved" {
		t.Errorf("file = %q, want the saved text", got)
	}
}
