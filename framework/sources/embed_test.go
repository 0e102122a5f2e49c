package sources

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// shows returns a script whose GET returns text followed by an embedded file.
func shows(text, file string) string {
	return `local page = embed "` + file + `" function GET() return "` + text + ` " .. page end`
}

// messages returns an object's version messages, oldest first.
func (b *fixture) messages(object id.Object) (all []string) {
	b.t.Helper()
	list, err := b.Store.Versions(b.t.Context(), storage.VersionsQuery{Object: object, Limit: storage.MaxPage})
	b.must(err)
	for _, v := range list {
		all = append([]string{v.Message}, all...)
	}
	return all
}

// TestEmbeddedFile checks that saving an embedded file creates a new version of the script that embeds the file.
func TestEmbeddedFile(t *testing.T) {
	b := newFixture(t, "shop.lua", shows("shop", "page.html"), "shop/page.html", "one")
	b.expect("shop", "shop one")
	b.save("shop/page.html", "two")
	b.expect("shop", "shop two")
	b.save("shop.lua", shows("new", "page.html"))
	b.expect("shop", "new two")
	b.settle()
	got := strings.Join(b.messages("shop"), "; ")
	if got != "Read from shop.lua; Read from shop.lua (changed: page.html); Read from shop.lua" {
		t.Errorf("version messages = %q", got)
	}
	b.restart()
	b.expect("shop", "new two")
	if n := len(b.versions("shop")); n != 3 {
		t.Errorf("after a restart: got %d versions, want 3", n)
	}
	b.end()
	b.write("shop/page.html", "three")
	b.start()
	b.expect("shop", "new three")
}

// TestRevertIsLogged checks that undoing a mistake or restoring a removed file is logged. The version does not change, so nothing else
// would show that the problem is resolved.
func TestRevertIsLogged(t *testing.T) {
	b := newFixture(t, "shop.lua", shows("shop", "page.html"), "shop/page.html", "one")
	b.expect("shop", "shop one")
	for _, file := range []string{"shop/page.html", "shop.lua"} {
		before := len(b.log.String())
		text := b.file(file)
		b.must(os.Remove(b.path(file)))
		b.until("the problem is logged", func() bool { return strings.Contains(b.log.String()[before:], "object=shop") })
		b.save(file, text)
		b.until("the recovery is logged", func() bool {
			return strings.Contains(b.log.String()[before:], `"script is live" object=shop path=shop.lua version=1`)
		})
	}
}

// TestSharedFile checks that a change to a file in lib/ reaches all scripts that embed the file.
func TestSharedFile(t *testing.T) {
	b := newFixture(t, "a.lua", shows("a", "lib/site.css"), "b.lua", shows("b", "lib/site.css"),
		"lib/site.css", "one", "lib/other.css", "other")
	b.expect("a", "a one")
	b.expect("b", "b one")
	b.save("lib/site.css", "two")
	b.expect("a", "a two")
	b.expect("b", "b two")
	b.save("c.lua", shows("c", "lib/more/new.css"))
	b.expect("c", "source_invalid")
	const want = `there is no file lib/more/new.css in the scripts folder; ` +
		`create the file, or run "station init --lib" if it ships with the station`
	if got := b.storedError("c"); got.Line != 1 || got.Message != want {
		t.Errorf("unexpected source error %+v", got)
	}
	b.save("lib/more/new.css", "new")
	b.expect("c", "c new")
	b.restart()
	b.expect("a", "a two")
	b.expect("c", "c new")
	if strings.Contains(b.log.String(), "ERROR script does not load\" object=a") {
		t.Errorf("unexpected error at startup:\n%s", b.log)
	}
	if _, err := b.Lookup("lib_other.css"); err == nil {
		t.Error("a file that no script embeds is in service")
	}
	b.end()
	b.write("lib/site.css", "three")
	b.start()
	b.expect("a", "a three")
	b.expect("b", "b three")
}

// together makes the station see several file changes at once, however busy the machine is.
func (b *fixture) together(change func()) {
	b.t.Helper()
	b.stop()
	change()
	b.stop = b.Watch(b.t.Context())
}

// watchFor calls an object continuously until the returned function is called, and fails the test on any response that is not allowed.
func (b *fixture) watchFor(object id.Object, allowed ...string) (end func()) {
	ctx, stop := context.WithCancel(b.t.Context())
	var calls sync.WaitGroup
	calls.Go(func() {
		for ctx.Err() == nil {
			if got := b.get(object); !slices.Contains(allowed, got) {
				b.t.Errorf("unexpected response from %s: %q", object, got)
				return
			}
		}
	})
	return func() { stop(); calls.Wait() }
}

