package sources

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// greeting uses two modules itself, of which one uses a third. Two of them use each other.
var greeting = []string{
	"greet.lua", `local text = require "text"
function GET() return text.greet() .. require("util.mark").mark end`,
	"lib/text.lua", `local text = {name = "you"}
function text.greet() return require("util.words").hello() end
return text`,
	"lib/util/words.lua", `return {hello = function() return "Hello " .. require("text").name end}`,
	"lib/util/mark.lua", `return {mark = "!"}`,
	"lib/other.lua", `return {}`,
}

// greeter gives a station with the object greet and its modules. Modules that use each other are saved one by one.
func greeter(t *testing.T) *bench {
	t.Helper()
	b := newBench(t, "lib/text.lua", `return {name = "you"}`)
	for i := 4; i < len(greeting); i += 2 {
		b.save(greeting[i], greeting[i+1])
	}
	b.until("words is a module", func() bool { _, err := b.Lookup("lib_util_words"); return err == nil })
	b.save("lib/text.lua", greeting[3])
	b.save("greet.lua", greeting[1])
	b.expect("greet", "Hello you!")
	return b
}

// TestImportBringsModules: an import has the modules that its object needs, as files and versions, and no others. It
// says which it has added, and which are not the same on its station, where they stay.
func TestImportBringsModules(t *testing.T) {
	whole := greeter(t).export("greet")
	b := newBench(t, "lib/util/mark.lua", `return {mark = "?"}`, "late.lua", `return require "text"`)
	done, err := b.Import(t.Context(), b.Store.(frail), "hi", bytes.NewReader(whole))
	b.must(err)
	want := Imported{Published: done.Published, Added: []string{"lib/text.lua", "lib/util/words.lua"}, Different: []string{"lib/util/mark.lua"}}
	if d := cmp.Diff(want, done); d != "" {
		t.Errorf("the import says (-want +got):\n%s", d)
	}
	b.wantVersions("lib_text", greeting[3])
	b.until("a script that lacked a module is live", func() bool { s, err := b.Find("late"); return err == nil && s.Version > 0 })
	for range 2 {
		b.expect("hi", "Hello you?")
		if got := b.file("lib/util/words.lua"); got != greeting[5] {
			t.Errorf("the file of a module holds %q", got)
		}
		if _, err := b.Lookup("lib_other"); err == nil {
			t.Error("a module was imported that the object does not need")
		}
		b.restart()
	}
	done, err = b.Import(t.Context(), b.Store.(frail), "again", bytes.NewReader(b.export("hi")))
	if err != nil || len(done.Added)+len(done.Different) > 0 {
		t.Errorf("an import where all modules are says %+v, %v", done, err)
	}
	b.save("lib/text.lua", strings.Replace(greeting[3], "you", "all", 1))
	b.expect("hi", "Hello all?")
}

// TestExportHasTheModulesInUse: an object that does not load with the newest text of a module takes the one along that
// it runs with, also if that module was removed.
func TestExportHasTheModulesInUse(t *testing.T) {
	b := newBench(t, "lib/m.lua", `return {n = 1}`, "a.lua", `local n = require("m").n + 1 function GET() return tostring(n) end`)
	b.rest()
	b.save("lib/m.lua", `return {}`)
	b.until("the module has changed", func() bool { return len(b.versions("lib_m")) == 2 })
	other := newBench(t)
	_, err := other.importAs("changed", b.export("a"))
	other.must(err)
	other.expect("changed", "2")
	b.must(os.Remove(b.path("lib/m.lua")))
	b.until("the module is removed", func() bool { _, err := b.Lookup("lib_m"); return err != nil })
	last := newBench(t)
	_, err = last.importAs("removed", b.export("a"))
	last.must(err)
	last.expect("removed", "2")
}

// hasty is a storage from which an object is exported right before somebody saves another version.
type hasty struct {
	frail
	save func()
}

func (h *hasty) Export(ctx context.Context, object id.Object) (io.ReadCloser, error) {
	r, err := h.frail.Export(ctx, object)
	h.save()
	h.save = func() {}
	return r, err
}

// TestExportWhileVersionsAreSaved: the modules are those of the version that is exported.
func TestExportWhileVersionsAreSaved(t *testing.T) {
	b := newBench(t, "lib/m.lua", `return "with a module"`, "a.lua", returns("without"))
	b.rest()
	r, err := b.Export(t.Context(), &hasty{b.Store.(frail), func() {
		b.must(b.put("a", `function GET() return require "m" end`))
	}}, "a")
	b.must(err)
	other := newBench(t)
	_, err = other.importFrom(t.Context(), "a", r)
	other.must(errors.Join(err, r.Close()))
	other.expect("a", "with a module")
	other.wantVersions("lib_m", `return "with a module"`)
}

