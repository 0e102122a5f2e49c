package console_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/luahost"
)

var update = flag.Bool("update", false, "write the editor's completions anew")

var (
	aFunction  = regexp.MustCompile(`^function ([\w.]+)\((.*)\) end$`)
	anOptional = regexp.MustCompile(`^---@param (\w+)\?`)
	aField     = regexp.MustCompile(`^---@field (\w+)\?? (.+)$`)
)

// completions gives a module for the editor: the functions that scripts have, and the fields of `call`, each with its arguments or
// type, and a sentence. stub is what "station types" writes for other editors.
func completions(t *testing.T, stub []byte) []byte {
	var out bytes.Buffer
	out.WriteString("// What scripts have: name, arguments or type, and a sentence. A test writes this file.\n// prettier-ignore\nexport default [\n")
	add := func(row ...string) {
		e := json.NewEncoder(&out)
		e.SetEscapeHTML(false)
		if err := e.Encode(row); err != nil {
			t.Fatal(err)
		}
		out.Truncate(out.Len() - 1)
		out.WriteString(",\n")
	}
	sentence, optional, isCall := "", map[string]bool{}, false
	for line := range strings.Lines(string(stub)) {
		line = strings.TrimSuffix(line, "\n")
		if m := anOptional.FindStringSubmatch(line); m != nil {
			optional[m[1]] = true
		} else if m := aField.FindStringSubmatch(line); m != nil && isCall {
			add("call."+m[1], "", m[2])
		} else if m := aFunction.FindStringSubmatch(line); m != nil {
			arguments := strings.Split(m[2], ", ")
			for i, name := range arguments {
				if optional[name] {
					arguments[i] += "?"
				}
			}
			add(m[1], "("+strings.Join(arguments, ", ")+")", sentence)
		} else if text, ok := strings.CutPrefix(line, "---"); ok && !strings.HasPrefix(text, "@") && sentence == "" {
			sentence = text
		}
		isCall = isCall && line != "" || line == "---@class station.call"
		if !strings.HasPrefix(line, "---") {
			sentence, optional = "", map[string]bool{}
		}
	}
	out.WriteString("];\n")
	return out.Bytes()
}

// TestCompletions: the console's editor completes what scripts have now.
func TestCompletions(t *testing.T) {
	const file = "app/functions.js"
	want := completions(t, luahost.Stub())
	if *update {
		if err := os.WriteFile(file, want, 0o644); err != nil { //nolint:gosec // as the other sources are
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s lacks what scripts have now. Write it anew:\n\n  go test ./framework/api/console -run TestCompletions -update\n", file)
	}
}
