package luahost

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/luahost/internal/stationlib"
	"github.com/dbbasic/station/framework/luahost/internal/stub"
	"github.com/dbbasic/station/sdk/errs"
)

// samples holds valid Lua values for the parameters and fields that require a specific value, not just any value of the right type.
var samples = map[string]string{
	"line": `"GET /"`, "url": `"https://example.com/"`, "to": `"ada@example.com"`, "status": "400", "target": `"a.png"`,
}

// sample returns a Lua value for a parameter or field.
func sample(f stub.Field) string {
	switch t := f.Type.Alternatives()[0]; {
	case samples[f.Name] != "":
		return samples[f.Name]
	case strings.HasPrefix(t.Name, `"`):
		return t.Name
	case t.Name == "number", t.Name == "integer":
		return "1"
	case t.Name == "function":
		return "GET"
	case t.Name == "table", t.Item != nil, t.Value != nil, t.Fields != nil:
		return tableWith(t, "")
	}
	return `"GET"` // also the name of a global function
}

// tableWith returns a table constructor that has the required fields of t, followed by extra.
func tableWith(t *stub.Type, extra string) string {
	var fields strings.Builder
	for _, f := range t.Fields {
		if !f.Optional {
			fmt.Fprintf(&fields, "[%q] = %s, ", f.Name, sample(f))
		}
	}
	return "{ " + fields.String() + extra + " }"
}

// withUnknownOption returns invalid Lua values of type t, one for each options table in t, including t itself. Each value has an unknown
// option in that table. The result maps each value to the table's valid options.
func withUnknownOption(t *stub.Type) map[string][]string {
	all := map[string][]string{}
	nest := func(outer, inner *stub.Type, key string) {
		for value, names := range withUnknownOption(inner) {
			all[tableWith(outer, key+value)] = names
		}
	}
	for _, t := range t.Alternatives() {
		switch {
		case t.Name == "station.upload", t.Name == "station.file": // the station creates these tables
		case t.Item != nil:
			nest(t, t.Item, "")
		case t.Value != nil:
			nest(t, t.Value, "key = ")
		case t.Fields != nil:
			all[tableWith(t, "no_such_option = 1")] = t.Names()
			for _, f := range t.Fields {
				nest(t, f.Type, fmt.Sprintf("[%q] = ", f.Name))
			}
		}
	}
	return all
}

var refusesOption = regexp.MustCompile(`there is no option 'no_such_option': use ([\w, ]+)`)

// expectOptions checks that err rejects the unknown option and lists the same valid options as station.lua.
func expectOptions(t *testing.T, code string, err error, want []string) {
	t.Helper()
	m := refusesOption.FindStringSubmatch(fmt.Sprint(err))
	if m == nil {
		t.Errorf("%s\ngot %v, want the error from onlyOptions; if a value is invalid, add a valid one to samples", code, err)
		return
	}
	got := strings.Split(strings.Replace(m[1], " or ", ", ", 1), ", ")
	if d := cmp.Diff(slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(got))); d != "" {
		t.Errorf("%s\noptions in station.lua (-) and at run time (+):\n%s", code, d)
	}
}

// callAsTest runs Lua code in an environment in which every library is available.
func callAsTest(t *testing.T, code string) error {
	t.Helper()
	_, err := load(t, "function GET() "+code+" end").Call(t.Context(), newFake(), request("GET"))
	return err
}

// loadAndCheck returns the first error from loading a script and checking its declarations.
func loadAndCheck(source string) error {
	p, err := Compile([]byte(source))
	if err != nil {
		return err
	}
	vm, err := p.NewVM(testLimits(), nil)
	if err != nil {
		return err
	}
	defer vm.Close()
	return vm.Check()
}

// TestUnknownOptions passes an unknown option in every options table that station.lua describes. It ensures that the functions reject
// unknown options and that the checker's warnings are accurate.
func TestUnknownOptions(t *testing.T) {
	tables := 0
	for name, f := range stub.Station().Functions {
		var before string
		for _, p := range f.Params {
			values := withUnknownOption(p.Type)
			if len(values) == 0 && (p.Name == "options" || p.Name == "query") {
				t.Errorf("station.lua does not list the %s of %s", p.Name, name)
			}
			for value, names := range values {
				code := name + "(" + before + value + ")"
				expectOptions(t, code, callAsTest(t, code), names)
				tables++
			}
			before += sample(p) + ", "
		}
	}
	for _, f := range stub.Station().Types[stub.Object].Fields {
		for value, names := range withUnknownOption(f.Type) {
			code := "object." + f.Name + " = " + value
			expectOptions(t, code, loadAndCheck(code+" function GET() end"), names)
			tables++
		}
	}
	if tables < 20 {
		t.Errorf("found only %d tables of options", tables)
	}
}

// TestRequiredArguments checks that omitting an argument that station.lua requires makes the function fail, as the checker predicts.
func TestRequiredArguments(t *testing.T) {
	for name, f := range stub.Station().Functions {
		if f.Required() == 0 || name == "require" || name == "embed" { // the compiler checks these two
			continue
		}
		var args []string
		for _, p := range f.Params[:f.Required()-1] {
			args = append(args, sample(p))
		}
		code := name + "(" + strings.Join(args, ", ") + ")"
		if err := callAsTest(t, code); !errs.Is(err, errs.Script) {
			t.Errorf("%s: got %v, want an error; mark the next parameter as optional in station.lua", code, err)
		}
	}
}

// TestExtraOptions calls each of the station's functions with an options table after the last parameter.
func TestExtraOptions(t *testing.T) {
	for _, library := range stationlib.Libraries() {
		for member := range library.Functions {
			name := strings.TrimPrefix(library.Name+"."+member, ".")
			if name == "print" || name == "require" || name == "embed" { // print takes any arguments; the compiler checks the others
				continue
			}
			code := name + "(" + strings.Repeat("nil, ", len(stub.Station().Functions[name].Params)) + "{ ttl = 1 })"
			if err := callAsTest(t, code); !strings.Contains(fmt.Sprint(err), name+": the table with 'ttl' is an extra argument") {
				t.Errorf("%s: got %v, want an error about the extra argument", code, err)
			}
		}
	}
	harmless := `html.escape(("a"):gsub("a", "b")) json.encode(1, {}) json.encode(1, { 2 }) json.encode(1, 200, { a = 1 })
		print(1, { a = 1 })`
	if err := callAsTest(t, harmless); err != nil {
		t.Errorf("other extra arguments must be ignored: %v", err)
	}
}

// TestStringArguments checks that passing a table where station.lua requires a string makes the function fail, as the checker predicts.
func TestStringArguments(t *testing.T) {
	for name, f := range stub.Station().Functions {
		for i, p := range f.Params {
			if p.Type.Name != "string" || name == "require" || name == "embed" || name == "fail" && p.Name == "code" {
				continue
			}
			var args []string
			for _, other := range f.Params[:max(i+1, f.Required())] {
				args = append(args, sample(other))
			}
			args[i] = "{ a = 1 }"
			code := name + "(" + strings.Join(args, ", ") + ")"
			if err := callAsTest(t, code); !errs.Is(err, errs.Script) {
				t.Errorf("%s: got %v, want an error; correct the parameter's type in station.lua", code, err)
			}
		}
	}
}
