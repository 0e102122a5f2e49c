package workspace_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// messages returns an object's version messages, oldest first.
func messages(b *fixture, object id.Object) (all []string) {
	b.T.Helper()
	list, err := b.Store.Versions(b.T.Context(), storage.VersionsQuery{Object: object, Limit: storage.MaxPage})
	b.Must(err)
	for _, v := range list {
		all = append([]string{v.Message}, all...)
	}
	return all
}

// TestEmbeddedFile checks that saving an embedded file creates a new version of the script that embeds the file.
func TestEmbeddedFile(t *testing.T) {
	b := newWorkspace(t, "shop.lua", shows("shop", "page.html"), "shop/page.html", "one")
	b.Expect("shop", "shop one")
	b.Save("shop/page.html", "two")
	b.Expect("shop", "shop two")
	b.Save("shop.lua", shows("new", "page.html"))
	b.Expect("shop", "new two")
	b.AwaitScan()
	got := strings.Join(messages(b, "shop"), "; ")
	if got != "Read from shop.lua; Read from shop.lua (changed: page.html); Read from shop.lua" {
		t.Errorf("version messages = %q", got)
	}
	b.Restart()
	b.Expect("shop", "new two")
	if n := len(b.Versions("shop")); n != 3 {
		t.Errorf("after a restart: got %d versions, want 3", n)
	}
	b.Crash()
	b.Write("shop/page.html", "three")
	b.Boot()
	b.Expect("shop", "new three")
}

// TestRevertIsLogged checks that undoing a mistake or restoring a removed file is logged. The version does not change, so nothing else
// would show that the problem is resolved.
func TestRevertIsLogged(t *testing.T) {
	b := newWorkspace(t, "shop.lua", shows("shop", "page.html"), "shop/page.html", "one")
	b.Expect("shop", "shop one")
	for _, file := range []string{"shop/page.html", "shop.lua"} {
		before := len(b.Output.String())
		text := b.File(file)
		b.Must(os.Remove(b.Path(file)))
		testenv.Until(b.T, "the problem is logged", func() bool { return strings.Contains(b.Output.String()[before:], "object=shop") })
		b.Save(file, text)
		testenv.Until(b.T, "the recovery is logged", func() bool {
			return strings.Contains(b.Output.String()[before:], `"script is live" object=shop path=shop.lua version=1`)
		})
	}
}

// TestSharedFile checks that a change to a file in lib/ reaches all scripts that embed the file.
func TestSharedFile(t *testing.T) {
	b := newWorkspace(t, "a.lua", shows("a", "lib/site.css"), "b.lua", shows("b", "lib/site.css"),
		"lib/site.css", "one", "lib/other.css", "other")
	b.Expect("a", "a one")
	b.Expect("b", "b one")
	b.Save("lib/site.css", "two")
	b.Expect("a", "a two")
	b.Expect("b", "b two")
	b.Save("c.lua", shows("c", "lib/more/new.css"))
	b.Expect("c", "source_invalid")
	const want = `there is no file lib/more/new.css in the scripts folder; ` +
		`create the file, or run "station init --lib" if it ships with the station`
	if got := b.Errors.Of("c"); got.Line != 1 || got.Message != want {
		t.Errorf("unexpected source error %+v", got)
	}
	b.Save("lib/more/new.css", "new")
	b.Expect("c", "c new")
	b.Restart()
	b.Expect("a", "a two")
	b.Expect("c", "c new")
	if strings.Contains(b.Output.String(), "ERROR script does not load\" object=a") {
		t.Errorf("unexpected error at startup")
	}
	if _, err := b.Lookup("lib_other.css"); err == nil {
		t.Error("a file that no script embeds is in service")
	}
	b.Crash()
	b.Write("lib/site.css", "three")
	b.Boot()
	b.Expect("a", "a three")
	b.Expect("b", "b three")
}

