package luahost

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
)

// TestBundledModules checks that every bundled module loads without warnings, and that versions do not pin it.
func TestBundledModules(t *testing.T) {
	for name := range bundled() {
		p, err := Compile(Naming(name))
		if err != nil {
			t.Fatal(err)
		}
		p, pinned, err := p.Link(nil)
		if err != nil {
			t.Fatal(err)
		}
		if warnings := p.Warnings(); len(pinned) > 0 || len(warnings) > 0 {
			t.Errorf("%s: pins %v, warnings %v", name, pinned, warnings)
		}
		vm, err := p.NewVM(DefaultLimits(), nil)
		if err != nil {
			t.Fatal(err)
		}
		vm.Close()
	}
}

func TestBundledModuleErrors(t *testing.T) {
	for source, want := range map[string]string{
		"\nrequire 'station.logn'": "script.lua:2: this release of the station has no module 'station.logn': did you mean 'station.login'?",
		"require 'station.own'":    "lib/station/own.lua: the folder lib/station is reserved",
	} {
		_, err := linked(t, source, map[string]string{"station/own": "return 1"})
		if err == nil || !strings.Contains(errs.From(err).Text(), want) {
			t.Errorf("%s: got %v, want %s", source, err, want)
		}
	}
	p, err := linked(t, "local login = require 'station.login' function GET(_, call) return login.usr(call) end", nil)
	if err != nil {
		t.Fatal(err)
	}
	if w := p.Warnings(); len(w) != 1 || !strings.Contains(w[0].Message, "has no field 'usr'") {
		t.Errorf("got the warnings %v", w)
	}
}
