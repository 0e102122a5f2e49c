package sources_test

import (
	"errors"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestRollbackKeepsAHostNameFromAModule checks that the station reads declarations from the module version that an object actually uses.
func TestRollbackKeepsAHostNameFromAModule(t *testing.T) {
	b := newServer(t, "lib/m.lua", "object = { host = 'a.example', access = 'public' }", "a.lua", "require 'm'\n"+returns("a"))
	b.Must(b.Put("lib_m", "return 1"))
	_, err := b.RollBackTo("a", 1)
	b.Must(err)
	if got, err := b.Sites.Site(t.Context(), "a.example"); got != "a" || err != nil {
		t.Errorf("a.example belongs to %q (%v), want a", got, err)
	}
}

// TestImportOfAHeldObject checks that an import ignores which module versions the object skipped on its original station.
func TestImportOfAHeldObject(t *testing.T) {
	b := newServer(t, "lib/m.lua", exports("old"), "other.lua", callsAny)
	b.Must(b.Put("lib_m", exports("new")))
	_, err := b.RollBackTo("other", 1)
	b.Must(err)
	to := newServer(t)
	_, err = to.ImportAs("other", b.Export("other"))
	to.Must(err)
	to.Expect("other", "old")
	to.Must(to.Put("lib_m", exports("second")))
	if got := to.Get("other"); got != "second" {
		t.Errorf("GET other = %q, want second", got)
	}
}

// TestRollbackAfterAnImport checks that a rollback identifies a module by its hash, not by the number that it had on another station.
func TestRollbackAfterAnImport(t *testing.T) {
	from := newServer(t, "lib/m.lua", exports("first"), "a.lua", callsAny)
	from.Must(errors.Join(from.Put("lib_m", exports("second")), from.Put("lib_m", exports("third"))))
	b := newServer(t, "lib/m.lua", exports("unrelated"))
	b.Must(errors.Join(b.Put("lib_m", exports("first")), b.Put("lib_m", exports("third"))))
	_, err := b.ImportAs("a", from.Export("a"))
	b.Must(err)
	if _, err := b.RollBackTo("a", 2); err == nil || errs.From(err).CodeOf() != "module_unavailable" {
		t.Errorf("rollback to a module that the station lacks: got %v, want module_unavailable", err)
	}
	b.WantServed("a", "third")
	_, err = b.RollBackTo("a", 1)
	b.Must(err)
	b.WantServed("a", "first")
	b.Restart()
	b.WantServed("a", "first")
}
