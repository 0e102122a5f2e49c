package workspace_test

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// byName is a module that requires the other modules of its package by computed names.
const byName = "local name = ... return function(part) return require(name .. '.' .. part) end"

// TestComputedNamesLoadInAnyOrder checks that modules that are added together may require each other in ways that the source does not show.
func TestComputedNamesLoadInAnyOrder(t *testing.T) {
	b := newWorkspace(t,
		"lib/kit/a.lua", "return require('kit.' .. 'B')", "lib/kit/B.lua", "return require('kit.' .. 'c')", "lib/kit/c.lua", "return 'c'",
		"app.lua", "local a = require 'kit.a' function GET() return a end")
	b.Expect("app", "c")
	if log := b.Output.String(); strings.Contains(log, "does not load") {
		t.Errorf("the log reports an error:\n%s", log)
	}
}

// TestAddedModuleIsLinked checks that an object gets a new version when a module that it can use appears or disappears.
func TestAddedModuleIsLinked(t *testing.T) {
	const probe = "local ok, v = pcall(require, 'kit.extra') "
	b := newWorkspace(t, "lib/kit.lua", byName, "lib/m.lua", probe+"return ok and v or 'none'",
		"direct.lua", probe+"function GET() return ok and v or 'none' end",
		"commented.lua", "local ok, v = pcall( -- optional\n require, 'kit.extra') function GET() return ok and v or 'none' end",
		"indirect.lua", "local m = require 'm' function GET() return m end",
		"computed.lua", "local ok, v = pcall((require 'kit'), 'extra') function GET() return ok and v or 'none' end")
	expect := func(want string, version uint64) {
		t.Helper()
		for _, s := range b.All() {
			if s.Script != nil {
				b.Expect(s.Object, want)
				if got := b.Info(s.Object).Head; got != version {
					t.Errorf("%s is at version %d, want %d", s.Object, got, version)
				}
			}
		}
	}
	expect("none", 1)
	b.Must(b.Put("lib_unrelated", "return 1"))
	expect("none", 1)
	b.Save("lib/kit/extra.lua", "return 'extra'")
	expect("extra", 2)
	b.Restart()
	expect("extra", 2)
	b.Must(b.TakeOut("lib/kit/extra.lua"))
	expect("none", 3)
}

// TestVersionPinsComputedModules checks that a version runs with exactly the modules that it pins, even if one of them has been removed.
func TestVersionPinsComputedModules(t *testing.T) {
	b := newWorkspace(t, "lib/kit.lua", byName, "lib/kit/sub/Old.lua", "return 'old'",
		"app.lua", "local kit = require 'kit' function GET() return kit('sub.Old') .. tostring((pcall(kit, 'new'))) end")
	b.Expect("app", "oldfalse")
	set := changeSet("lib/kit.lua", byName+" -- changed", "lib/kit/new.lua", "return 'new'")
	set.Remove = []string{"lib/kit/sub/Old.lua"}
	_, err := b.Apply(t.Context(), set)
	b.Must(err)
	b.Expect("app", "script_failed")
	_, err = b.RollBackTo("app", 1)
	b.Must(err)
	b.Expect("app", "oldfalse")
	stays([]*fixture{b}, "app", "oldfalse")
}

// TestUnpinnedModuleStaysOut checks that a restart does not link a module that the running version does not pin.
func TestUnpinnedModuleStaysOut(t *testing.T) {
	b := newWorkspace(t, "app.lua", "local ok = pcall(require, 'extra') assert(not ok) "+returns("without"))
	b.Save("lib/extra.lua", "return 1")
	testenv.Until(b.T, "the script is refused", func() bool { return b.Errors.Of("app").Message != "" })
	stays([]*fixture{b}, "app", "without")
}

// TestThirdPartyModuleNeedNotLoad checks that a listed package is stored without errors, unless a file does not compile.
func TestThirdPartyModuleNeedNotLoad(t *testing.T) {
	b := newWorkspace(t, "lib/third_party.lua", "return { 'kit' }",
		"lib/kit/disk.lua", "require 'native'", "lib/kit/torn.lua", "return 1 <<", "lib/own.lua", "require 'native'")
	if disk, torn, own := b.Errors.Of("lib_kit_disk"), b.Errors.Of("lib_kit_torn"), b.Errors.Of("lib_own"); disk.Message != "" ||
		torn.Message == "" || own.Message == "" {
		t.Errorf("got the errors %q, %q and %q; want only the last two", disk.Message, torn.Message, own.Message)
	}
}
