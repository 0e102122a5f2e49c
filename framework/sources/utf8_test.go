package sources

import (
	"testing"

	"github.com/dbbasic/station/sdk/id"
)

const latin = "\n-- caf\xe9\n"

// TestNotUTF8 checks that a script or module that is not valid UTF-8 is refused, and that the error includes the line number.
func TestNotUTF8(t *testing.T) {
	b := newFixture(t, "a.lua", "require 'm'\n"+returns("one"), "lib/m.lua", "return 1")
	refused := func() {
		t.Helper()
		for _, object := range []id.Object{"a", "new", "lib_m", "lib_new"} {
			b.until(string(object)+" is refused", func() bool {
				got := b.storedError(object)
				return got.Kind == Refused && got.Line == 2 && got.Message == "the byte 0xe9 is not valid UTF-8: save the script as UTF-8"
			})
		}
		b.expect("a", "one")
		b.expect("new", "source_invalid")
	}
	b.save("lib/m.lua", latin+"return 2")
	b.save("lib/new.lua", latin+"return 2")
	b.save("a.lua", latin+returns("two"))
	b.save("new.lua", latin+returns("new"))
	refused()
	b.restart()
	refused()
	b.save("user.lua", "require 'new'\n"+returns("user"))
	b.expect("user", "source_invalid")
	b.wantVersions("a", "require 'm'\n"+returns("one"))
}

// TestOldVersionNotUTF8 checks that a non-UTF-8 version accepted by an older station is still served unchanged, even after a rollback or
// an import.
func TestOldVersionNotUTF8(t *testing.T) {
	b := newFixture(t, "lib/m.lua", "return 1")
	old := latin + "require 'm'\n" + returns("old")
	_, err := b.Manager.save(t.Context(), Publication{Object: "a", Text: []byte(old)}, b.buildEdit) // Publish would refuse it
	b.must(err)
	b.restart()
	b.expect("a", "old")
	b.save("lib/m.lua", "return 2")
	b.until("a uses the newer module", func() bool { return b.info("a").Head == 2 })
	b.save("a.lua", returns("new"))
	b.expect("a", "new")
	_, err = b.rollback("a", 1)
	b.must(err)
	b.expect("a", "old")
	if got := b.file("a.lua"); got != old {
		t.Errorf("unexpected file content %q", got)
	}
	_, err = b.importAs("b", b.export("a"))
	b.must(err)
	b.expect("b", "old")
	b.restart()
	b.expect("a", "old")
	b.expect("b", "old")
	b.wantVersions("a", old, old, returns("new"), old)
}
