package luahost

import (
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

func TestCSVParse(t *testing.T) {
	for _, c := range []struct{ args, want string }{
		{`"a,b\n1,2\n3,4\n"`, `[{"a":"1","b":"2"},{"a":"3","b":"4"}]`},
		{`"\239\187\191Größe;Preis\r\n1;2,50\r\n"`, `[{"Größe":"1","Preis":"2,50"}]`},      // Excel's "CSV UTF-8" in Europe
		{`"Gr\246\223e;Preis\r\n\147M\148;5 \128\r\n"`, `[{"Größe":"“M”","Preis":"5 €"}]`}, // Excel's plain "CSV"
		{`'"Price, net, gross";"a;b"\n1;"x\ny"'`, `[{"Price, net, gross":"1","a;b":"x\ny"}]`},
		{`"a\tb,c\td\n1\t2\t3"`, `[{"a":"1","b,c":"2","d":"3"}]`},
		{`"a|b\n1,5|2", { separator = "|" }`, `[{"a":"1,5","b":"2"}]`},
		{`"a\n1\n\n2"`, `[{"a":"1"},{"a":"2"}]`},
		{`"a,b\n1\n", { header = false }`, `[["a","b"],["1"]]`},
		{`"a,b"`, `[]`}, {`""`, `[]`}, {`"\239\187\191"`, `[]`},
	} {
		want(t, newFake(), "return (csv.parse("+c.args+"))", c.want)
	}
	for args, text := range map[string]string{
		`"a,b\n1,2\n3"`:  "the first row has 2 fields, but line 3 has 1",
		`"a\n\"x\ny"`:    "line 2: a quoted field has no closing quote",
		`"PK\3\4\0\200"`: "this is not a CSV file: save the spreadsheet as CSV UTF-8",
	} {
		want(t, newFake(), "local rows, why = csv.parse("+args+") return tostring(rows) .. ' ' .. why", "nil "+text)
	}
	for args, text := range map[string]string{
		"":                           "string expected",
		"'a', 5":                     "table expected",
		"'a', { separator = '' }":    "csv.parse: separator must be one character",
		"'a', { separator = ';;' }":  "csv.parse: separator must be one character",
		"'a', { separator = '\\n' }": `csv.parse: "\n" cannot be a separator`,
		"'a', { separator = {} }":    "csv.parse: separator must be a string, not a table",
		"'a', { header = 'no' }":     "csv.parse: header must be true or false",
		"'a', { delimiter = ';' }":   "csv.parse: there is no option 'delimiter': use separator or header",
	} {
		_ = wantError(t, newFake(), "csv.parse("+args+")", errs.Script, text)
	}
}

func TestCSVFormat(t *testing.T) {
	for _, c := range []struct{ args, want string }{
		{`{ { "a", 1, true }, { 'b "c"', nil, 0.5 }, { json.null, "x,y", "é\n" } }`, "a,1,true\n\"b \"\"c\"\"\",,0.5\n,\"x,y\",\"é\n\"\n"},
		{`{ { a = 1, b = 2, c = 3 }, { b = 4 } }, { columns = { "b", "a" }, separator = ";" }`, "b;a\n2;1\n4;\n"},
		{`{ { a = "" } }, { columns = { "a" } }`, "a\n\"\"\n"}, // an empty line would be skipped
		{`json.array()`, ""},
	} {
		want(t, newFake(), "return csv.format("+c.args+")", c.want)
	}
	for args, text := range map[string]string{
		"'a'":                              "table expected",
		"{ name = 'x' }":                   `csv.format: the rows must be a list, but the table has the key "name"`,
		"{ 'a' }":                          "csv.format: row 1 is not a table",
		"{ { 1 }, { a = 1 } }":             `csv.format: row 2 has the key "a": use the columns option to order named fields`,
		"{ { 1, a = 1 } }":                 `csv.format: row 1 has the key "a"`,
		"{ { 1 } }, { columns = { 'a' } }": "csv.format: row 1 is a list, but the columns option requires named fields",
		"{ { 1, {} } }":                    "csv.format: field 2 of row 1 is a table",
		"{}, { columns = 'a' }":            "csv.format: columns must be a list of names, not a string",
		"{ { 1 } }, { separator = '\"' }":  `csv.format: "\"" cannot be a separator`,
		"{}, { header = true }":            "csv.format: there is no option 'header': use columns or separator",
	} {
		_ = wantError(t, newFake(), "csv.format("+args+")", errs.Script, text)
	}
}

// TestCSVRoundTrip checks that csv.parse reverses csv.format for any field contents.
func TestCSVRoundTrip(t *testing.T) {
	vm := load(t, `function GET(request)
		local rows = json.decode(request.rows)
		return (assert(csv.parse(csv.format(rows, { separator = request.separator }), { separator = request.separator, header = false })))
	end`)
	rapid.Check(t, func(t *rapid.T) {
		row := rapid.SliceOfN(rapid.StringMatching(`(sep=)?[ab ,;"\r\n\té.\\]*`), 1, 4)
		rows := rapid.SliceOfN(row, 1, 4).Draw(t, "rows")
		text, err := json.Marshal(rows)
		if err != nil {
			t.Fatal(err)
		}
		r := request("GET")
		separator := rapid.SampledFrom([]string{",", ";", "\t", "é"}).Draw(t, "separator")
		r.Call.Query = []model.Field{{Name: "rows", Value: string(text)}, {Name: "separator", Value: separator}}
		res, err := vm.Call(t.Context(), newFake(), r)
		if err != nil {
			t.Fatal(err)
		}
		var got [][]string
		if err := json.Unmarshal(res.Body, &got); err != nil || !cmp.Equal(rows, got) {
			t.Fatalf("got %q, want %q", got, rows)
		}
	})
}
