package api

import (
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// rowsOfThePage gives the first cell of each row of a table in HTTP.md, with the second.
func rowsOfThePage(t *testing.T, head string) map[string]string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("..", "..", "HTTP.md"))
	must(t, err)
	_, rest, _ := strings.Cut(string(page), head)
	text, _, _ := strings.Cut(rest, "\n\n")
	rows := map[string]string{}
	for line := range strings.SplitSeq(text, "\n") {
		cells := strings.Split(strings.Trim(line, "| "), " | ")
		for name := range strings.SplitSeq(cells[0], ", ") {
			rows[strings.Trim(name, "`")] = cells[1]
		}
	}
	return rows
}

// TestRoutesOfThePage compares the table "Paths" of HTTP.md with what is served, both ways.
func TestRoutesOfThePage(t *testing.T) {
	named, served := rowsOfThePage(t, "## Paths\n| path | methods | does |\n|---|---|---|\n"), newRows()
	for _, op := range table {
		_, path, _ := strings.Cut(op.on, " ")
		if want := strings.Join(rowOn(served, op.on).methods, ", "); named[path] != want {
			t.Errorf("HTTP.md gives %s the methods %q, it has %q", path, named[path], want)
		}
	}
	if len(named) != len(served) {
		t.Errorf("HTTP.md names %d paths and flags, and %d are served: %q", len(named), len(served), slices.Sorted(maps.Keys(named)))
	}
}

func rowOn(rows map[address]*row, on string) *row {
	_, target, _ := strings.Cut(on, " ")
	path, query, _ := strings.Cut(target, "?")
	flag, _, _ := strings.Cut(query, "=")
	return rows[address{path, flag}]
}

// TestParametersOfThePage: the table of parameters in HTTP.md has a row for each look,
// which names all of its parameters.
func TestParametersOfThePage(t *testing.T) {
	rows := rowsOfThePage(t, "\n| | parameters |\n|---|---|\n")
	for _, op := range table {
		look, looks := strings.CutPrefix(op.on, "GET ")
		if !looks || !strings.Contains(look, "?") && op.params == "" {
			continue
		}
		look = strings.TrimPrefix(look, objectPath+"?")
		row, is := rows[look]
		if !is || op.params == "" && row != "none" {
			t.Errorf("under \"Looking at objects\", HTTP.md says %q of the parameters of %s; it needs a row that names them, or \"none\"", row, look)
		}
		for name := range strings.FieldsSeq(op.params) {
			if name != "*" && !strings.Contains(row, "`"+name+"`") {
				t.Errorf("the row of %s lacks %s: %q", look, name, row)
			}
		}
		delete(rows, look)
	}
	for look := range rows {
		t.Errorf("HTTP.md has a row of %s, which takes no parameters", look)
	}
}

// TestRoutesAreServed asks for each row: OPTIONS tells its methods, and those
// that it does not have are refused.
func TestRoutesAreServed(t *testing.T) {
	s := open(t, "a.lua", echo)
	for _, op := range table {
		r := rowOn(newRows(), op.on)
		_, target, _ := strings.Cut(op.on, " ")
		target = strings.NewReplacer("{id}", "a", "A..B", "1..").Replace(target)
		allow := strings.Join(r.methods, ", ")
		if a := s.do(http.MethodOptions, target, ""); a.StatusCode != http.StatusNoContent || a.Header.Get("Allow") != allow {
			t.Errorf("OPTIONS %s: %d %q, want 204 %q", target, a.StatusCode, a.Header.Get("Allow"), allow)
		}
		for _, method := range methods {
			if op := r.ops[method]; op != nil && op.time == endless && method == http.MethodGet || r.flag == "object" && method == http.MethodDelete {
				continue // one has no end, and the other takes the object away
			}
			if a := s.do(method, target, ""); (a.StatusCode == http.StatusMethodNotAllowed) == slices.Contains(r.methods, method) {
				t.Errorf("%s %s: %d, though it has %s", method, target, a.StatusCode, allow)
			}
		}
	}
	s.wantCalls("a", 0)
}

// TestRoutesAreSound: each row is there once, says which station answers if it is about an object,
// and has no parameter that is a flag.
func TestRoutesAreSound(t *testing.T) {
	seen, rows := map[string]bool{}, newRows()
	for _, op := range table {
		if seen[op.on] {
			t.Errorf("%s is there twice", op.on)
		}
		seen[op.on] = true
		about := strings.Contains(op.on, objectPath)
		if about != slices.Contains([]site{home, newest, asked}, op.at) {
			t.Errorf("%s is answered %q: what is about an object is answered by its home or by the station that was asked", op.on, op.at)
		}
		for name := range strings.FieldsSeq(op.params) {
			if about && rows[address{objectPath, name}] != nil {
				t.Errorf("%s: the parameter %q is a flag", op.on, name)
			}
		}
	}
}

// TestParametersAreThose: what a row names is taken, anything else is refused.
func TestParametersAreThose(t *testing.T) {
	s := open(t, "a.lua", echo)
	for _, op := range table {
		if op.time == endless { // TestChangesParameters
			continue
		}
		method, target, _ := strings.Cut(strings.Replace(op.on, "{id}", "a", 1), " ")
		sep := "?"
		if strings.Contains(target, "?") {
			sep = "&"
		}
		for name := range strings.FieldsSeq(op.params) {
			if got := s.do(method, target+sep+name+"=1", ""); strings.Contains(got.body, "unknown_parameter") {
				t.Errorf("%s does not take %s: %s", op.on, name, got.body)
			}
		}
		if got := s.do(method, target+sep+"surely_not=1", ""); !strings.Contains(op.params, "*") && !strings.Contains(got.body, "unknown_parameter") {
			t.Errorf("%s takes anything: %d %s", op.on, got.StatusCode, got.body)
		}
	}
}
