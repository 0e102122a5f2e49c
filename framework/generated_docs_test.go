package framework_test

import (
	"cmp"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/api/docsite/docstest"
	"github.com/dbbasic/station/sdk/errs"
)

// TestGeneratedDocs checks the error code reference. Every code in the source must be either in publicCodes or in
// internalCodes, and both lists may contain only codes that exist.
func TestGeneratedDocs(t *testing.T) {
	statuses := findErrorCodes(t)
	listed := map[string]int{}
	for section, meanings := range publicCodes {
		rows := [][]string{{"Code", "Status", "Meaning"}}
		for _, code := range slices.Sorted(maps.Keys(meanings)) {
			rows = append(rows, []string{"`" + code + "`", strings.Join(statuses[code], " or "), meanings[code]})
			listed[code]++
		}
		docstest.Section(t, "docs/reference/errors.md", section, docstest.Table(rows...))
	}
	for code := range internalCodes {
		listed[code]++
	}
	for code := range statuses {
		if listed[code] != 1 {
			t.Errorf("the error code %s appears %d times in publicCodes and internalCodes, want once", code, listed[code])
		}
	}
	for code := range listed {
		if statuses[code] == nil {
			t.Errorf("the error code %s is listed, but does not occur in the source", code)
		}
	}
	for _, m := range codeWithStatus.FindAllStringSubmatch(readText(t, "../docs/reference/limits.md"), -1) {
		if !slices.Contains(statuses[m[1]], m[2]) {
			t.Errorf("limits.md mentions %s, but the statuses of that code are %v", m[0], statuses[m[1]])
		}
	}
}

var (
	kindRow        = regexp.MustCompile(`(?m)^\t(\w+):\s+\{\s*"(\w+)", http\.`)
	stringConstant = regexp.MustCompile(`(?m)^const (\w+) = "(\w+)"$`)
	// errorValue matches a call to errs.New or an errs.Error literal. It captures the error kind and the error code,
	// which can be a string literal, or a constant with an optional package name.
	errorValue     = regexp.MustCompile(`(?:errs\.New\(\s*|Kind:\s+)errs\.(\w+),\s+(?:Code:\s+)?(?:"(\w+)"|(?:(\w+)\.)?(\w+))[,}]`)
	pluginDown     = regexp.MustCompile(`pluginrpc\.Down\("(\w+)"\)`)
	codeWithStatus = regexp.MustCompile("`([a-z_]+)` \\((\\d{3})\\)")
)

// findErrorCodes returns the error codes in the product's source, each with its sorted HTTP statuses.
func findErrorCodes(t *testing.T) map[string][]string {
	t.Helper()
	statuses := map[string][]string{}
	add := func(code, status string) {
		statuses[code] = slices.Compact(slices.Sorted(slices.Values(append(statuses[code], status))))
	}
	kindStatus := map[string]string{}
	for _, m := range kindRow.FindAllStringSubmatch(readText(t, "../sdk/errs/tables.go"), -1) {
		kindStatus[m[1]] = statusOfKind(t, m[2])
		add(m[2], kindStatus[m[1]])
	}
	sources := productSources(t)
	constants := map[string]string{} // by qualified name
	for pkg, source := range sources {
		for _, m := range stringConstant.FindAllStringSubmatch(source, -1) {
			constants[pkg+"."+m[1]] = m[2]
		}
	}
	for pkg, source := range sources {
		for _, m := range errorValue.FindAllStringSubmatch(source, -1) {
			constant := cmp.Or(m[3], pkg) + "." + m[4]
			if code := cmp.Or(m[2], constants[constant]); code != "" {
				add(code, kindStatus[m[1]])
			}
		}
		for _, m := range pluginDown.FindAllStringSubmatch(source, -1) {
			add(m[1]+"_down", kindStatus["Unavailable"])
		}
	}
	for code, actual := range statusOverrides {
		if statuses[code] != nil {
			statuses[code] = actual
		}
	}
	return statuses
}

// statusOfKind returns the HTTP status of the error kind that has the given default code.
func statusOfKind(t *testing.T, code string) string {
	t.Helper()
	for kind := range errs.Kind(100) {
		if kind.String() == code {
			return strconv.Itoa((&errs.Error{Kind: kind}).HTTPStatus())
		}
	}
	t.Fatalf("no error kind has the code %s", code)
	return ""
}

// productSources returns the source of the framework, the plugins and the SDK by package name, excluding tests and conformance suites.
func productSources(t *testing.T) map[string]string {
	t.Helper()
	sources := map[string]string{}
	for _, folder := range []string{"../framework", "../plugins", "../sdk"} {
		for _, file := range goFiles(t, folder) {
			inSuite := folder == "../sdk" && strings.Contains(filepath.ToSlash(file), "test/")
			if !inSuite && !strings.HasSuffix(file, "_test.go") {
				sources[filepath.Base(filepath.Dir(file))] += readText(t, file)
			}
		}
	}
	return sources
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
