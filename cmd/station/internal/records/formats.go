package records

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/api/statecsv"
	"github.com/dbbasic/station/framework/luahost/csvscan"
)

// maxExact is the magnitude from which a Lua number cannot hold every integer.
const maxExact = 1 << 53

// spreadsheetBooleans converts an export's booleans back to JSON after a spreadsheet has saved them.
var spreadsheetBooleans = map[string]string{"TRUE": "true", "FALSE": "false"}

func (t *Table) readCSV(text string) error {
	s, _, err := csvscan.New(text, 0)
	if errors.Is(err, csvscan.ErrAmbiguous) {
		return fmt.Errorf(`%w; name it in a first line such as "sep=,"`, err)
	}
	if err != nil || !s.Next() {
		return err
	}
	names, err := t.readHeader(s)
	if err != nil {
		return err
	}
	typed, textual := make([]bool, len(names)), make([]bool, len(names))
	err = eachRow(*s, names, func(_ int, cells []string) error {
		for i, raw := range cells {
			if cell := csvscan.Unquote(raw); cell != "" && !textual[i] {
				typed[i] = t.isTyped(cell) && !slices.Contains(t.Text, names[i])
				textual[i] = !typed[i]
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	var fields []field
	return eachRow(*s, names, func(line int, cells []string) error {
		fields = fields[:0]
		for i, raw := range cells {
			f := field{name: names[i], kind: "text", text: t.cellText(raw)}
			switch {
			case f.name == "":
				continue
			case t.isExport() && raw == "", !t.isExport() && f.text == "" && typed[i]:
				f.kind = ""
			case typed[i] && f.text != "":
				f = jsonField(f.name, gjson.Parse(cmp.Or(spreadsheetBooleans[f.text], f.text)))
			}
			fields = append(fields, f)
		}
		return t.addFields(line, fields)
	})
}

func (t *Table) isExport() bool { return t.Prefix == "" }

func (t *Table) cellText(raw string) string {
	if t.isExport() {
		return statecsv.Unescape(csvscan.Unquote(raw))
	}
	return csvscan.Unquote(raw)
}

// readHeader returns the names of the columns.
func (t *Table) readHeader(s *csvscan.Scanner) ([]string, error) {
	names, err := s.Row(nil)
	for i := range names {
		names[i] = t.cellText(names[i])
	}
	if t.isExport() && t.Key == "" && len(names) > 1 && isNamed(names[0], "instance") && isNamed(names[1], "key") {
		return nil, fmt.Errorf("an export must be of a single object; remove the column %q to merge its instances", names[0])
	}
	if err != nil || !t.isExport() || !isNamed(names[0], "key") {
		return names, err
	}
	t.Key, t.LacksTypes = cmp.Or(t.Key, names[0]), true
	if last := names[len(names)-1]; isNamed(last, "value") || isNamed(last, "expires_at") {
		return nil, fmt.Errorf("CSV does not tell whether the column %q is a field; export with -o json, or only a prefix of records", last)
	}
	return names, nil
}

// eachRow calls fn with the cells of each remaining row, which still have their quotes.
func eachRow(s csvscan.Scanner, names []string, fn func(line int, cells []string) error) (err error) {
	var cells []string
	for err == nil && s.Next() {
		cells, err = s.Row(cells[:0])
		if err != nil {
			return err
		}
		if len(cells) != len(names) {
			return fmt.Errorf("line %d: expected %d fields, as in the first row, but found %d", s.Line(), len(names), len(cells))
		}
		for i, name := range names {
			if name == "" && csvscan.Unquote(cells[i]) != "" {
				return fmt.Errorf("line %d: column %d has a value but no name; name it in the first row", s.Line(), i+1)
			}
		}
		err = fn(s.Line(), cells)
	}
	return err
}

// isTyped reports whether a cell holds a plain number, or in an export, any value that is written as JSON.
func (t *Table) isTyped(cell string) bool {
	cell = cmp.Or(spreadsheetBooleans[cell], cell)
	if !json.Valid([]byte(cell)) || cell != strings.TrimSpace(cell) {
		return false
	}
	v := gjson.Parse(cell)
	if v.Type == gjson.Number {
		isTiny := t.isExport() && strings.Contains(cell[1:], "-") // as in 1e-07; no stored number has a positive exponent
		return math.Abs(v.Num) < maxExact && (isTiny || !strings.ContainsAny(cell, "eE"))
	}
	return t.isExport() && (v.IsBool() || v.Type == gjson.JSON)
}

// jsonField converts a JSON value. Null is absent, because Lua would take it for true.
func jsonField(name string, v gjson.Result) field {
	f := field{name: name, text: v.Raw}
	switch {
	case v.Type == gjson.String:
		f.kind, f.text = "text", v.Str
	case v.Type == gjson.Number && math.Abs(v.Num) >= maxExact && !strings.ContainsAny(v.Raw, ".eE"):
		f.kind = "text"
	case v.Type == gjson.Number:
		f.kind = "number"
	case v.IsBool():
		f.kind = "boolean"
	case v.IsArray():
		f.kind = "list"
	case v.IsObject():
		f.kind = "object"
	}
	return f
}

// jsonStart tells JSON from CSV, whose first column may have a name such as [id].
var jsonStart = regexp.MustCompile(`^\s*(\{|\[[\s\[\]{"0-9])`)

// readJSON reads a sequence of JSON values, each of which is a row, an array of rows, or an export.
func (t *Table) readJSON(text string) error {
	line, counted := 1, 0
	lineAt := func(pos int) int {
		line += csvscan.CountLines(text[counted:pos])
		counted = pos
		return line
	}
	const space = " \t\r\n"
	for rest := strings.TrimLeft(text, space); rest != ""; {
		start := len(text) - len(rest)
		var raw json.RawMessage
		if err := json.NewDecoder(strings.NewReader(rest)).Decode(&raw); err != nil {
			if bad, ok := errors.AsType[*json.SyntaxError](err); ok {
				start += int(bad.Offset) - 1
			}
			return fmt.Errorf("line %d: invalid JSON: %w", lineAt(start), err)
		}
		v, add := gjson.Parse(rest[:len(raw)]), t.addObject
		rest = strings.TrimLeft(rest[len(raw):], space)
		if len(t.Rows) == 0 && rest == "" && v.IsObject() && v.Get("object_id").Exists() && v.Get("rows").IsArray() {
			v, add = v.Get("rows"), t.addExported
		}
		each := v.ForEach
		if !v.IsArray() {
			each = func(yield func(_, row gjson.Result) bool) { yield(v, v) }
		}
		for _, row := range each {
			if err := add(lineAt(start+row.Index), row); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *Table) addObject(line int, row gjson.Result) error {
	if !row.IsObject() {
		return fmt.Errorf(`line %d: a row must be a JSON object, such as {"name": "Ada"}`, line)
	}
	fields := make([]field, 0, 16)
	for name, value := range row.ForEach {
		fields = append(fields, jsonField(name.Str, value))
	}
	return t.addFields(line, fields)
}

// addExported adds a row of "station state ls -o json" as it is.
func (t *Table) addExported(line int, exported gjson.Result) error {
	t.Key = cmp.Or(t.Key, "key")
	if t.Key != "key" || exported.Get("instance").Exists() {
		return errors.New("an export must be of a single object, and be imported without --key")
	}
	var row apitypes.Row
	if err := json.Unmarshal([]byte(exported.Get("@ugly").Raw), &row); err != nil {
		return fmt.Errorf("line %d: %w", line, err)
	}
	if row.Value == nil {
		return fmt.Errorf(`line %d: the row has no "value"`, line)
	}
	return t.add(line, row)
}