// TestScriptAndPageChangeTogether checks that no call sees a new script with an old page or vice versa: while both change, when the new
// script does not load, or during a rollback.
func TestScriptAndPageChangeTogether(t *testing.T) {
	b := newFixture(t, "shop.lua", shows("one", "page.html"), "shop/page.html", "one")
	b.expect("shop", "one one")
	end := b.watchFor("shop", "one one", "two two", "four four")
	b.together(func() { b.write("shop.lua", shows("two", "page.html")); b.write("shop/page.html", "two") })
	b.expect("shop", "two two")

	b.together(func() { b.write("shop.lua", broken); b.write("shop/page.html", "three") })
	b.until("the script is refused", func() bool { return b.storedError("shop").Kind == Refused })
	b.save("shop/page.html", "four")
	b.settle()
	b.save("shop.lua", shows("four", "page.html"))
	b.expect("shop", "four four")

	done, err := b.rollback("shop", 2)
	b.must(err)
	if done.Version != 4 {
		t.Errorf("rollback created version %d, want 4", done.Version)
	}
	b.expect("shop", "two two")
	if got := b.file("shop.lua") + b.file("shop/page.html"); got != shows("two", "page.html")+"two" {
		t.Errorf("file contents = %s", got)
	}
	b.settle()
	end()
	b.restart()
	b.expect("shop", "two two")
	if n := len(b.versions("shop")); n != 4 {
		t.Errorf("got %d versions, want 4", n)
	}
}

// TestRollbackOfEmbeddedFiles checks that a rollback restores the object's own embedded files but leaves shared files unchanged on disk.
func TestRollbackOfEmbeddedFiles(t *testing.T) {
	script := `local a, b = embed "page.html", embed "lib/site.css" function GET() return a .. b end`
	b := newFixture(t, "shop.lua", script, "shop/page.html", "one ", "lib/site.css", "old")
	b.expect("shop", "one old")
	b.save("shop/page.html", "two ")
	b.expect("shop", "two old")
	b.save("lib/site.css", "new")
	b.expect("shop", "two new")
	_, err := b.rollback("shop", 1) // version 1 has the same script as the current version
	b.must(err)
	b.expect("shop", "one old")
	if b.file("shop/page.html") != "one " || b.file("lib/site.css") != "new" {
		t.Error("the files do not match the running version")
	}
	b.settle()
	if n := len(b.versions("shop")); n != 4 {
		t.Errorf("got %d versions, want 4: %q", n, b.messages("shop"))
	}

	// A page whose content is not in any version must not be overwritten.
	b.save("shop.lua", returns("plain"))
	b.expect("shop", "plain")
	b.save("shop/page.html", "a draft")
	_, err = b.rollback("shop", 3)
	b.must(err)
	b.expect("shop", "two new")
	problem := b.storedError("shop")
	const want = "shop/page.html has content that is not in any stored version; rename the file"
	if b.file("shop/page.html") != "a draft" || problem.Kind != Behind || !strings.Contains(problem.Message, want) {
		t.Errorf("page = %q, source error = %+v", b.file("shop/page.html"), problem)
	}
	b.must(os.Rename(b.path("shop/page.html"), b.path("shop/draft.html")))
	b.until("the page is written", func() bool { text, _ := os.ReadFile(b.path("shop/page.html")); return string(text) == "two " })
	b.until("the source error is cleared", func() bool { return b.storedError("shop").Kind == "" })
	b.expect("shop", "two new")
}

// TestInvalidEmbeddedFiles checks that a problem with an embedded file is reported at the line that embeds the file, and that
// the old version keeps running until the problem is fixed.
func TestInvalidEmbeddedFiles(t *testing.T) {
	b := newFixture(t, "shop.lua", returns("old"))
	b.expect("shop", "old")
	b.save("shop.lua", "\n"+shows("new", "Seite 1.html"))
	refused := func(want string) {
		t.Helper()
		b.until("the source error is: "+want, func() bool { return b.storedError("shop").Message == want })
		if got := b.storedError("shop"); got.File != "shop.lua" || got.Line != 2 || got.Serving != 1 {
			t.Errorf("unexpected source error %+v", got)
		}
		b.expect("shop", "old")
	}
	refused("there is no file shop/Seite 1.html in the scripts folder")
	b.save("shop/Seite 1.html", "caf\xe9")
	refused("shop/Seite 1.html is not valid UTF-8: line 1 contains the byte 0xe9")
	b.save("shop/Seite 1.html", strings.Repeat("x", luahost.MaxSource+1))
	refused("shop/Seite 1.html is too large to embed: the limit is 256 KiB")
	b.write("page", "linked")
	b.must(os.Remove(b.path("shop/Seite 1.html")))
	b.must(os.Symlink("../page", b.path("shop/Seite 1.html")))
	refused("shop/Seite 1.html is a symbolic link, which `embed` does not follow")
	b.must(os.Remove(b.path("shop/Seite 1.html")))
	b.save("shop/Seite 1.html", "page")
	b.expect("shop", "new page")
	b.must(os.Remove(b.path("shop/Seite 1.html")))
	b.until("the missing page is reported", func() bool {
		return b.storedError("shop").Message == "there is no file shop/Seite 1.html in the scripts folder"
	})
	b.expect("shop", "new page")
	b.restart()
	b.expect("shop", "new page")
	b.save("shop/Seite 1.html", "again")
	b.expect("shop", "new again")
}

