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

// shows is a script whose GET answers a text and what it embeds.
func shows(text, file string) string {
	return `local page = embed "` + file + `" function GET() return "` + text + ` " .. page end`
}

// messages gives those of an object's versions, oldest first.
func (b *bench) messages(object id.Object) (all []string) {
	b.t.Helper()
	list, err := b.Store.Versions(b.t.Context(), storage.VersionsQuery{Object: object, Limit: storage.MaxPage})
	b.must(err)
	for _, v := range list {
		all = append([]string{v.Message}, all...)
	}
	return all
}

// A page is live when it is saved, as a new version of the script that embeds it.
func TestEmbeddedText(t *testing.T) {
	b := newBench(t, "shop.lua", shows("shop", "page.html"), "shop/page.html", "one")
	b.expect("shop", "shop one")
	b.save("shop/page.html", "two")
	b.expect("shop", "shop two")
	b.save("shop.lua", shows("new", "page.html"))
	b.expect("shop", "new two")
	b.rest()
	if got := strings.Join(b.messages("shop"), "; "); got != "Read from shop.lua; Read from shop.lua (changed: page.html); Read from shop.lua" {
		t.Errorf("the versions say %q", got)
	}
	b.restart()
	b.expect("shop", "new two")
	if n := len(b.versions("shop")); n != 3 {
		t.Errorf("after a restart there are %d versions", n)
	}
	b.end()
	b.write("shop/page.html", "three")
	b.start()
	b.expect("shop", "new three")
}

// Whoever takes a mistake back, or a file that he removed, reads that all is well: nothing else tells, since the version is the same.
func TestBackToWhatServes(t *testing.T) {
	b := newBench(t, "shop.lua", shows("shop", "page.html"), "shop/page.html", "one")
	b.expect("shop", "shop one")
	for _, file := range []string{"shop/page.html", "shop.lua"} {
		before := len(b.log.String())
		text := b.file(file)
		b.must(os.Remove(b.path(file)))
		b.until("the log says what is wrong", func() bool { return strings.Contains(b.log.String()[before:], "object=shop") })
		b.save(file, text)
		b.until("the log says that it is well", func() bool {
			return strings.Contains(b.log.String()[before:], `"script is live" object=shop path=shop.lua version=1`)
		})
	}
}

// A text below lib/ belongs to all scripts that embed it.
func TestSharedText(t *testing.T) {
	b := newBench(t, "a.lua", shows("a", "lib/site.css"), "b.lua", shows("b", "lib/site.css"), "lib/site.css", "one", "lib/other.css", "other")
	b.expect("a", "a one")
	b.expect("b", "b one")
	b.save("lib/site.css", "two")
	b.expect("a", "a two")
	b.expect("b", "b two")
	b.save("c.lua", shows("c", "lib/more/new.css"))
	b.expect("c", "source_invalid")
	if got := b.storedError("c"); got.Line != 1 || got.Message != `there is no file lib/more/new.css in the scripts folder; "station init --lib" writes it if it comes with the station, else put the file there` {
		t.Errorf("the trouble is %+v", got)
	}
	b.save("lib/more/new.css", "new")
	b.expect("c", "c new")
	b.restart()
	b.expect("a", "a two")
	b.expect("c", "c new")
	if strings.Contains(b.log.String(), "ERROR script does not load\" object=a") {
		t.Errorf("the start said\n%s", b.log)
	}
	if _, err := b.Lookup("lib_other.css"); err == nil {
		t.Error("a text that nobody embeds is in service")
	}
	b.end()
	b.write("lib/site.css", "three")
	b.start()
	b.expect("a", "a three")
	b.expect("b", "b three")
}

// together changes files so that the station notices all changes at once, however busy the machine is.
func (b *bench) together(change func()) {
	b.t.Helper()
	b.stop()
	change()
	b.stop = b.Watch(b.t.Context())
}

// watchFor notes each answer of an object that is none of some, until the function that it gives is called.
func (b *bench) watchFor(object id.Object, allowed ...string) (end func()) {
	ctx, stop := context.WithCancel(b.t.Context())
	var asked sync.WaitGroup
	asked.Go(func() {
		for ctx.Err() == nil {
			if got := b.answer(object); !slices.Contains(allowed, got) {
				b.t.Errorf("%s answered %q", object, got)
				return
			}
		}
	})
	return func() { stop(); asked.Wait() }
}

