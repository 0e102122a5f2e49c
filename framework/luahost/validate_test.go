package luahost

import (
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/outgoing/email"
)

// loadBundled loads a script that requires only bundled modules.
func loadBundled(t testing.TB, source string) *VM {
	t.Helper()
	p, err := Compile([]byte(source))
	if err != nil {
		t.Fatal(err)
	}
	if p, _, err = p.Link(nil); err != nil {
		t.Fatal(err)
	}
	vm, err := p.NewVM(testLimits(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(vm.Close)
	return vm
}

// TestValidate runs the Lua tests of station.validate.
func TestValidate(t *testing.T) {
	source, err := os.ReadFile("testdata/validate_test.lua")
	if err != nil {
		t.Fatal(err)
	}
	names, err := loadBundled(t, string(source)).Tests()
	if err != nil || len(names) == 0 {
		t.Fatalf("found no tests: %v", err)
	}
	for _, name := range names {
		vm := loadBundled(t, string(source))
		if _, _, err := vm.Test(t.Context(), newFake(), request("GET"), name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if vm.Lasting.Cause != "" {
			t.Errorf("%s changes the VM: %+v", name, vm.Lasting)
		}
	}
}

// FuzzValidateEmail checks that mail.send accepts every address that station.validate accepts, and that validate never raises an error.
func FuzzValidateEmail(f *testing.F) {
	for _, seed := range []string{
		"ada@example.com", " o'neil+x@a-b.example.org\n", "!#$%&'*+/=?^_`{|}~-@a.b", "=?utf-8?q?=0A?=@a.b", "a@xn--.b", "a@1.2", "a..b@a.b",
		".a@a.b", "a.@a.b", "a@a..b", "a@a.b.", "a@a.b,c@a.b", "a(b@a.b", `"a@a.b`, "a@\u200d.b", "a\xff@a.b", "a\x00@a.b",
		strings.Repeat("a", 250) + "@a.b", strings.Repeat("a", 1000) + "@a.b",
	} {
		f.Add(seed)
	}
	vm := loadBundled(f, `
		local validate = require "station.validate"
		function GET(request)
			local valid = validate(request, { to = { type = "email" } })
			return valid and valid.to
		end`)
	f.Fuzz(func(t *testing.T, address string) {
		r := request("GET")
		r.Call.Query = []model.Field{{Name: "to", Value: address}}
		result, err := vm.Call(t.Context(), newFake(), r)
		if err != nil {
			t.Fatal(err)
		}
		accepted := string(result.Body)
		if accepted == "" {
			if address == "ada@example.com" {
				t.Fatal("validate refuses an ordinary address")
			}
			return
		}
		if err := email.Check(&outgoing.Mail{To: []string{accepted}, ReplyTo: accepted}); err != nil { // as mail.send does
			t.Errorf("validate accepts %q, but mail.send does not: %v", accepted, err)
		}
	})
}