// TestInvalidSharedFiles checks that the error for a shared file that cannot be embedded includes the reason.
func TestInvalidSharedFiles(t *testing.T) {
	b := newFixture(t, "a.lua", returns("old"), "plain.css", "css", "lib/latin.css", "caf\xe9")
	b.expect("a", "old")
	b.must(os.Symlink("../plain.css", b.path("lib/link.css")))
	for file, want := range map[string]string{
		"lib/link.css":  "`embed` does not follow symbolic links",
		"lib/latin.css": "lib/latin.css:1: the byte 0xe9 is not valid UTF-8",
		"lib/none.css":  "there is no file lib/none.css in the scripts folder",
	} {
		if err := b.put("a", shows("new", file)); !errs.Is(err, errs.Source) || !strings.Contains(errs.From(err).Text(), want) {
			t.Errorf("%s over HTTP: got %v, want %s", file, err, want)
		}
		b.save("a.lua", shows("new", file))
		b.until(want, func() bool { return strings.Contains(b.storedError("a").Message, want) })
		b.expect("a", "old")
	}
	b.must(os.Remove(b.path("lib/link.css")))
	b.save("lib/link.css", "a file")
	b.save("a.lua", shows("new", "lib/link.css"))
	b.expect("a", "new a file")
}

// TestPublishWithEmbeddedFiles checks that a save over HTTP takes embedded files from the previous version, or else from the scripts
// folder.
func TestPublishWithEmbeddedFiles(t *testing.T) {
	b := newFixture(t, "shop.lua", shows("one", "page.html"), "shop/page.html", "page", "shop/new.css", "css", "lib/all.css", "all")
	b.expect("shop", "one page")
	b.must(b.put("shop", shows("two", "page.html")))
	b.expect("shop", "two page")
	b.must(b.put("shop", shows("three", "new.css")))
	b.expect("shop", "three css")
	b.must(b.put("shop", shows("four", "lib/all.css")))
	b.expect("shop", "four all")
	b.save("lib/all.css", "changed")
	b.expect("shop", "four changed")
	err := b.put("shop", shows("five", "none.css"))
	if errs.From(err).Text() != "shop.lua:1: there is no file shop/none.css in the scripts folder" {
		t.Errorf("missing embedded file: unexpected error %v", err)
	}
	b.must(b.put("other", shows("other", "lib/all.css")))
	b.expect("other", "other changed")
	b.settle()
	if got := b.file("shop.lua"); got != shows("four", "lib/all.css") {
		t.Errorf("unexpected file content %q", got)
	}
	b.save("shop/new.css", "no longer embedded")
	b.settle()
	if n := len(b.versions("shop")); n != 5 {
		t.Errorf("got %d versions, want 5", n)
	}
	b.must(b.put("shop", shows("six", "new.css")))
	b.save("shop/new.css", "live again")
	b.expect("shop", "six live again")
}