// No call sees a new script with an old page, or the other way round: not while both change, not if the new script does not
// load, and not in a rollback.
func TestNoMixture(t *testing.T) {
	b := newBench(t, "shop.lua", shows("one", "page.html"), "shop/page.html", "one")
	b.expect("shop", "one one")
	end := b.watchFor("shop", "one one", "two two", "four four")
	b.together(func() { b.write("shop.lua", shows("two", "page.html")); b.write("shop/page.html", "two") })
	b.expect("shop", "two two")

	b.together(func() { b.write("shop.lua", broken); b.write("shop/page.html", "three") })
	b.until("the script is refused", func() bool { return b.storedError("shop").Kind == Refused })
	b.save("shop/page.html", "four")
	b.rest()
	b.save("shop.lua", shows("four", "page.html"))
	b.expect("shop", "four four")

	done, err := b.rollback("shop", 2)
	if b.must(err); done.Version != 4 {
		t.Errorf("the rollback made version %d", done.Version)
	}
	b.expect("shop", "two two")
	if got := b.file("shop.lua") + b.file("shop/page.html"); got != shows("two", "page.html")+"two" {
		t.Errorf("the files hold %s", got)
	}
	b.rest()
	end()
	b.restart()
	b.expect("shop", "two two")
	if n := len(b.versions("shop")); n != 4 {
		t.Errorf("there are %d versions", n)
	}
}

// A rollback gives the object its own texts back, and leaves those that all share.
func TestRollbackOfTexts(t *testing.T) {
	script := `local a, b = embed "page.html", embed "lib/site.css" function GET() return a .. b end`
	b := newBench(t, "shop.lua", script, "shop/page.html", "one ", "lib/site.css", "old")
	b.expect("shop", "one old")
	b.save("shop/page.html", "two ")
	b.expect("shop", "two old")
	b.save("lib/site.css", "new")
	b.expect("shop", "two new")
	_, err := b.rollback("shop", 1) // whose script is the same
	b.must(err)
	b.expect("shop", "one new")
	if b.file("shop/page.html") != "one " || b.file("lib/site.css") != "new" {
		t.Error("the files do not hold what the object runs")
	}
	b.rest()
	if n := len(b.versions("shop")); n != 4 {
		t.Errorf("there are %d versions: %q", n, b.messages("shop"))
	}

	// A page that no version has is not overwritten.
	b.save("shop.lua", returns("plain"))
	b.expect("shop", "plain")
	b.save("shop/page.html", "a draft")
	_, err = b.rollback("shop", 2)
	b.must(err)
	b.expect("shop", "two new")
	trouble := b.storedError("shop")
	if b.file("shop/page.html") != "a draft" || trouble.Kind != Behind || !strings.Contains(trouble.Message, "shop/page.html holds a text of which there is no version: move it to another name") {
		t.Errorf("the page holds %q, and the trouble is %+v", b.file("shop/page.html"), trouble)
	}
	b.must(os.Rename(b.path("shop/page.html"), b.path("shop/draft.html")))
	b.until("the page is written", func() bool { text, _ := os.ReadFile(b.path("shop/page.html")); return string(text) == "two " })
	b.until("the trouble is over", func() bool { return b.storedError("shop").Kind == "" })
	b.expect("shop", "two new")
}