// failingLate is a storage that reads an import to its end, and then does not make it.
type failingLate struct{ frail }

func (f failingLate) Import(_ context.Context, _ id.Object, r io.Reader) (storage.ObjectInfo, error) {
	if _, err := io.Copy(io.Discard, r); err != nil {
		return storage.ObjectInfo{}, err
	}
	return storage.ObjectInfo{}, errs.New(errs.TooLarge, "disk_full", "The disk is full.")
}

// TestFailedImportLeavesNoModules, whenever it fails. The next one brings them all the same.
func TestFailedImportLeavesNoModules(t *testing.T) {
	whole := greeter(t).export("greet")
	b := newBench(t)
	none := func(after string) {
		t.Helper()
		for _, module := range []id.Object{"lib_text", "lib_util_words", "lib_util_mark"} {
			if s, err := b.Lookup(module); err == nil {
				t.Errorf("%s leaves the module %s", after, s.Path)
			}
		}
		if _, err := os.Stat(b.path("lib/text.lua")); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s leaves a file: %v", after, err)
		}
		b.wantNothing(after, "x")
	}
	if _, err := b.importAs("x", whole[:len(whole)-2000]); err == nil {
		t.Error("a part of an archive was imported")
	}
	none("an archive that was cut")
	if _, err := b.Import(t.Context(), failingLate{b.Store.(frail)}, "x", bytes.NewReader(whole)); errs.From(err).CodeOf() != "disk_full" {
		t.Errorf("a full disk gives %v", err)
	}
	none("a full disk")
	b.restart()
	none("a full disk and a restart")
	_, err := b.importAs("x", whole)
	b.must(err)
	b.expect("x", "Hello you!")
}

// TestImportModulesInACluster: all stations get the modules, and the object runs on each.
func TestImportModulesInACluster(t *testing.T) {
	whole := greeter(t).export("greet")
	all := stations(t, clustertest.NewMemory(), 2)
	_, err := all[1].importAs("hi", whole)
	all[1].must(err)
	for _, b := range all {
		b.expect("hi", "Hello you!")
		b.wantVersions("lib_text", greeting[3])
		b.until("the file of a module is there", func() bool { _, err := os.Stat(b.path("lib/util/mark.lua")); return err == nil })
	}
}

// withFiles gives an archive that begins with these files, each with its header.
func withFiles(t *testing.T, rest []byte, files ...any) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for i := 0; i < len(files); i += 2 {
		h, text := files[i].(tar.Header), files[i+1].(string)
		h.Size = int64(len(text))
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, text); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	return slices.Concat(b.Bytes(), rest)
}