// TestSentFiles checks that embedded files uploaded with a script are validated like files on disk, and that the script's
// other embedded files are unchanged.
func TestSentFiles(t *testing.T) {
	two := `local a, b = embed "a.html", embed "b.html" function GET() return a .. " " .. b end`
	b := newFixture(t, "shop.lua", two, "shop/a.html", "a", "shop/b.html", "b")
	b.expect("shop", "a b")
	send := func(text string, files map[string]string) error {
		_, err := b.Publish(t.Context(), Publication{Object: "shop", Text: []byte(text), Files: files})
		return err
	}
	b.must(send(two, map[string]string{"b.html": "new"}))
	b.expect("shop", "a new")
	if got := b.file("shop/a.html") + b.file("shop/b.html"); got != "a"+"new" {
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
	b.expect("shop", "a new")
}

// TestSavedWithItsPage checks that saving a script exactly as it is on disk also saves the script's page from disk,
// which can resolve a conflict.
func TestSavedWithItsPage(t *testing.T) {
	b := newFixture(t, "shop.lua", shows("one", "page.html"), "shop/page.html", "one")
	b.settle()
	b.write("shop/page.html", "two")
	b.write("shop.lua", shows("two", "page.html"))
	b.must(b.put("shop", shows("two", "page.html")))
	b.expect("shop", "two two")
	b.settle()

	b.together(func() {
		b.write("shop/page.html", "mine")
		b.must(b.put("shop", shows("other", "page.html")))
	})
	b.until("the page is in conflict", func() bool { return b.storedError("shop").Kind == Conflict })
	b.expect("shop", "other two")
	b.write("shop.lua", shows("merged", "page.html"))
	b.must(b.put("shop", shows("merged", "page.html")))
	b.expect("shop", "merged mine")
	b.until("the conflict is resolved", func() bool { return b.storedError("shop").Kind == "" })
}

// TestConflictIsDropped checks that resolving a conflict by deleting the script also requires deleting the page. Both files
// are then restored.
func TestConflictIsDropped(t *testing.T) {
	b := newFixture(t, "shop.lua", shows("one", "page.html"), "shop/page.html", "one")
	b.settle()
	b.together(func() {
		b.write("shop/page.html", "mine")
		b.must(b.put("shop", shows("two", "page.html")))
	})
	b.until("the page is in conflict", func() bool { return b.storedError("shop").Kind == Conflict })
	b.must(os.Remove(b.path("shop.lua")))
	b.until("the error names the page", func() bool {
		return strings.Contains(b.storedError("shop").Message, "shop/page.html has content")
	})
	b.must(os.Remove(b.path("shop/page.html")))
	b.until("both files are back", func() bool { return b.Folder.Has("shop.lua") && b.Folder.Has("shop/page.html") })
	if script, page := b.file("shop.lua"), b.file("shop/page.html"); script != shows("two", "page.html") || page != "one" {
		t.Errorf("script = %q, page = %q", script, page)
	}
}

// TestKilledWhileFilesAreReplaced checks that if a station is killed while replacing a script's files, it writes the remaining
// files on restart.
func TestKilledWhileFilesAreReplaced(t *testing.T) {
	files := []string{"shop.lua", shows("one", "page.html"), "shop/page.html", "one"}
	for done := range 3 {
		b := newFixture(t, files...)
		b.expect("shop", "one one")
		b.together(func() { b.write("shop.lua", shows("two", "page.html")); b.write("shop/page.html", "two") })
		b.expect("shop", "two two")
		_, err := b.rollback("shop", 1)
		b.must(err)
		b.settle()
		// Simulate a crash after `done` files were written. The newest version is stored, but the previous version is the working version.
		head := b.info("shop")
		b.must(b.Store.(faultyStore).Storage.Commit(t.Context(), []storage.Commit{{
			Object: "shop", Incarnation: head.Incarnation, Sequence: head.Sequence + 1, Position: head.Position,
			Stamp: hlc.Stamp{Time: 1 << 62, Station: "s1"}, Working: 2,
		}})[0])
		b.end()
		if done < 2 {
			b.write("shop.lua", shows("two", "page.html"))
		}
		if done < 1 {
			b.write("shop/page.html", "two")
		}
		b.start()
		b.expect("shop", "one one")
		b.has("shop")
		if got := b.file("shop.lua") + b.file("shop/page.html"); got != files[1]+files[3] {
			t.Errorf("with %d files written: contents = %s", done, got)
		}
		if n := len(b.versions("shop")); n != 3 {
			t.Errorf("with %d files written: got %d versions, want 3", done, n)
		}
	}
}

// TestExportWithEmbeddedFiles checks that an archive contains every version's embedded files, and that an import writes the
// embedded files to the new script's folder.
func TestExportWithEmbeddedFiles(t *testing.T) {
	b := newFixture(t, "shop.lua", shows("shop", "page.html"), "shop/page.html", "one",
		"about.lua", shows("about", "lib/site.css"), "lib/site.css", "css")
	b.expect("shop", "shop one")
	b.save("shop/page.html", "two")
	b.expect("shop", "shop two")
	shop, about := b.export("shop"), b.export("about")
	for _, other := range []*fixture{b, newFixture(t)} {
		_, err := other.importAs("copy", shop)
		other.must(err)
		other.expect("copy", "shop two")
		if got := other.file("copy/page.html"); got != "two" {
			t.Errorf("page = %q, want two", got)
		}
		other.save("copy/page.html", "three")
		other.expect("copy", "shop three")
		_, err = other.rollback("copy", 1)
		other.must(err)
		other.expect("copy", "shop one")
		_, err = other.importAs("info", about)
		other.must(err)
		other.expect("info", "about css")
		other.restart()
		other.expect("info", "about css")
		if got := other.file("lib/site.css"); got != "css" {
			t.Errorf("style sheet = %q, want css", got)
		}
	}
	b.expect("shop", "shop two")
}

// TestEmbeddedFilesInCluster checks that embedded files are replicated and deleted together with their script.
func TestEmbeddedFilesInCluster(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "shop.lua", shows("one", "page.html"), "shop/page.html", "one",
		"about.lua", shows("about", "lib/site.css"), "lib/site.css", "css")
	expectAll(s, "shop", "one one")
	expectAll(s, "about", "about css")
	for i, b := range s {
		b.has("shop", "about", "lib_site.css")
		text := fmt.Sprint("from ", i)
		b.save("shop/page.html", text)
		expectAll(s, "shop", "one "+text)
		b.save("lib/site.css", text)
		expectAll(s, "about", "about "+text)
		for _, b := range s {
			b.has("shop", "about", "lib_site.css")
			if b.file("shop/page.html") != text || b.file("lib/site.css") != text {
				t.Errorf("a station has the files %q and %q", b.file("shop/page.html"), b.file("lib/site.css"))
			}
		}
	}
	_, err := s[1].rollback("shop", 1)
	s[1].must(err)
	expectAll(s, "shop", "one one")
	s[0].has("shop")
	if got := s[0].file("shop/page.html"); got != "one" {
		t.Errorf("page after the rollback = %q, want one", got)
	}

	s[1].end()
	s[1].must(os.Remove(s[1].path("shop/page.html"))) // as in an older container image
	s[1].write("lib/site.css", "css")
	s[1].start()
	s[1].until("the files are back", func() bool {
		page, _ := os.ReadFile(s[1].path("shop/page.html"))
		return string(page) == "one" && s[1].file("lib/site.css") == "from 1"
	})
	expectAll(s, "shop", "one one")
	expectAll(s, "about", "about from 1")

	s[1].settle()
	s[1].must(os.Remove(s[1].path("shop.lua")))
	s[1].must(os.Remove(s[1].path("shop/page.html")))
	expectAll(s, "shop", "not_found")
	noFile(s, "shop/page.html")
	s[0].must(s[0].Delete(t.Context(), "about", ""))
	expectAll(s, "about", "not_found")
	for _, b := range s {
		if b.file("lib/site.css") != "from 1" {
			t.Error("the shared file was removed")
		}
	}
}