// What is wrong with a text is said at the line that embeds it, and the object goes on as it was. It is live once it is mended.
func TestTextsThatAreRefused(t *testing.T) {
	b := newBench(t, "shop.lua", returns("old"))
	b.expect("shop", "old")
	b.save("shop.lua", "\n"+shows("new", "Seite 1.html"))
	refused := func(want string) {
		t.Helper()
		b.until("this is said: "+want, func() bool { return b.storedError("shop").Message == want })
		if got := b.storedError("shop"); got.File != "shop.lua" || got.Line != 2 || got.Serving != 1 {
			t.Errorf("the trouble is %+v", got)
		}
		b.expect("shop", "old")
	}
	refused("there is no file shop/Seite 1.html in the scripts folder")
	b.save("shop/Seite 1.html", "caf\xe9")
	refused("shop/Seite 1.html is no text in UTF-8: line 1 has the byte 0xe9")
	b.save("shop/Seite 1.html", strings.Repeat("x", luahost.MaxSource+1))
	refused("shop/Seite 1.html is too large to embed: at most 262144 bytes are allowed")
	b.write("page", "linked")
	b.must(os.Remove(b.path("shop/Seite 1.html")))
	b.must(os.Symlink("../page", b.path("shop/Seite 1.html")))
	refused("shop/Seite 1.html is a link, which `embed` does not follow")
	b.must(os.Remove(b.path("shop/Seite 1.html")))
	b.save("shop/Seite 1.html", "page")
	b.expect("shop", "new page")
	b.must(os.Remove(b.path("shop/Seite 1.html")))
	b.until("the page is missed", func() bool {
		return b.storedError("shop").Message == "there is no file shop/Seite 1.html in the scripts folder"
	})
	b.expect("shop", "new page")
	b.restart()
	b.expect("shop", "new page")
	b.save("shop/Seite 1.html", "again")
	b.expect("shop", "new again")
}