// TestScriptAndPageChangeTogether checks that no call sees a new script with an old page or vice versa: while both change, when the new
// script does not load, or during a rollback.
func TestScriptAndPageChangeTogether(t *testing.T) {
	b := newWorkspace(t, "shop.lua", shows("one", "page.html"), "shop/page.html", "one")
	b.Expect("shop", "one one")
	end := b.WatchFor("shop", "one one", "two two", "four four")
	b.Together(func() { b.Write("shop.lua", shows("two", "page.html")); b.Write("shop/page.html", "two") })
	b.Expect("shop", "two two")

	b.Together(func() { b.Write("shop.lua", broken); b.Write("shop/page.html", "three") })
	testenv.Until(b.T, "the script is refused", func() bool { return b.Errors.Of("shop").Kind == sources.Refused })
	b.Save("shop/page.html", "four")
	b.AwaitScan()
	b.Save("shop.lua", shows("four", "page.html"))
	b.Expect("shop", "four four")

	done, err := b.RollBackTo("shop", 2)
	b.Must(err)
	if done.Version != 4 {
		t.Errorf("rollback created version %d, want 4", done.Version)
	}
	b.Expect("shop", "two two")
	if got := b.File("shop.lua") + b.File("shop/page.html"); got != shows("two", "page.html")+"two" {
		t.Errorf("file contents = %s", got)
	}
	b.AwaitScan()
	end()
	b.Restart()
	b.Expect("shop", "two two")
	if n := len(b.Versions("shop")); n != 4 {
		t.Errorf("got %d versions, want 4", n)
	}
}

// TestRollbackOfEmbeddedFiles checks that a rollback restores the object's own embedded files but leaves shared files unchanged on disk.
func TestRollbackOfEmbeddedFiles(t *testing.T) {
	script := `local a, b = embed "page.html", embed "lib/site.css" function GET() return a .. b end`
	b := newWorkspace(t, "shop.lua", script, "shop/page.html", "one ", "lib/site.css", "old")
	b.Expect("shop", "one old")
	b.Save("shop/page.html", "two ")
	b.Expect("shop", "two old")
	b.Save("lib/site.css", "new")
	b.Expect("shop", "two new")
	_, err := b.RollBackTo("shop", 1) // version 1 has the same script as the current version
	b.Must(err)
	b.Expect("shop", "one old")
	if b.File("shop/page.html") != "one " || b.File("lib/site.css") != "new" {
		t.Error("the files do not match the running version")
	}
	b.AwaitScan()
	if n := len(b.Versions("shop")); n != 4 {
		t.Errorf("got %d versions, want 4: %q", n, messages(b, "shop"))
	}

	// A page whose content is not in any version must not be overwritten.
	b.Save("shop.lua", returns("plain"))
	b.Expect("shop", "plain")
	b.Save("shop/page.html", "a draft")
	_, err = b.RollBackTo("shop", 3)
	b.Must(err)
	b.Expect("shop", "two new")
	problem := b.Errors.Of("shop")
	const want = "shop/page.html has content that is not in any stored version; rename the file"
	if b.File("shop/page.html") != "a draft" || problem.Kind != sources.Behind || !strings.Contains(problem.Message, want) {
		t.Errorf("page = %q, source error = %+v", b.File("shop/page.html"), problem)
	}
	b.Must(os.Rename(b.Path("shop/page.html"), b.Path("shop/draft.html")))
	testenv.Until(b.T, "the page is written", func() bool {
		text, _ := os.ReadFile(b.Path("shop/page.html"))
		return string(text) == "two "
	})
	testenv.Until(b.T, "the source error is cleared", func() bool { return b.Errors.Of("shop").Kind == "" })
	b.Expect("shop", "two new")
}

// TestInvalidEmbeddedFiles checks that a problem with an embedded file is reported at the line that embeds the file, and that
// the old version keeps running until the problem is fixed.
func TestInvalidEmbeddedFiles(t *testing.T) {
	b := newWorkspace(t, "shop.lua", returns("old"))
	b.Expect("shop", "old")
	b.Save("shop.lua", "\n"+shows("new", "Seite 1.html"))
	refused := func(want string) {
		t.Helper()
		testenv.Until(b.T, "the source error is: "+want, func() bool { return b.Errors.Of("shop").Message == want })
		if got := b.Errors.Of("shop"); got.File != "shop.lua" || got.Line != 2 || got.Serving != 1 {
			t.Errorf("unexpected source error %+v", got)
		}
		b.Expect("shop", "old")
	}
	refused("there is no file shop/Seite 1.html in the scripts folder")
	b.Save("shop/Seite 1.html", "caf\xe9")
	refused("shop/Seite 1.html is not valid UTF-8: line 1 contains the byte 0xe9")
	b.Save("shop/Seite 1.html", strings.Repeat("x", luahost.MaxSource+1))
	refused("shop/Seite 1.html is too large to embed: the limit is 256 KiB; " +
		`put images and other static files in files/ID/ (see "station docs files#serving-files")`)
	b.Write("page", "linked")
	b.Must(os.Remove(b.Path("shop/Seite 1.html")))
	b.Must(os.Symlink("../page", b.Path("shop/Seite 1.html")))
	refused("shop/Seite 1.html is a symbolic link, which `embed` does not follow")
	b.Must(os.Remove(b.Path("shop/Seite 1.html")))
	b.Save("shop/Seite 1.html", "page")
	b.Expect("shop", "new page")
	b.Must(os.Remove(b.Path("shop/Seite 1.html")))
	testenv.Until(b.T, "the missing page is reported", func() bool {
		return b.Errors.Of("shop").Message == "there is no file shop/Seite 1.html in the scripts folder"
	})
	b.Expect("shop", "new page")
	b.Restart()
	b.Expect("shop", "new page")
	b.Save("shop/Seite 1.html", "again")
	b.Expect("shop", "new again")
}