// TestFileOfTwoScripts checks that two scripts can embed the same file.
func TestFileOfTwoScripts(t *testing.T) {
	b := newFixture(t, "a.lua", shows("a", "b/page.html"), "a/b.lua", shows("b", "page.html"), "a/b/page.html", "one")
	b.expect("a", "a one")
	b.expect("a_b", "b one")
	b.save("a/b/page.html", "two")
	b.expect("a", "a two")
	b.expect("a_b", "b two")
	_, err := b.rollback("a", 1)
	b.must(err)
	b.expect("a", "a one")
	b.expect("a_b", "b one")
	b.must(b.Delete(t.Context(), "a", ""))
	b.settle()
	b.expect("a_b", "b one")
	if b.file("a/b/page.html") != "one" {
		t.Error("a file that another object embeds was removed")
	}
	b.must(b.Delete(t.Context(), "a_b", ""))
	noFile([]*fixture{b}, "a/b/page.html")
}

// TestPublishWaitsForNewerFile checks that a save over HTTP does not bring back an old page, but waits for the newer page that
// another station has saved.
func TestPublishWaitsForNewerFile(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "shop.lua", shows("old", "page.html"), "shop/page.html", "old")
	expectAll(s, "shop", "old old")
	s[1].has("shop")
	s[1].stop() // the station no longer follows the registry
	s[0].save("shop/page.html", "new")
	s[0].expect("shop", "old new")
	s[1].until("the registry has the page", func() bool {
		info, err := s[1].newest(t.Context(), "shop")
		return err == nil && info.Head == 2
	})
	if err := s[1].put("shop", shows("new", "page.html")); !errs.Is(err, errs.Unavailable) {
		t.Errorf("save without the new page: got %v, want Unavailable", err)
	}
	s[1].stop = s[1].Watch(t.Context())
	s[1].must(s[1].put("shop", shows("new", "page.html")))
	expectAll(s, "shop", "new new")
}
