package deploy

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

func TestBadBundles(t *testing.T) {
	numbered := func(n int, text string) map[string]string {
		files := map[string]string{}
		for i := range n {
			files[fmt.Sprintf("s%d.lua", i)] = text
		}
		return files
	}
	largest := strings.Repeat(" ", compile.MaxSource)
	for _, c := range []struct {
		files map[string]string
		want  string
	}{
		{nil, "has no files"},
		{map[string]string{"../a.lua": "x"}, "not a valid path"},
		{map[string]string{"/a.lua": "x"}, "not a valid path"},
		{map[string]string{`a\..\b.lua`: "x"}, "not a valid path"},
		{map[string]string{"lib/../../a.txt": "x"}, "not a valid path"},
		{map[string]string{"a\x00.lua": "x"}, "not a valid path"},
		{map[string]string{"a/.git/b.lua": "x"}, "or a file embedded by a script"},
		{map[string]string{"a.lua": "x", "a/unused.html": "x"}, "or a file embedded by a script"},
		{map[string]string{"station.internal.tokens.lua": "x"}, "reserved for the station"},
		{map[string]string{"a/b.lua": "x", "a_b.lua": "x"}, "both map to the object"},
		{map[string]string{"a.lua": "x", "a.lua/b.lua": "x"}, "both a file and a folder"},
		{map[string]string{"a.lua": ""}, "is empty"},
		{map[string]string{"a.lua": "\xff"}, "not valid UTF-8"},
		{map[string]string{"a.lua": largest + " "}, "file size limit"},
		{numbered(MaxFiles+1, "x"), "but the limit is"},
		{numbered(MaxSize/len(largest)+1, largest), "exceeds the limit of 16 MiB"},
	} {
		if _, err := parseBundle(c.files); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want an error with %q", err, c.want)
		}
	}
}

// FuzzBundle checks that no path in an accepted bundle escapes the scripts folder, and that the resulting sources contain exactly the
// bundle's files.
func FuzzBundle(f *testing.F) {
	f.Add("a.lua", "return embed 'p.html'", "a/p.html", "<p>")
	f.Add("in/a.lua", "return embed 'lib/p.html', embed '../x'", "lib/p.html", "\n--embedded []")
	f.Add("a.lua", "x\n--embedded ../../x\ny\n--embedded [{\"name\":\"../../x\",\"size\":1}]", "lib/m.lua", "return embed 'p.html'")
	f.Add("a.lua", "return embed 'b.lua'", "a/b.lua", "return 1")
	f.Fuzz(func(t *testing.T, name, text, otherName, otherText string) {
		files := map[string]string{name: text, otherName: otherText}
		all, err := parseBundle(files)
		if err != nil {
			if !errs.Is(err, errs.Invalid) && !errs.Is(err, errs.TooLarge) {
				t.Fatalf("got the unexpected error %v", err)
			}
			return
		}
		got := map[string]string{}
		for _, f := range all {
			maps.Copy(got, filesOf(f.Path, f.Source))
		}
		if !maps.Equal(got, files) {
			t.Errorf("got the files %q, want %q", got, files)
		}
		for name := range got {
			if !filepath.IsLocal(name) {
				t.Errorf("%q is outside the scripts folder", name)
			}
		}
	})
}

// FuzzExport checks that the records in a backup either are rejected or can be stored and used for the next deployment.
func FuzzExport(f *testing.F) {
	const valid = `{"state":{"last":2,"deployed":{"a_b":{"path":"a/b.lua"}}},
		"deployments":[{"number":2,"changes":[{"object":"lib_c.html","path":"lib/c.html"}]}]}`
	if _, err := parseExport([]byte(valid)); err != nil {
		f.Fatal(err)
	}
	f.Add(valid)
	f.Add(`[1]`)
	f.Add(strings.Replace(valid, "a/b.lua", "../station.hcl", 1))
	f.Add(strings.Replace(valid, "lib/c.html", "/etc/passwd", 1))
	f.Add(strings.Replace(valid, `"last":2`, `"last":18446744073709551615`, 1))
	f.Add(strings.Replace(valid, `"last":2`, `"last":1`, 1))
	f.Fuzz(func(t *testing.T, data string) {
		imported, err := parseExport([]byte(data))
		if errs.Is(err, errs.Invalid) {
			return
		}
		imported.sort()
		h, err := decodeHistory(imported.encode(nil))
		if err != nil {
			t.Fatal(err)
		}
		var paths []string
		for _, d := range h.State.Deployed {
			paths = append(paths, d.Path)
		}
		for _, d := range h.Deployments {
			if next := h.State.Last + 1; d.Number >= next {
				t.Errorf("the next deployment has the number %d, but %d exists", next, d.Number)
			}
			for _, c := range d.Changes {
				paths = append(paths, c.Path)
			}
		}
		for _, path := range paths {
			if !filepath.IsLocal(path) {
				t.Errorf("%q is outside the scripts folder", path)
			}
		}
	})
}

func TestRecordsAreBounded(t *testing.T) {
	stored := records{}
	add := func(d Deployment) *history {
		h, err := decodeHistory(stored)
		if err != nil {
			t.Fatal(err)
		}
		h.Deployments = append([]Deployment{d}, h.Deployments...)
		maps.Copy(stored, h.encode(stored))
		maps.DeleteFunc(stored, func(_ string, value json.RawMessage) bool { return value == nil })
		if h, err = decodeHistory(stored); err != nil {
			t.Fatal(err)
		}
		return h
	}
	var h *history
	for n := range uint64(MaxKept + 5) {
		h = add(Deployment{Number: n + 1})
	}
	if all := h.Deployments; len(all) != MaxKept || all[0].Number != MaxKept+5 || all[MaxKept-1].Number != 6 {
		t.Errorf("got %d deployments, from %d to %d", len(all), all[0].Number, all[len(all)-1].Number)
	}
	if h = add(Deployment{Number: MaxKept + 6, Message: strings.Repeat("x", maxKeptSize)}); len(h.Deployments) != model.KeptReleases {
		t.Errorf("got %d deployments, want only those that are always kept", len(h.Deployments))
	}
}