// TestInvalidSharedFiles checks that the error for a shared file that cannot be embedded includes the reason.
func TestInvalidSharedFiles(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("old"), "plain.css", "css", "lib/latin.css", "caf\xe9")
	b.Expect("a", "old")
	b.Must(os.Symlink("../plain.css", b.Path("lib/link.css")))
	for file, want := range map[string]string{
		"lib/link.css":  "`embed` does not follow symbolic links",
		"lib/latin.css": "lib/latin.css:1: the byte 0xe9 is not valid UTF-8",
		"lib/none.css":  "there is no file lib/none.css in the scripts folder",
	} {
		if err := b.Put("a", shows("new", file)); !errs.Is(err, errs.Source) || !strings.Contains(errs.From(err).Text(), want) {
			t.Errorf("%s over HTTP: got %v, want %s", file, err, want)
		}
		b.Save("a.lua", shows("new", file))
		testenv.Until(b.T, want, func() bool { return strings.Contains(b.Errors.Of("a").Message, want) })
		b.Expect("a", "old")
	}
	b.Must(os.Remove(b.Path("lib/link.css")))
	b.Save("lib/link.css", "a file")
	b.Save("a.lua", shows("new", "lib/link.css"))
	b.Expect("a", "new a file")
}

// TestPublishWithEmbeddedFiles checks that a save over HTTP takes embedded files from the previous version, or else from the scripts
// folder.
func TestPublishWithEmbeddedFiles(t *testing.T) {
	b := newWorkspace(t, "shop.lua", shows("one", "page.html"), "shop/page.html", "page", "shop/new.css", "css", "lib/all.css", "all")
	b.Expect("shop", "one page")
	b.Must(b.Put("shop", shows("two", "page.html")))
	b.Expect("shop", "two page")
	b.Must(b.Put("shop", shows("three", "new.css")))
	b.Expect("shop", "three css")
	b.Must(b.Put("shop", shows("four", "lib/all.css")))
	b.Expect("shop", "four all")
	b.Save("lib/all.css", "changed")
	b.Expect("shop", "four changed")
	err := b.Put("shop", shows("five", "none.css"))
	if errs.From(err).Text() != "shop.lua:1: there is no file shop/none.css in the scripts folder" {
		t.Errorf("missing embedded file: unexpected error %v", err)
	}
	b.Must(b.Put("other", shows("other", "lib/all.css")))
	b.Expect("other", "other changed")
	b.AwaitScan()
	if got := b.File("shop.lua"); got != shows("four", "lib/all.css") {
		t.Errorf("unexpected file content %q", got)
	}
	b.Save("shop/new.css", "no longer embedded")
	b.AwaitScan()
	if n := len(b.Versions("shop")); n != 5 {
		t.Errorf("got %d versions, want 5", n)
	}
	b.Must(b.Put("shop", shows("six", "new.css")))
	b.Save("shop/new.css", "live again")
	b.Expect("shop", "six live again")
}

