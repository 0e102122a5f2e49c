package sources_test

import (
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

const latin = "\n-- caf\xe9\n"

// TestNotUTF8 checks that a script or module that is not valid UTF-8 is refused, and that the error includes the line number.
func TestNotUTF8(t *testing.T) {
	b := newWorkspace(t, "a.lua", "require 'm'\n"+returns("one"), "lib/m.lua", "return 1")
	refused := func() {
		t.Helper()
		for _, object := range []id.Object{"a", "new", "lib_m", "lib_new"} {
			testenv.Until(b.T, string(object)+" is refused", func() bool {
				got := b.Errors.Of(object)
				return got.Kind == sources.Refused && got.Line == 2 &&
					got.Message == "the byte 0xe9 is not valid UTF-8: save the script as UTF-8"
			})
		}
		b.Expect("a", "one")
		b.Expect("new", "source_invalid")
	}
	b.Save("lib/m.lua", latin+"return 2")
	b.Save("lib/new.lua", latin+"return 2")
	b.Save("a.lua", latin+returns("two"))
	b.Save("new.lua", latin+returns("new"))
	refused()
	b.Restart()
	refused()
	b.Save("user.lua", "require 'new'\n"+returns("user"))
	b.Expect("user", "source_invalid")
	b.WantVersions("a", "require 'm'\n"+returns("one"))
}

// TestOldVersionNotUTF8 checks that a non-UTF-8 version accepted by an older station is still served unchanged, even after an import,
// but that a rollback to it is refused.
func TestOldVersionNotUTF8(t *testing.T) {
	b := newWorkspace(t, "lib/m.lua", "return 1")
	old := latin + "require 'm'\n" + returns("old")
	_, err := b.PublishUnchecked(t.Context(), sources.Publication{Object: "a", Text: []byte(old)})
	b.Must(err)
	b.Restart()
	b.Expect("a", "old")
	b.Save("lib/m.lua", "return 2")
	testenv.Until(b.T, "a uses the newer module", func() bool { return b.Info("a").Head == 2 })
	if got := b.File("a.lua"); got != old {
		t.Errorf("unexpected file content %q", got)
	}
	_, err = b.ImportAs("b", b.Export("a"))
	b.Must(err)
	b.Expect("b", "old")
	b.Restart()
	b.Expect("a", "old")
	b.Expect("b", "old")
	b.Save("a.lua", returns("new"))
	b.Expect("a", "new")
	if _, err = b.RollBackTo("a", 1); !errs.Is(err, errs.Source) {
		t.Errorf("the rollback returned %v, want errs.Source", err)
	}
	b.WantVersions("a", old, old, returns("new"))
}
