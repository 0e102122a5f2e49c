package console

import (
	"encoding/json"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// files returns all files that the console serves, by name.
func files(t *testing.T) map[string]*File {
	t.Helper()
	all := map[string]*File{}
	if err := fs.WalkDir(embedded, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			all[name], err = Open(name)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

// staticRefs matches static imports and the files that index.html links to.
var staticRefs = regexp.MustCompile(`(?m)^(?:import|export|\}) ?(?:.* from )?'(\.[^']+)'|(?:src|href)="/console/-/([^"]+)"`)

// lazyRefs matches files that are loaded on demand.
var lazyRefs = regexp.MustCompile(`import\('(\.[^']+)'\)|'/console/-/([^']+)'`)

// isForDocs reports whether a file is loaded only by the documentation pages.
func isForDocs(name string) bool {
	return strings.HasPrefix(name, "docs/") || name == "lib/highlight.js"
}

// TestSize checks the total gzipped size, including the editor. TestConsoleShowsMarkup checks the size of each page.
func TestSize(t *testing.T) {
	total, docs := 0, 0
	for name, f := range files(t) {
		if isForDocs(name) {
			docs += len(f.Packed)
		} else if name != licenses { // no page loads the license file
			total += len(f.Packed)
		}
	}
	if docs >= 40_000 {
		t.Errorf("gzipped size of the documentation's assets: got %d bytes, want less than 40,000", docs)
	}
	if total >= 293_000 {
		t.Errorf("gzipped size: got %d bytes, want less than 293,000", total)
	}
}

const licenses = "lib/LICENSES.txt"

// resolve returns the path of part, a relative reference in the named file.
func resolve(name, part string) string {
	if part == "" {
		return ""
	}
	return path.Join(path.Dir(name), part)
}

// TestOwnFiles checks that every referenced file exists, that every file is used, and that no file refers to another host.
func TestOwnFiles(t *testing.T) {
	all, used := files(t), map[string]bool{Page: true, licenses: true}
	for name, f := range all {
		if strings.HasPrefix(name, "lib/") {
			continue
		}
		text := string(f.Text)
		for _, m := range slices.Concat(staticRefs.FindAllStringSubmatch(text, -1), lazyRefs.FindAllStringSubmatch(text, -1)) {
			part := resolve(name, m[1]) + strings.Join(m[2:], "")
			used[part] = true
			if all[part] == nil {
				t.Errorf("%s refers to missing file %s", name, part)
			}
		}
		for _, address := range regexp.MustCompile(`(?i)\b(https?:)?//[a-z0-9-]+\.[a-z0-9.-]+`).FindAllString(string(f.Text), -1) {
			if address != "http://www.w3.org" { // the SVG namespace, which is never fetched
				t.Errorf("%s contains the external URL %s", name, address)
			}
		}
	}
	for name := range all {
		if !used[name] && !isForDocs(name) { // documentation files are referenced by package docsite
			t.Errorf("nothing uses %s", name)
		}
	}
}

// TestLicenses checks that LICENSES.txt covers each library at the version in package.json.
func TestLicenses(t *testing.T) {
	text, err := os.ReadFile("bundle/package.json")
	if err != nil {
		t.Fatal(err)
	}
	var manifest struct{ Dependencies map[string]string }
	if err := json.Unmarshal(text, &manifest); err != nil || len(manifest.Dependencies) == 0 {
		t.Fatalf("package.json lists no dependencies: %v", err)
	}
	texts := string(files(t)[licenses].Text)
	for name, version := range manifest.Dependencies {
		if !strings.Contains("\n"+texts, "\n"+name+" "+version+"\n") {
			t.Errorf("LICENSES.txt is missing %s %s: see DESIGN.md, \"Update the libraries\"", name, version)
		}
	}
}
