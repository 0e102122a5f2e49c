package archives_test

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

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/framework/code/workspace/workspacetest"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// greeting holds a script that requires two modules. One of the modules has a circular dependency on a third module.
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

// greeter returns a station with the object greet and its modules. Modules that require each other must be saved one at a time.
func greeter(t *testing.T) *fixture {
	t.Helper()
	b := newWorkspace(t, "lib/text.lua", `return {name = "you"}`)
	for i := 4; i < len(greeting); i += 2 {
		b.Save(greeting[i], greeting[i+1])
	}
	testenv.Until(b.T, "words is a module", func() bool { _, err := b.Lookup("lib_util_words"); return err == nil })
	b.Save("lib/text.lua", greeting[3])
	b.Save("greet.lua", greeting[1])
	b.Expect("greet", "Hello you!")
	return b
}

// TestExportHasTheModulesInUse checks that an export contains the module version that the object runs with, even if the module has since
// been changed or removed.
func TestExportHasTheModulesInUse(t *testing.T) {
	b := newWorkspace(t, "lib/m.lua", `return {n = 1}`, "a.lua", `local n = require("m").n + 1 function GET() return tostring(n) end`)
	b.AwaitScan()
	b.Save("lib/m.lua", `return {}`)
	testenv.Until(b.T, "the module has changed", func() bool { return len(b.Versions("lib_m")) == 2 })
	other := newWorkspace(t)
	_, err := other.ImportAs("changed", b.Export("a"))
	other.Must(err)
	other.Expect("changed", "2")
	b.Must(os.Remove(b.Path("lib/m.lua")))
	testenv.Until(b.T, "the module is removed", func() bool { _, err := b.Lookup("lib_m"); return err != nil })
	last := newWorkspace(t)
	_, err = last.ImportAs("removed", b.Export("a"))
	last.Must(err)
	last.Expect("removed", "2")
}

// racingExporter saves another version right after the export has started.
type racingExporter struct {
	workspacetest.FaultyStore
	save func()
}

func (h *racingExporter) Export(ctx context.Context, object id.Object) (io.ReadCloser, error) {
	r, err := h.FaultyStore.Export(ctx, object)
	h.save()
	h.save = func() {}
	return r, err
}

// TestExportWhileVersionsAreSaved checks that the exported modules belong to the exported version.
func TestExportWhileVersionsAreSaved(t *testing.T) {
	b := newServer(t, "lib/m.lua", `return "with a module"`, "a.lua", returns("without"))
	r, err := archives.New(b.Manager, &racingExporter{b.Storage, func() {
		b.Must(b.Put("a", `function GET() return require "m" end`))
	}}).Export(t.Context(), "a")
	b.Must(err)
	whole, err := io.ReadAll(r)
	b.Must(errors.Join(err, r.Close()))
	other := newServer(t)
	_, err = other.ImportAs("a", whole)
	other.Must(err)
	other.Expect("a", "with a module")
	other.WantVersions("lib_m", `return "with a module"`)
}

// failingLate is a store that reads an entire import and then fails.
type failingLate struct{ workspacetest.FaultyStore }

func (f failingLate) Import(_ context.Context, _ id.Object, r io.Reader) (storage.ObjectInfo, error) {
	if _, err := io.Copy(io.Discard, r); err != nil {
		return storage.ObjectInfo{}, err
	}
	return storage.ObjectInfo{}, errs.New(errs.TooLarge, "disk_full", "The disk is full.")
}

// TestImportModulesInACluster checks that all stations receive the imported modules and can run the object.
func TestImportModulesInACluster(t *testing.T) {
	whole := greeter(t).Export("greet")
	all := workspaceCluster(t, clustertest.NewMemory(), 2)
	_, err := all[1].ImportAs("hi", whole)
	all[1].Must(err)
	for _, b := range all {
		b.Expect("hi", "Hello you!")
		b.WantVersions("lib_text", greeting[3])
	}
	testenv.Until(all[0].T, "the module file exists", func() bool {
		_, err := os.Stat(all[0].Path("lib/util/mark.lua"))
		return err == nil
	})
}

// withFiles prepends files to an archive. The files argument alternates between tar headers and contents.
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

// TestImportRefusesModules checks that an import rejects module entries that no station would have exported.
func TestImportRefusesModules(t *testing.T) {
	b := newWorkspace(t)
	plain := buildArchive(t, func(*contents) {})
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
		files   []any
		message string
	}{
		"parent folder":        {named("lib/../x.lua"), `"lib/../x.lua"`},
		"nested parent folder": {named("lib/a/../../../x.lua"), "lib/NAME.lua"},
		"empty folder name":    {named("lib//etc/x.lua"), "lib/NAME.lua"},
		"hidden file":          {named("lib/.x.lua"), "lib/NAME.lua"},
		"hidden folder":        {named("lib/.git/x.lua"), "lib/NAME.lua"},
		"not a script":         {named("lib/readme"), "lib/NAME.lua"},
		"no name":              {[]any{tar.Header{Name: "lib/"}, ""}, "lib/NAME.lua"},
		"uppercase name":       {named("lib/X.css"), "lib/NAME.lua"},
		"name with a dot":      {named("lib/a.b.lua"), "lib/NAME.lua"},
		"name with a newline":  {named("lib/a\nb.lua"), `\n`},
		"long name":            {named("lib/" + strings.Repeat("x", 100_000) + ".lua"), "…"},
		"symbolic link": {
			[]any{tar.Header{Name: "lib/x.lua", Typeflag: tar.TypeSymlink, Linkname: "/etc/passwd"}, ""}, "lib/NAME.lua",
		},
		"duplicate module": {named("lib/x.lua", "lib/x.lua"), "twice"},
		"duplicate ID":     {named("lib/x/y.lua", "lib/x_y.lua"), "twice"},
		"too many":         {named(many...), "more than 100"},
		"too large": {
			[]any{tar.Header{Name: "lib/x.lua"}, strings.Repeat(" ", luahost.MaxSource+1)}, "262145",
		},
	} {
		t.Run(name, func(t *testing.T) {
			err := importBytes(b, "x", withFiles(t, plain, c.files...))
			e := errs.From(err)
			if e == nil || e.CodeOf() != "bad_archive" || !strings.Contains(e.Text(), c.message) || len(e.Text()) > 300 {
				t.Errorf("got %.400v, want bad_archive with %q", err, c.message)
			}
			wantNothing(b, name, "x")
		})
	}
	whole := withFiles(t, plain, named("lib/x.lua", "lib/y.lua")...)
	for n := 0; n < len(whole)-len(plain); n += 100 {
		if err := importBytes(b, "x", whole[:n]); errs.From(err).CodeOf() != "bad_archive" {
			t.Errorf("first %d bytes: got %v, want bad_archive", n, err)
		}
	}
	b.Must(importBytes(b, "x", whole))
}