// A shared text that cannot be embedded is named with the reason.
func TestSharedTextsThatAreRefused(t *testing.T) {
	b := newBench(t, "a.lua", returns("old"), "plain.css", "css", "lib/latin.css", "caf\xe9")
	b.expect("a", "old")
	b.must(os.Symlink("../plain.css", b.path("lib/link.css")))
	for file, want := range map[string]string{
		"lib/link.css":  "`embed` does not follow links",
		"lib/latin.css": "lib/latin.css:1: the byte 0xe9 is not UTF-8",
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

// A script that is saved over HTTP has the texts of the version before, and finds others in the folder.
func TestPublishWithTexts(t *testing.T) {
	b := newBench(t, "shop.lua", shows("one", "page.html"), "shop/page.html", "page", "shop/new.css", "css", "lib/all.css", "all")
	b.expect("shop", "one page")
	b.must(b.put("shop", shows("two", "page.html")))
	b.expect("shop", "two page")
	b.must(b.put("shop", shows("three", "new.css")))
	b.expect("shop", "three css")
	b.must(b.put("shop", shows("four", "lib/all.css")))
	b.expect("shop", "four all")
	b.save("lib/all.css", "changed")
	b.expect("shop", "four changed")
	if err := b.put("shop", shows("five", "none.css")); errs.From(err).Text() != "shop.lua:1: there is no file shop/none.css in the scripts folder" {
		t.Errorf("a text that there is not gives %v", err)
	}
	b.must(b.put("other", shows("other", "lib/all.css")))
	b.expect("other", "other changed")
	b.rest()
	if got := b.file("shop.lua"); got != shows("four", "lib/all.css") {
		t.Errorf("the file holds %q", got)
	}
	b.save("shop/new.css", "nobody embeds it any more")
	b.rest()
	if n := len(b.versions("shop")); n != 5 {
		t.Errorf("there are %d versions", n)
	}
	b.must(b.put("shop", shows("six", "new.css")))
	b.save("shop/new.css", "live again")
	b.expect("shop", "six live again")
}

// Texts that are sent with a script obey the rules of files. Those that are not sent stay as they are.
func TestSentTexts(t *testing.T) {
	two := `local a, b = embed "a.html", embed "b.html" function GET() return a .. " " .. b end`
	b := newBench(t, "shop.lua", two, "shop/a.html", "a", "shop/b.html", "b")
	b.expect("shop", "a b")
	send := func(text string, files map[string]string) error {
		_, err := b.Publish(t.Context(), Publication{Object: "shop", Text: []byte(text), Files: files})
		return err
	}
	b.must(send(two, map[string]string{"b.html": "new"}))
	b.expect("shop", "a new")
	if got := b.file("shop/a.html") + b.file("shop/b.html"); got != "anew" {
		t.Errorf("the files hold %q", got)
	}
	five, large := "", map[string]string{}
	for i := range 5 {
		name := fmt.Sprint(i, ".txt")
		five += "embed '" + name + "' "
		large[name] = strings.Repeat("x", luahost.MaxSource)
	}
	for want, err := range map[string]error{
		"shop.lua:1: shop/a.html is empty":                                                  send(two, map[string]string{"a.html": ""}),
		"shop.lua:1: shop/a.html is no text in UTF-8: line 1 has the byte 0xe9":             send(two, map[string]string{"a.html": "caf\xe9"}),
		"shop.lua:1: shop/a.html is too large to embed: at most 262144 bytes are allowed":   send(two, map[string]string{"a.html": strings.Repeat("x", luahost.MaxSource+1)}),
		"shop.lua:1: with shop/4.txt the embedded files have more than 1048576 bytes toget": send(five, large),
		`The script does not embed the file "c.html"`:                                       send(two, map[string]string{"a.html": "x", "c.html": "x"}),
	} {
		if err == nil || !strings.HasPrefix(errs.From(err).Text(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	b.expect("shop", "a new")
}

// Who saves the script that lies in the folder saves the page there too, also to end a conflict.
func TestSavedWithItsPage(t *testing.T) {
	b := newBench(t, "shop.lua", shows("one", "page.html"), "shop/page.html", "one")
	b.rest()
	b.write("shop/page.html", "two")
	b.write("shop.lua", shows("two", "page.html"))
	b.must(b.put("shop", shows("two", "page.html")))
	b.expect("shop", "two two")
	b.rest()

	b.together(func() {
		b.write("shop/page.html", "mine")
		b.must(b.put("shop", shows("other", "page.html")))
	})
	b.until("the page is in conflict", func() bool { return b.storedError("shop").Kind == Conflict })
	b.expect("shop", "other two")
	b.write("shop.lua", shows("merged", "page.html"))
	b.must(b.put("shop", shows("merged", "page.html")))
	b.expect("shop", "merged mine")
	b.until("the conflict is over", func() bool { return b.storedError("shop").Kind == "" })
}

// Who ends a conflict by removing the script removes the page too, and then gets both.
func TestConflictIsDropped(t *testing.T) {
	b := newBench(t, "shop.lua", shows("one", "page.html"), "shop/page.html", "one")
	b.rest()
	b.together(func() {
		b.write("shop/page.html", "mine")
		b.must(b.put("shop", shows("two", "page.html")))
	})
	b.until("the page is in conflict", func() bool { return b.storedError("shop").Kind == Conflict })
	b.must(os.Remove(b.path("shop.lua")))
	b.until("the station asks for the page", func() bool { return strings.Contains(b.storedError("shop").Message, "shop/page.html holds a text") })
	b.must(os.Remove(b.path("shop/page.html")))
	b.until("both files are back", func() bool { return b.Folder.Has("shop.lua") && b.Folder.Has("shop/page.html") })
	if script, page := b.file("shop.lua"), b.file("shop/page.html"); script != shows("two", "page.html") || page != "one" {
		t.Errorf("they are %q and %q", script, page)
	}
}

// A station that is killed while it replaces the files of a script writes the others when it starts.
func TestKilledWhileFilesAreReplaced(t *testing.T) {
	files := []string{"shop.lua", shows("one", "page.html"), "shop/page.html", "one"}
	for done := range 3 {
		b := newBench(t, files...)
		b.expect("shop", "one one")
		b.together(func() { b.write("shop.lua", shows("two", "page.html")); b.write("shop/page.html", "two") })
		b.expect("shop", "two two")
		_, err := b.rollback("shop", 1)
		b.must(err)
		b.rest()
		// As if it had been killed after so many of the files: the newest version is stored, and they held the one before.
		head := b.info("shop")
		b.must(b.Store.(frail).Storage.Commit(t.Context(), []storage.Commit{{
			Object: "shop", Incarnation: head.Incarnation, Sequence: head.Sequence + 1, Position: head.Position, Stamp: hlc.Stamp{Time: 1 << 62, Station: "s1"}, Working: 2,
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
			t.Errorf("with %d files written, they hold %s", done, got)
		}
		if n := len(b.versions("shop")); n != 3 {
			t.Errorf("with %d files written, there are %d versions", done, n)
		}
	}
}

// An archive has the texts of all versions, which become files below the new script.
func TestExportWithTexts(t *testing.T) {
	b := newBench(t, "shop.lua", shows("shop", "page.html"), "shop/page.html", "one", "about.lua", shows("about", "lib/site.css"), "lib/site.css", "css")
	b.expect("shop", "shop one")
	b.save("shop/page.html", "two")
	b.expect("shop", "shop two")
	shop, about := b.export("shop"), b.export("about")
	for _, other := range []*bench{b, newBench(t)} {
		_, err := other.importAs("copy", shop)
		other.must(err)
		other.expect("copy", "shop two")
		if got := other.file("copy/page.html"); got != "two" {
			t.Errorf("the page holds %q", got)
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
			t.Errorf("the style holds %q", got)
		}
	}
	b.expect("shop", "shop two")
}

// Texts go with their script: in a deletion, and to all stations of a cluster.
func TestTextsInACluster(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "shop.lua", shows("one", "page.html"), "shop/page.html", "one", "about.lua", shows("about", "lib/site.css"), "lib/site.css", "css")
	all(s, "shop", "one one")
	all(s, "about", "about css")
	for i, b := range s {
		b.has("shop", "about", "lib_site.css")
		text := fmt.Sprint("from ", i)
		b.save("shop/page.html", text)
		all(s, "shop", "one "+text)
		b.save("lib/site.css", text)
		all(s, "about", "about "+text)
		for _, b := range s {
			b.has("shop", "about", "lib_site.css")
			if b.file("shop/page.html") != text || b.file("lib/site.css") != text {
				t.Errorf("a station has the files %q and %q", b.file("shop/page.html"), b.file("lib/site.css"))
			}
		}
	}
	_, err := s[1].rollback("shop", 1)
	s[1].must(err)
	all(s, "shop", "one one")
	s[0].has("shop")
	if got := s[0].file("shop/page.html"); got != "one" {
		t.Errorf("after the rollback the page holds %q", got)
	}

	s[1].end()
	s[1].must(os.Remove(s[1].path("shop/page.html"))) // as in an older container image
	s[1].write("lib/site.css", "css")
	s[1].start()
	s[1].until("the files are back", func() bool {
		page, _ := os.ReadFile(s[1].path("shop/page.html"))
		return string(page) == "one" && s[1].file("lib/site.css") == "from 1"
	})
	all(s, "shop", "one one")
	all(s, "about", "about from 1")

	s[1].rest()
	s[1].must(os.Remove(s[1].path("shop.lua")))
	s[1].must(os.Remove(s[1].path("shop/page.html")))
	all(s, "shop", "not_found")
	noFile(s, "shop/page.html")
	s[0].must(s[0].Delete(t.Context(), "about", ""))
	all(s, "about", "not_found")
	for _, b := range s {
		if b.file("lib/site.css") != "from 1" {
			t.Error("a shared text is gone")
		}
	}
}

// Two scripts may embed one file: each has what it holds.
func TestTextOfTwoScripts(t *testing.T) {
	b := newBench(t, "a.lua", shows("a", "b/page.html"), "a/b.lua", shows("b", "page.html"), "a/b/page.html", "one")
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
	b.rest()
	b.expect("a_b", "b one")
	if b.file("a/b/page.html") != "one" {
		t.Error("the file of an object is gone")
	}
	b.must(b.Delete(t.Context(), "a_b", ""))
	noFile([]*bench{b}, "a/b/page.html")
}

// A script that is saved over HTTP does not bring back an old page: the station waits for the one that another has saved.
func TestPublishWithATextOfAnotherStation(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "shop.lua", shows("old", "page.html"), "shop/page.html", "old")
	all(s, "shop", "old old")
	s[1].has("shop")
	s[1].stop() // it learns nothing
	s[0].save("shop/page.html", "new")
	s[0].expect("shop", "old new")
	s[1].until("the registry has the page", func() bool { info, err := s[1].newest(t.Context(), "shop"); return err == nil && info.Head == 2 })
	if err := s[1].put("shop", shows("new", "page.html")); !errs.Is(err, errs.Unavailable) {
		t.Errorf("without the new page a save gives %v", err)
	}
	s[1].stop = s[1].Watch(t.Context())
	s[1].must(s[1].put("shop", shows("new", "page.html")))
	all(s, "shop", "new new")
}
