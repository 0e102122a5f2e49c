//go:build slow || external || browser || soak

package docs_test

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/luahost"
)

const luaReference = "docs/reference/lua"

var (
	functionName = regexp.MustCompile(`^[a-z0-9_.]+`)
	stubName     = regexp.MustCompile(`(?m)^function ([\w.]+)`)
	stubFunction = regexp.MustCompile(`^function ([a-z0-9_.]+)\((.*)\) end$`)
	stubOptions  = regexp.MustCompile(`^---@param [a-z]+\?? \{ (.*) \}$`)
	stubOption   = regexp.MustCompile(`([a-z_]+)\??: `)
	stubClass    = regexp.MustCompile(`^---@class ([\w.]+)(?:: ([\w.]+))?`)
	stubParam    = regexp.MustCompile(`^---@param options\?? ([\w.]+)`)
	stubField    = regexp.MustCompile(`^---@field ([a-z_]+)`)
	signature    = regexp.MustCompile(`^([a-z0-9_.]+)([({])([^(){}]*)[)}]$`)
)

// table is a Markdown table, split into cells.
type table struct {
	head []string
	rows [][]string
}

// tables returns the tables of a page, or of all pages in a folder.
func tables(t *testing.T, path string) []table {
	t.Helper()
	var list []table
	for _, page := range stationtest.Pages(t, path) {
		inside := false
		for line := range strings.SplitSeq(page.Markdown, "\n") {
			if !strings.HasPrefix(line, "|") {
				inside = false
				continue
			}
			cells := strings.Split(strings.Trim(line, "|"), "|")
			for i := range cells {
				cells[i] = strings.TrimSpace(cells[i])
			}
			switch {
			case !inside:
				list = append(list, table{head: cells})
			case cells[0] != "---":
				last := &list[len(list)-1]
				last.rows = append(last.rows, cells)
			}
			inside = true
		}
	}
	return list
}

// quoted returns the code spans in s, without their backticks.
func quoted(s string) []string {
	var list []string
	for i, part := range strings.Split(s, "`") {
		if i%2 == 1 {
			list = append(list, part)
		}
	}
	return list
}

// TestReferenceFunctions checks that the Lua reference lists every function of the script API exactly once, and no others.
func TestReferenceFunctions(t *testing.T) {
	documented := map[string]bool{}
	add := func(name string) {
		if documented[name] {
			t.Errorf("%s is documented twice", name)
		}
		documented[name] = true
	}
	for _, tab := range tables(t, luaReference) {
		for _, row := range tab.rows {
			switch tab.head[0] {
			case "Function":
				for _, s := range quoted(row[0]) {
					add(functionName.FindString(s))
				}
			case "Library":
				prefix := strings.Trim(row[0], "`") + "."
				if row[0] == "Globals" {
					prefix = ""
				}
				for _, name := range quoted(row[1]) {
					add(prefix + name)
				}
			}
		}
	}
	for _, m := range stubName.FindAllStringSubmatch(string(luahost.Stub()), -1) {
		name := m[1]
		if !documented[name] {
			t.Errorf("%s is not documented in %s", name, luaReference)
		}
		delete(documented, name)
	}
	for _, name := range slices.Sorted(maps.Keys(documented)) {
		t.Errorf("%s is documented but not available to scripts", name)
	}
}

// TestReferenceSignatures checks that the documented parameters and options match the type definitions for editors.
func TestReferenceSignatures(t *testing.T) {
	params, options := map[string]string{}, map[string]string{}
	option, class := "", ""
	fields := map[string][]string{} // by class, starting with the inherited fields
	for line := range strings.Lines(string(luahost.Stub())) {
		line = strings.TrimSuffix(line, "\n")
		if m := stubClass.FindStringSubmatch(line); m != nil {
			class, fields[m[1]] = m[1], slices.Clone(fields[m[2]])
		}
		if m := stubField.FindStringSubmatch(line); m != nil {
			fields[class] = append(fields[class], m[1])
		}
		if m := stubParam.FindStringSubmatch(line); m != nil {
			option = strings.Join(fields[m[1]], ", ")
		}
		if m := stubOptions.FindStringSubmatch(line); m != nil {
			var names []string
			for _, o := range stubOption.FindAllStringSubmatch(m[1], -1) {
				names = append(names, o[1])
			}
			option = strings.Join(names, ", ")
		}
		if m := stubFunction.FindStringSubmatch(line); m != nil {
			params[m[1]], options[m[1]] = m[2], option
			option = ""
		}
	}
	compared := 0
	for _, tab := range tables(t, luaReference) {
		for _, row := range tab.rows {
			if tab.head[0] != "Function" {
				break
			}
			for _, s := range quoted(row[0]) {
				m := signature.FindStringSubmatch(s)
				if m == nil {
					t.Errorf("%s is not a function signature", s)
					continue
				}
				want := params[m[1]]
				if m[2] == "{" {
					want = options[m[1]]
				}
				if m[3] != "…" && m[3] != want {
					t.Errorf("%s is documented with the parameters %q, want %q", m[1], m[3], want)
				}
				compared++
			}
		}
	}
	if compared < 20 {
		t.Errorf("compared %d signatures, want at least 20", compared)
	}
}

// TestReferenceCall checks that the documented fields of `call` match the type definitions.
func TestReferenceCall(t *testing.T) {
	stub := map[string]bool{}
	_, class, _ := strings.Cut(string(luahost.Stub()), "---@class station.call\n")
	class, _, _ = strings.Cut(class, "\n\n")
	for line := range strings.Lines(class) {
		if m := stubField.FindStringSubmatch(line); m != nil {
			stub[m[1]] = true
		}
	}
	found := false
	for _, tab := range tables(t, luaReference+"/requests.md") {
		if tab.head[0] != "Field" {
			continue
		}
		for _, row := range tab.rows {
			for _, name := range quoted(row[0]) {
				found = true
				if !stub[name] {
					t.Errorf("call.%s is documented but missing from the type definitions", name)
				}
				delete(stub, name)
			}
		}
	}
	if !found || len(stub) > 0 {
		t.Errorf("undocumented fields of call: %v", slices.Sorted(maps.Keys(stub)))
	}
}
