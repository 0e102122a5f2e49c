package docsite

import (
	"errors"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/api/docsite/docstest"
	"github.com/dbbasic/station/sdk/testenv"
)

// This file checks the project's own documents.

// sourceSite loads the documentation from the docs folder rather than from the binary.
func sourceSite(t *testing.T) (*Site, fs.FS) {
	t.Helper()
	files := os.DirFS(filepath.Join(docstest.Root(t), "docs"))
	site, err := Load(files)
	if err != nil {
		t.Fatal(err)
	}
	return site, files
}

// eachFile calls visit for each file that is under one of the given folders and has one of the given extensions. It skips
// hidden files and installed dependencies.
func eachFile(t *testing.T, files fs.FS, folders []string, extensions string, visit func(name, text string)) {
	t.Helper()
	for _, folder := range folders {
		err := fs.WalkDir(files, folder, func(name string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.IsDir() && name != folder && (entry.Name()[0] == '.' || entry.Name() == "node_modules"):
				return fs.SkipDir
			case entry.IsDir() || !slices.Contains(strings.Fields(extensions), path.Ext(name)):
				return nil
			}
			text, err := fs.ReadFile(files, name)
			visit(name, string(text))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// docsExtensions lists the extensions of pages and of the source files that pages can include.
const docsExtensions = ".md .lua .html .css .js .json .ts .tsx .hcl .txt"

var (
	topLevel = []string{"CHANGELOG.md", "CONTRIBUTING.md", "README.md", "SECURITY.md"}
	project  = append([]string{"cmd", "docs", "framework", "plugins", "scripts", "sdk"}, topLevel...)
)

// TestEmbedded checks that the binary holds every page and source file, but nothing that trying the recipes leaves in their folders.
func TestEmbedded(t *testing.T) {
	_, files := sourceSite(t)
	dir := t.TempDir()
	write := func(name, text string) {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	var want []string
	eachFile(t, files, []string{"."}, docsExtensions+" .webp", func(name, text string) {
		want = append(want, name)
		write(name, text)
	})
	eachFile(t, files, []string{"."}, ".go", write)
	write("go.mod", "module docs\n\ngo 1.26\n")
	for _, folder := range []string{"agent", "agent/assistant", "news", "news/news", "built-app/web", "built-app/web/src"} {
		for _, name := range []string{
			".env", ".env.js", ".luarc.json", ".station/station.lua", "AGENTS.md", "station.hcl", "package-lock.json",
			"node_modules/chart.js/index.js", "node_modules/normalize.css/README.md", "dist/assets/index.js",
		} {
			write(path.Join("recipes", folder, name), "secret")
		}
	}
	list := exec.Command("go", "list", "-f", `{{join .EmbedFiles "\n"}}`)
	list.Dir, list.Stderr = dir, t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(want)
	if diff := cmp.Diff(want, strings.Fields(string(out))); diff != "" {
		t.Errorf("the patterns in docs/embed.go select the wrong files (-want +got):\n%s", diff)
	}
}

// TestContents checks that the table of contents lists every page once and under its own title, and that every source file
// is shown on a page.
func TestContents(t *testing.T) {
	site, files := sourceSite(t)
	shown := map[string]int{indexFile: 1}
	for _, page := range site.Pages {
		shown[page.File]++
		headings := Parse(page.Markdown).Headings
		if len(headings) == 0 || headings[0].Level != 1 || headings[0].Text != page.Title {
			t.Errorf("docs/%s must start with the heading %q", page.File, "# "+page.Title)
		}
		if got := site.Lookup(site.Topic(page))[0]; got != page {
			t.Errorf("the topic of %s selects %s", page.File, got.File)
		}
		text, err := fs.ReadFile(files, page.File)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.SplitSeq(string(text), "\n") {
			if link := include.FindStringSubmatch(line); link != nil {
				shown[path.Join(path.Dir(page.File), link[1])]++
			}
		}
	}
	eachFile(t, files, []string{"."}, docsExtensions, func(name, _ string) {
		if shown[name] != 1 {
			t.Errorf("docs/%s is listed or included %d times, want once", name, shown[name])
		}
	})
}

// TestSearchFindsTitles checks that a search for a page's title or topic ranks a page with that title or topic first.
func TestSearchFindsTitles(t *testing.T) {
	site, _ := sourceSite(t)
	for _, query := range []string{"Raft clusters", "Jobs", "state", "files", "log", "backup", "Run in Docker", "cluster-maintenance"} {
		results := site.Search(query)
		if len(results) == 0 {
			t.Errorf("Search(%q) found nothing", query)
		} else if best := results[0].Page; best.Title != query && !slices.Contains(site.Lookup(query), best) {
			t.Errorf("Search(%q) ranks %s first", query, best.File)
		}
	}
}

func TestSearchFindsSignUp(t *testing.T) {
	site, _ := sourceSite(t)
	for _, query := range []string{"sign up", "sign-up", "signup"} {
		if got := site.Search(query)[0].URL(); !strings.HasSuffix(got, "/login#sign-up") {
			t.Errorf("Search(%q) ranks %s first", query, got)
		}
	}
}

// TestLinks checks that every relative link in the project's Markdown files points to an existing file and anchor.
func TestLinks(t *testing.T) {
	files := os.DirFS(docstest.Root(t))
	documents := map[string]*Document{}
	eachFile(t, files, project, ".md", func(name, text string) { documents[name] = Parse(text) })
	for name, document := range documents {
		for _, link := range document.Links {
			u, err := url.Parse(link)
			if err != nil {
				t.Errorf("%s: %v", name, err)
				continue
			}
			if u.IsAbs() {
				continue
			}
			target := name
			if u.Path != "" {
				target = path.Join(path.Dir(name), u.Path)
			}
			if _, err := fs.Stat(files, target); err != nil {
				t.Errorf("%s: broken link %s", name, link)
				continue
			}
			hasAnchor := func(h Heading) bool { return h.Anchor == u.Fragment }
			if u.Fragment != "" && (documents[target] == nil || !slices.ContainsFunc(documents[target].Headings, hasAnchor)) {
				t.Errorf("%s: the target of %s has no such heading", name, link)
			}
		}
	}
}

var (
	citedTopic = regexp.MustCompile("[\"`]station docs ([a-z][a-z/-]*)")
	citedFile  = regexp.MustCompile(`(?:^|[\s("])(docs/[\w/-]+(?:\.md|/))`)
)

// TestCitations checks that the documentation topics and files cited in messages and comments exist.
func TestCitations(t *testing.T) {
	testenv.SkipIfRace(t)
	site, _ := sourceSite(t)
	files := os.DirFS(docstest.Root(t))
	eachFile(t, files, project, ".go .js .lua .txt .md", func(name, text string) {
		if strings.HasSuffix(name, "_test.go") {
			return
		}
		for _, cited := range citedTopic.FindAllStringSubmatch(text, -1) {
			if len(site.Lookup(cited[1])) == 0 {
				t.Errorf("%s refers to the unknown topic %q", name, cited[1])
			}
		}
		for _, cited := range citedFile.FindAllStringSubmatch(text, -1) {
			if _, err := fs.Stat(files, path.Clean(cited[1])); err != nil {
				t.Errorf("%s refers to %s, which does not exist", name, cited[1])
			}
		}
	})
}