// TestImportRefusesModules that no station would have exported.
func TestImportRefusesModules(t *testing.T) {
	b := newBench(t, "lib/a_b.lua", "return 1")
	plain := made(t, func(*contents) {})
	named := func(names ...string) (files []any) {
		for _, name := range names {
			files = append(files, tar.Header{Name: name}, "return 1")
		}
		return files
	}
	var many []string
	for i := range storage.MaxUses + 1 {
		many = append(many, fmt.Sprintf("lib/m%d.lua", i))
	}
	for name, c := range map[string]struct {
		files      []any
		code, says string
	}{
		"a path upwards":        {named("lib/../x.lua"), "bad_archive", `"lib/../x.lua"`},
		"a path within":         {named("lib/a/../../../x.lua"), "bad_archive", "lib/NAME.lua"},
		"an empty folder":       {named("lib//etc/x.lua"), "bad_archive", "lib/NAME.lua"},
		"a hidden file":         {named("lib/.x.lua"), "bad_archive", "lib/NAME.lua"},
		"a hidden folder":       {named("lib/.git/x.lua"), "bad_archive", "lib/NAME.lua"},
		"no script":             {named("lib/readme"), "bad_archive", "lib/NAME.lua"},
		"no name":               {[]any{tar.Header{Name: "lib/"}, ""}, "bad_archive", "lib/NAME.lua"},
		"a name in capitals":    {named("lib/X.lua"), "bad_archive", "lib/NAME.lua"},
		"a name with a dot":     {named("lib/a.b.lua"), "bad_archive", "lib/NAME.lua"},
		"a name with a newline": {named("lib/a\nb.lua"), "bad_archive", `\n`},
		"a long name":           {named("lib/" + strings.Repeat("x", 100_000) + ".lua"), "bad_archive", "…"},
		"a link":                {[]any{tar.Header{Name: "lib/x.lua", Typeflag: tar.TypeSymlink, Linkname: "/etc/passwd"}, ""}, "bad_archive", "lib/NAME.lua"},
		"a module twice":        {named("lib/x.lua", "lib/x.lua"), "bad_archive", "twice"},
		"two of one id":         {named("lib/x/y.lua", "lib/x_y.lua"), "bad_archive", "twice"},
		"another of the id":     {named("lib/a/b.lua"), "module_conflict", "lib/a_b.lua and lib/a/b.lua"},
		"too many":              {named(many...), "bad_archive", "more than 100"},
		"a huge one":            {[]any{tar.Header{Name: "lib/x.lua"}, strings.Repeat(" ", luahost.MaxSource+1)}, "import_too_large", "262145"},
		"an empty one":          {[]any{tar.Header{Name: "lib/x.lua"}, ""}, "source_invalid", "lib/x.lua: the script is empty"},
		"no UTF-8":              {[]any{tar.Header{Name: "lib/x.lua"}, "\nreturn '\xff'"}, "source_invalid", "lib/x.lua:2: "},
		"no Lua":                {[]any{tar.Header{Name: "lib/x.lua"}, "\nfunction"}, "source_invalid", "lib/x.lua:2: "},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := b.importAs("x", withFiles(t, plain, c.files...))
			if e := errs.From(err); e == nil || e.CodeOf() != c.code || !strings.Contains(e.Text(), c.says) || len(e.Text()) > 300 {
				t.Errorf("got %.400v, want %s with %q", err, c.code, c.says)
			}
			b.wantNothing(name, "x")
		})
	}
	whole := withFiles(t, plain, named("lib/x.lua", "lib/y.lua")...)
	for n := 0; n < len(whole)-len(plain); n += 100 {
		if _, err := b.importAs("x", whole[:n]); errs.From(err).CodeOf() != "bad_archive" {
			t.Errorf("the first %d bytes give %v", n, err)
		}
	}
	_, err := b.importAs("x", whole)
	b.must(err)
	if entries, err := os.ReadDir(b.path("lib")); err != nil || len(entries) != 1 {
		t.Errorf("lib has %v, %v; want one file", entries, err)
	}
}

// TestImportNamesWhatDiffers: if an object does not load, a module that is not the same here may be why.
func TestImportNamesWhatDiffers(t *testing.T) {
	from := newBench(t, "lib/m.lua", `return {n = 1}`, "a.lua", `local n = require("m").n + 1`)
	from.rest()
	b := newBench(t, "lib/m.lua", `return {}`)
	if _, err := b.importAs("a", from.export("a")); errs.From(err).CodeOf() != "source_invalid" || !strings.Contains(errs.From(err).Text(), "lib/m.lua") {
		t.Errorf("got %v", err)
	}
	b.wantNothing("an import that needs another module", "a")
}

// FuzzReadModules: whatever comes, the rest of an archive begins where its modules end.
func FuzzReadModules(f *testing.F) {
	f.Add("lib/a.lua", "return 1", "rest", byte(tar.TypeReg))
	f.Add("lib/a/b.lua", strings.Repeat("x", 512), strings.Repeat("\x00", 1024), byte(tar.TypeReg))
	f.Add("lib/../a.lua", "", "", byte(tar.TypeSymlink))
	f.Add("object.tsv", "x", "y", byte(tar.TypeReg))
	f.Fuzz(func(t *testing.T, name, text, rest string, kind byte) {
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		if w.WriteHeader(&tar.Header{Name: name, Size: int64(len(text)), Typeflag: kind}) != nil {
			return
		}
		if _, err := io.WriteString(w, text); err != nil || w.Flush() != nil {
			return
		}
		before := b.String()
		modules, left, err := readModules(strings.NewReader(before + rest))
		if err != nil {
			return
		}
		got, err := io.ReadAll(left)
		if err != nil {
			t.Fatal(err)
		}
		want := rest
		if len(modules) == 0 {
			want = before + rest
		}
		if len(modules) < 2 && string(got) != want { // the rest may begin with another one
			t.Errorf("%d modules leave %q of %q", len(modules), got, before+rest)
		}
	})
}
