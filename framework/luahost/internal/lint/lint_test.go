package lint_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/model"
)

func readCorpus(t testing.TB, name string) []txtar.File {
	t.Helper()
	archive, err := txtar.ParseFile("testdata/" + name + ".txtar")
	if err != nil {
		t.Fatal(err)
	}
	return archive.Files
}

// checkFolder returns the warnings for every script and module in a scripts folder.
func checkFolder(t *testing.T, files []txtar.File) (warnings []model.Warning) {
	t.Helper()
	modules := luahost.Modules{}
	for _, f := range files {
		if name, ok := strings.CutPrefix(strings.TrimSuffix(f.Name, ".lua"), "lib/"); ok {
			modules[name] = luahost.CompileModule(name, f.Data)
		}
	}
	for _, f := range files {
		if !strings.HasSuffix(f.Name, ".lua") {
			continue
		}
		var embedded []luahost.File
		for _, other := range files {
			if name, ok := strings.CutPrefix(other.Name, compile.FolderOf(f.Name)+"/"); ok {
				embedded = append(embedded, luahost.File{Name: name, Text: other.Data})
			}
		}
		p, err := luahost.CompileFile(f.Name, compile.Join(f.Data, embedded))
		if err == nil {
			p, _, err = p.Link(modules)
		}
		if err != nil {
			t.Fatal(err)
		}
		warnings = model.MergeWarnings(warnings, p.Warnings())
	}
	return warnings
}

// expectMarked checks that the files produce exactly the warnings that are marked in them with "--> TEXT".
func expectMarked(t *testing.T, files []txtar.File) {
	t.Helper()
	warnings := checkFolder(t, files)
	for _, f := range files {
		for i, line := range strings.Split(string(f.Data), "\n") {
			for _, want := range strings.Split(line, " --> ")[1:] {
				at := slices.IndexFunc(warnings, func(w model.Warning) bool {
					return w.File == f.Name && w.Line == i+1 && strings.Contains(w.Message, want)
				})
				if at < 0 {
					t.Errorf("%s:%d: missing warning: %s", f.Name, i+1, want)
					continue
				}
				warnings = slices.Delete(warnings, at, at+1)
			}
		}
	}
	for _, w := range warnings {
		t.Errorf("%s:%d: unexpected warning: %s", w.File, w.Line, w.Message)
	}
}

// TestFirstDrafts runs the checker on mistakes collected from real first drafts of scripts. The detection rate must be at least 22 out of
// 27.
func TestFirstDrafts(t *testing.T) {
	files := readCorpus(t, "drafts")
	expectMarked(t, files)
	found := 0
	for _, f := range files {
		isFound, isMissed := bytes.Contains(f.Data, []byte(" --> ")), bytes.Contains(f.Data, []byte("MISSED"))
		if isFound == isMissed {
			t.Errorf("%s must have either a warning or the word MISSED", f.Name)
		}
		if isFound {
			found++
		}
	}
	t.Logf("found %d of %d mistakes", found, len(files))
	if len(files) < 27 || found*27 < len(files)*22 {
		t.Error("want at least 22 of every 27")
	}
}

func TestHeldOutDrafts(t *testing.T) { expectMarked(t, readCorpus(t, "heldout")) }

func TestInventedMistakes(t *testing.T) { expectMarked(t, readCorpus(t, "invented")) }

func TestCorrectCode(t *testing.T) { expectMarked(t, readCorpus(t, "correct")) }

func TestWarningsAreLimited(t *testing.T) {
	source := "function GET()\n" + strings.Repeat("print("+strings.Repeat("x", 2000)+")\n", model.MaxWarnings+10) + "end"
	warnings := checkFolder(t, []txtar.File{{Name: "a.lua", Data: []byte(source)}})
	if len(warnings) != model.MaxWarnings || len(warnings[0].Message) > 1100 {
		t.Errorf("got %d warnings of %d bytes", len(warnings), len(warnings[0].Message))
	}
}

// FuzzCheck checks that any script that compiles can be checked, and that every warning refers to a line in the script.
func FuzzCheck(f *testing.F) {
	for _, name := range []string{"drafts", "heldout", "invented", "correct"} {
		for _, file := range readCorpus(f, name) {
			f.Add(file.Data)
		}
	}
	f.Fuzz(func(t *testing.T, source []byte) {
		p, err := luahost.CompileFile("a.lua", source)
		if err != nil {
			return
		}
		lines := 1 + bytes.Count(source, []byte("\n")) + bytes.Count(source, []byte("\r"))
		for _, w := range p.Warnings() {
			if w.Line < 1 || w.File == "a.lua" && w.Line > lines || !utf8.ValidString(w.Message) {
				t.Errorf("invalid warning %+v", w)
			}
		}
	})
}
