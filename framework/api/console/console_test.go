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

// files gives all that the console serves, by their names.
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

// parts matches what a file of ours has the browser load with it: modules, and the files that the page names.
var parts = regexp.MustCompile(`(?m)^(?:import|export|\}) ?(?:.* from )?'(\.[^']+)'|(?:src|href)="/console/-/([^"]+)"`)

// later matches what is loaded once somebody needs it.
var later = regexp.MustCompile(`import\('(\.[^']+)'\)|'/console/-/([^']+)'`)

// TestSize: the whole console is small, with its editor. What a page loads of it is for TestConsoleShowsMarkup.
func TestSize(t *testing.T) {
	total := 0
	for name, f := range files(t) {
		if name != licences { // which no page loads
			total += len(f.Packed)
		}
	}
	if total >= 250_000 {
		t.Errorf("the console has %d bytes, and may have 250,000", total)
	}
}

// licences is the file with those of the libraries.
const licences = "lib/LICENSES.txt"

// joined gives the name of a file that another one names from where it lies.
func joined(name, part string) string {
	if part == "" {
		return ""
	}
	return path.Join(path.Dir(name), part)
}

// TestOwnFiles: our files name only files that there are, all of them are used, and none asks another host.
func TestOwnFiles(t *testing.T) {
	all, used := files(t), map[string]bool{Page: true, licences: true}
	for name, f := range all {
		if strings.HasPrefix(name, "lib/") {
			continue
		}
		for _, m := range slices.Concat(parts.FindAllStringSubmatch(string(f.Text), -1), later.FindAllStringSubmatch(string(f.Text), -1)) {
			part := joined(name, m[1]) + strings.Join(m[2:], "")
			if used[part] = true; all[part] == nil {
				t.Errorf("%s names %s, which there is not", name, part)
			}
		}
		for _, address := range regexp.MustCompile(`(?i)\b(https?:)?//[a-z0-9-]+\.[a-z0-9.-]+`).FindAllString(string(f.Text), -1) {
			if address != "http://www.w3.org" { // the name of SVG's elements, for which nobody asks
				t.Errorf("%s has the address %s", name, address)
			}
		}
	}
	for name := range all {
		if !used[name] {
			t.Errorf("nothing uses %s", name)
		}
	}
}

// TestLicences: the libraries are of the versions that package.json names, and each brings its licence.
func TestLicences(t *testing.T) {
	text, err := os.ReadFile("bundle/package.json")
	if err != nil {
		t.Fatal(err)
	}
	var asked struct{ Dependencies map[string]string }
	if err := json.Unmarshal(text, &asked); err != nil || len(asked.Dependencies) == 0 {
		t.Fatalf("package.json names no libraries: %v", err)
	}
	texts := string(files(t)[licences].Text)
	for name, version := range asked.Dependencies {
		if !strings.Contains("\n"+texts, "\n"+name+" "+version+"\n") {
			t.Errorf("LICENSES.txt lacks %s %s: see DESIGN.md, \"Renew the libraries\"", name, version)
		}
	}
}
