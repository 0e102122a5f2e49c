package sources_test

import (
	"testing"

	"github.com/dbbasic/station/framework/code/workspace/workspacetest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// TestModuleReadTimesOut checks that a module version that storage does not return in time counts neither as lost nor as intact.
func TestModuleReadTimesOut(t *testing.T) {
	b := workspacetest.NewServer(t, "a.lua", "require 'm'\n"+returns("one"), "lib/m.lua", "return 1")
	first, err := b.Store.Version(t.Context(), "lib_m", 1)
	b.Must(err)
	b.Must(b.Put("lib_m", "return 2"))
	_, err = b.RollBackTo("a", 1)
	b.Must(err)
	b.Lose("lib_m", 1, errs.New(errs.Timeout, "", "Storage is slow."))

	if export, err := b.Archives.Export(t.Context(), "a"); err == nil {
		b.Must(export.Close())
		t.Error("the object was exported without its module")
	}
	if _, err := b.Imports.RestoreModule(t.Context(), "lib/m.lua", []storage.Version{first}, false); !errs.Is(err, errs.Timeout) {
		t.Errorf("restoring the module: got %v, want errs.Timeout", err)
	}
}