// TestSentFiles checks that embedded files uploaded with a script are validated like files on disk, and that the script's
// other embedded files are unchanged.
func TestSentFiles(t *testing.T) {
	two := `local a, b = embed "a.html", embed "b.html" function GET() return a .. " " .. b end`
	b := newWorkspace(t, "shop.lua", two, "shop/a.html", "a", "shop/b.html", "b")
	b.Expect("shop", "a b")
	send := func(text string, files map[string]string) error {
		_, err := b.Publish(t.Context(), sources.Publication{Object: "shop", Text: []byte(text), Files: files})
		return err
	}
	b.Must(send(two, map[string]string{"b.html": "new"}))
	b.Expect("shop", "a new")
	if got := b.File("shop/a.html") + b.File("shop/b.html"); got != "a"+"new" {
		t.Errorf("file contents = %q", got)
	}
	five, large := "", map[string]string{}
	for i := range 5 {
		name := fmt.Sprint(i, ".txt")
		five += "embed '" + name + "' "
		large[name] = strings.Repeat("x", luahost.MaxSource)
	}
	tooLarge := strings.Repeat("x", luahost.MaxSource+1)
	for _, c := range []struct {
		err  error
		want string
	}{
		{send(two, map[string]string{"a.html": ""}), "shop.lua:1: shop/a.html is empty"},
		{send(two, map[string]string{"a.html": "caf\xe9"}), "shop.lua:1: shop/a.html is not valid UTF-8: line 1 contains the byte 0xe9"},
		{send(two, map[string]string{"a.html": tooLarge}), "shop.lua:1: shop/a.html is too large to embed: the limit is 256 KiB"},
		{send(five, large), "shop.lua:1: adding shop/4.txt would put the embedded files over their total limit of 1 MiB"},
		{send(two, map[string]string{"a.html": "x", "c.html": "x"}), `The script does not embed the file "c.html"`},
	} {
		if c.err == nil || !strings.HasPrefix(errs.From(c.err).Text(), c.want) {
			t.Errorf("got %v, want %s", c.err, c.want)
		}
	}
	b.Expect("shop", "a new")
}

// TestSavedWithItsPage checks that saving a script exactly as it is on disk also saves the script's page from disk,
// which can resolve a conflict.
func TestSavedWithItsPage(t *testing.T) {
	b := newWorkspace(t, "shop.lua", shows("one", "page.html"), "shop/page.html", "one")
	b.AwaitScan()
	b.Write("shop/page.html", "two")
	b.Write("shop.lua", shows("two", "page.html"))
	b.Must(b.Put("shop", shows("two", "page.html")))
	b.Expect("shop", "two two")
	b.AwaitScan()

	b.Together(func() {
		b.Write("shop/page.html", "mine")
		b.Must(b.Put("shop", shows("other", "page.html")))
	})
	testenv.Until(b.T, "the page is in conflict", func() bool { return b.Errors.Of("shop").Kind == sources.Conflict })
	b.Expect("shop", "other two")
	b.Write("shop.lua", shows("merged", "page.html"))
	b.Must(b.Put("shop", shows("merged", "page.html")))
	b.Expect("shop", "merged mine")
	testenv.Until(b.T, "the conflict is resolved", func() bool { return b.Errors.Of("shop").Kind == "" })
}

// TestConflictIsDropped checks that resolving a conflict by deleting the script also requires deleting the page. Both files
// are then restored.
func TestConflictIsDropped(t *testing.T) {
	b := newWorkspace(t, "shop.lua", shows("one", "page.html"), "shop/page.html", "one")
	b.AwaitScan()
	b.Together(func() {
		b.Write("shop/page.html", "mine")
		b.Must(b.Put("shop", shows("two", "page.html")))
	})
	testenv.Until(b.T, "the page is in conflict", func() bool { return b.Errors.Of("shop").Kind == sources.Conflict })
	b.Must(os.Remove(b.Path("shop.lua")))
	testenv.Until(b.T, "the error names the page", func() bool {
		return strings.Contains(b.Errors.Of("shop").Message, "shop/page.html has content")
	})
	b.Must(os.Remove(b.Path("shop/page.html")))
	testenv.Until(b.T, "both files are back", func() bool { return b.HasFile("shop.lua") && b.HasFile("shop/page.html") })
	if script, page := b.File("shop.lua"), b.File("shop/page.html"); script != shows("two", "page.html") || page != "one" {
		t.Errorf("script = %q, page = %q", script, page)
	}
}

// TestKilledWhileFilesAreReplaced checks that if a station is killed while replacing a script's files, it writes the remaining
// files on restart.
func TestKilledWhileFilesAreReplaced(t *testing.T) {
	files := []string{"shop.lua", shows("one", "page.html"), "shop/page.html", "one"}
	for done := range 3 {
		b := newWorkspace(t, files...)
		b.Expect("shop", "one one")
		b.Together(func() { b.Write("shop.lua", shows("two", "page.html")); b.Write("shop/page.html", "two") })
		b.Expect("shop", "two two")
		b.AwaitScan()
		// Simulate a crash after `done` files were written. The newest version is stored, but the previous version is the base.
		b.Before.Store(rejectBases)
		_, err := b.RollBackTo("shop", 1)
		b.Must(err)
		b.Crash()
		b.Before.Store(nil)
		if done < 2 {
			b.Write("shop.lua", shows("two", "page.html"))
		}
		if done < 1 {
			b.Write("shop/page.html", "two")
		}
		b.Boot()
		b.Expect("shop", "one one")
		b.Has("shop")
		if got := b.File("shop.lua") + b.File("shop/page.html"); got != files[1]+files[3] {
			t.Errorf("with %d files written: contents = %s", done, got)
		}
		if n := len(b.Versions("shop")); n != 3 {
			t.Errorf("with %d files written: got %d versions, want 3", done, n)
		}
	}
}

