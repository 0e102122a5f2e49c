package luahost

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

const getAndPost = "\nfunction GET() end function POST() end"

// public returns the methods that visitors may call at "/".
func public(vm *VM) ([]string, error) {
	access, err := vm.Access()
	return vm.Routes().Methods("/", access), err
}

// TestPublic checks which methods each value of object.access makes public.
func TestPublic(t *testing.T) {
	for source, want := range map[string]string{
		``:                                     "",
		`object = { name = "x" }`:              "",
		`object = { access = "public" }`:       "GET HEAD POST OPTIONS",
		`object = {} object.access = "public"`: "GET HEAD POST OPTIONS",
		`object.access = "public"`:             "GET HEAD POST OPTIONS",
		`object = { access = {} }`:             "",
		`object.access = "public" object = { access = {} }`:       "",
		`object.access = "public" object = {} object.access = {}`: "",
		`object = { process = "x", success = 1 }`:                 "",
		`object = { access = { POST = "public" } }`:               "POST OPTIONS",
		`object = { access = { GET = "public" } }`:                "GET HEAD OPTIONS",
		`object = { access = { HEAD = "public" } }`:               "HEAD OPTIONS",
		`object = { access = { PUT = "public" } }`:                "", // the script has no PUT handler
		`object = { access = { OPTIONS = "public" } }`:            "", // OPTIONS is listed only if another method is public
	} {
		got, err := public(load(t, source+getAndPost))
		if d := cmp.Diff(want, strings.Join(got, " ")); err != nil || d != "" {
			t.Errorf("%s: got %v, %v, want %q", source, got, err, want)
		}
	}
}

// TestOptionsListsPublicMethods checks that only operators see the non-public methods in an OPTIONS response.
func TestOptionsListsPublicMethods(t *testing.T) {
	for source, want := range map[string]string{
		`object = { access = { POST = "public" } }`: "POST, OPTIONS",
		``: "GET, HEAD, POST, OPTIONS",
	} {
		vm := load(t, source+getAndPost)
		r := request("OPTIONS")
		visitor, err := vm.Call(t.Context(), newFake(), r)
		r.Call.Caller.Roles = []string{id.RoleOperator}
		operator, failed := vm.Call(t.Context(), newFake(), r)
		if err != nil || failed != nil || visitor.Header[0].Value != want || operator.Header[0].Value != "GET, HEAD, POST, OPTIONS" {
			t.Errorf("%s: visitor got %v, %v; operator got %v, %v", source, visitor.Header, err, operator.Header, failed)
		}
	}
}

// TestInvalidAccess checks that the error includes the invalid value, the valid values and the line number.
func TestInvalidAccess(t *testing.T) {
	for _, c := range []struct {
		source, message string
		line            int
	}{
		{"object = {\n access = 'Public' }",
			"script.lua:2: `object.access` is the string \"Public\"; " +
				"use \"public\", or list the public methods, as in { POST = \"public\" }", 2},
		{"object = { name = 'x' }\nobject.access = true", "script.lua:2: `object.access` is true; ", 2},
		{"object = { access = 'token' }", "`object.access` is the string \"token\"; ", 1},
		{"object = { access = print }", "`object.access` is a function; ", 1},
		{"object = { access = { 'POST' } }",
			"`object.access` refers to 1, which is not an HTTP method; use one of GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS", 1},
		{"object = { access = { post = 'public' } }",
			"`object.access` refers to the string \"post\", which is not an HTTP method; use one of GET, ", 1},
		{"object = { access = {} }\n\nobject.access.POST = 'all'",
			"script.lua:3: `object.access` specifies the string \"all\" for \"POST\"; use \"public\" or \"operator\"", 3},
		{"object.access = 'public'\n\nobject = { name = 'x' }",
			"script.lua:1: a later `object = …` overwrites `object.access`; set the field after that assignment", 1},
		{"object = {}\nobject.acces = 'public'", "script.lua:2: `object.acces` has no effect; use `object.access`", 2},
		{"object = { Access = 'public' }", "script.lua:1: `object.Access` has no effect; ", 1},
		{"local o = { access = '' }\nobject = o", "script.lua:1: `object.access` is the string \"\"; ", 1},
	} {
		list, err := public(load(t, c.source+getAndPost))
		e := errs.From(err)
		if e == nil || e.Kind != errs.Source || e.Line != c.line || !strings.Contains(e.Message, c.message) || list != nil {
			t.Errorf("%s\n got %v, %+v\nwant %q at line %d", c.source, list, e, c.message, c.line)
		}
	}
}
