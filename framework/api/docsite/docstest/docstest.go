// Package docstest keeps the generated parts of the documentation in sync with the source code.
//
// A page marks a generated section with two lines:
//
//	<!-- generated: NAME -->
//	<!-- end generated -->
//
// Each package renders its own sections in a test called TestGeneratedDocs, which can read unexported tables and constants, and
// passes the Markdown to Section. The test fails if the page is out of date. "make docs" runs these tests with -update-docs, which
// rewrites the pages instead.
package docstest

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

var update = flag.Bool("update-docs", false, "rewrite the generated documentation instead of comparing it")

// Root returns the module's root folder.
func Root(t testing.TB) string {
	t.Helper()
	dir, err := testenv.Root()
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// Section checks that the generated section called name contains the given Markdown. page is relative to the module's root.
func Section(t testing.TB, page, name, markdown string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(Root(t), page))
	if err != nil {
		t.Fatal(err)
	}
	start, end := "<!-- generated: "+name+" -->\n", "<!-- end generated -->\n"
	before, rest, _ := strings.Cut(string(text), start)
	_, after, found := strings.Cut(rest, end)
	if !found {
		t.Fatalf("%s needs the lines %q and %q", page, start, end)
	}
	checkFile(t, page, before+start+"\n"+strings.TrimSpace(markdown)+"\n\n"+end+after)
}

// checkFile checks that a generated file contains want. name is relative to the module's root.
func checkFile(t testing.TB, name, want string) {
	t.Helper()
	path := filepath.Join(Root(t), name)
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	gotLines, wantLines := strings.Split(string(text)+"(end of file)", "\n"), strings.Split(want+"(end of file)", "\n")
	for i := range min(len(gotLines), len(wantLines)) {
		if gotLines[i] != wantLines[i] {
			t.Errorf("%s:%d is out of date; run \"make docs\"\n got: %s\nwant: %s", name, i+1, gotLines[i], wantLines[i])
			return
		}
	}
}

// Table returns a Markdown table. The first row holds the column headings.
func Table(rows ...[]string) string {
	var b strings.Builder
	for i, row := range rows {
		for _, cell := range row {
			b.WriteString("| " + strings.ReplaceAll(cell, "|", `\|`) + " ")
		}
		b.WriteString("|\n")
		if i == 0 {
			b.WriteString(strings.Repeat("|---", len(row)) + "|\n")
		}
	}
	return b.String()
}