// TestExportWithEmbeddedFiles checks that an archive contains every version's embedded files, and that an import writes the
// embedded files to the new script's folder.
func TestExportWithEmbeddedFiles(t *testing.T) {
	b := newWorkspace(t, "shop.lua", shows("shop", "page.html"), "shop/page.html", "one",
		"about.lua", shows("about", "lib/site.css"), "lib/site.css", "css")
	b.Expect("shop", "shop one")
	b.Save("shop/page.html", "two")
	b.Expect("shop", "shop two")
	shop, about := b.Export("shop"), b.Export("about")
	for _, other := range []*fixture{b, newWorkspace(t)} {
		_, err := other.ImportAs("copy", shop)
		other.Must(err)
		other.Expect("copy", "shop two")
		if got := other.File("copy/page.html"); got != "two" {
			t.Errorf("page = %q, want two", got)
		}
		other.Save("copy/page.html", "three")
		other.Expect("copy", "shop three")
		_, err = other.RollBackTo("copy", 1)
		other.Must(err)
		other.Expect("copy", "shop one")
		_, err = other.ImportAs("info", about)
		other.Must(err)
		other.Expect("info", "about css")
		other.Restart()
		other.Expect("info", "about css")
		if got := other.File("lib/site.css"); got != "css" {
			t.Errorf("style sheet = %q, want css", got)
		}
	}
	b.Expect("shop", "shop two")
}

// TestEmbeddedFilesInCluster checks that embedded files are replicated and deleted together with their script.
func TestEmbeddedFilesInCluster(t *testing.T) {
	s := workspaceCluster(t, clustertest.NewMemory(), 2, "shop.lua", shows("one", "page.html"), "shop/page.html", "one",
		"about.lua", shows("about", "lib/site.css"), "lib/site.css", "css")
	expectAll(s, "shop", "one one")
	expectAll(s, "about", "about css")
	s[0].Save("shop/page.html", "from 0")
	expectAll(s, "shop", "one from 0")
	s[0].Save("lib/site.css", "from 0")
	expectAll(s, "about", "about from 0")
	s[1].Must(s[1].Put("lib_site.css", "from 1"))
	testenv.Until(s[0].T, "the file is up to date", func() bool { return s[0].File("lib/site.css") == "from 1" })
	_, err := s[1].RollBackTo("shop", 1)
	s[1].Must(err)
	expectAll(s, "shop", "one one")
	s[0].Has("shop")
	if got := s[0].File("shop/page.html"); got != "one" {
		t.Errorf("page after the rollback = %q, want one", got)
	}

	s[1].Restart()
	expectAll(s, "shop", "one one")
	expectAll(s, "about", "about from 1")

	s[1].Must(s[1].TakeOut("shop.lua"))
	expectAll(s, "shop", "not_found")
	s[0].AwaitNoFile("shop/page.html")
	s[0].Must(s[0].Delete(t.Context(), "about", ""))
	expectAll(s, "about", "not_found")
	s[0].WantFile("lib/site.css", "from 1")
}

// TestFileOfTwoScripts checks that two scripts can embed the same file.
func TestFileOfTwoScripts(t *testing.T) {
	b := newWorkspace(t, "a.lua", shows("a", "b/page.html"), "a/b.lua", shows("b", "page.html"), "a/b/page.html", "one")
	b.Expect("a", "a one")
	b.Expect("a_b", "b one")
	b.Save("a/b/page.html", "two")
	b.Expect("a", "a two")
	b.Expect("a_b", "b two")
	_, err := b.RollBackTo("a", 1)
	b.Must(err)
	b.Expect("a", "a one")
	b.Expect("a_b", "b one")
	b.Must(b.Delete(t.Context(), "a", ""))
	b.AwaitScan()
	b.Expect("a_b", "b one")
	if b.File("a/b/page.html") != "one" {
		t.Error("a file that another object embeds was removed")
	}
	b.Must(b.Delete(t.Context(), "a_b", ""))
	b.AwaitNoFile("a/b/page.html")
}
