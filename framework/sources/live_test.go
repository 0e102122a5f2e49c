package sources

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/workspace/scriptdir"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// TestSavesAreLive checks that each way of saving a file creates exactly one version and puts that version into service.
func TestSavesAreLive(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"), "other.lua", returns("other"))
	b.expect("a", "one")
	b.save("a.lua", returns("two"))
	t.Logf("a save by rename was live after %v", b.expect("a", "two"))
	b.write("a.lua", returns("three"))
	t.Logf("a save in place was live after %v", b.expect("a", "three"))
	f, err := os.OpenFile(b.path("a.lua"), os.O_WRONLY|os.O_TRUNC, 0)
	b.must(err)
	for _, part := range strings.SplitAfter(returns("four"), " ") { // write in pieces; the partial file does not compile
		_, err := f.WriteString(part)
		b.must(err)
		time.Sleep(scriptdir.Quiet / 4)
	}
	b.must(f.Close())
	b.expect("a", "four")
	b.must(os.Chtimes(b.path("a.lua"), time.Now(), time.Now()))
	b.settle()
	b.wantVersions("a", returns("one"), returns("two"), returns("three"), returns("four"))
	b.save("sub/new.lua", returns("new"))
	b.expect("sub_new", "new")
	b.wantVersions("other", returns("other"))
	if info := b.info("a"); info.Working != 4 {
		t.Errorf("working version = %d, want 4", info.Working)
	}
	b.restart()
	b.expect("a", "four")
	b.wantVersions("a", returns("one"), returns("two"), returns("three"), returns("four"))
}

// TestQuickSaves checks that after rapid saves the last save is served, and that versions are neither duplicated nor reordered.
func TestQuickSaves(t *testing.T) {
	b := newFixture(t, "a.lua", returns("begin"))
	began := time.Now()
	for i := range 200 {
		if i%3 == 0 {
			b.write("a.lua", returns(fmt.Sprint(i)))
		} else {
			b.save("a.lua", returns(fmt.Sprint(i)))
		}
		if i%50 == 49 {
			b.expect("a", fmt.Sprint(i))
		}
	}
	took := time.Since(began) // the file can settle at most once per Quiet interval
	b.settle()
	last := -1
	all := b.versions("a")
	for _, text := range all[1:] {
		var n int
		if _, err := fmt.Sscanf(text, `function GET() return "%d"`, &n); err != nil || n <= last {
			t.Errorf("after save %d: %q", last, text)
		}
		last = n
	}
	if limit := 6 + int(took/scriptdir.Quiet); last != 199 || len(all) > limit {
		t.Errorf("got %d versions in %v, ending with save %d; want at most %d, ending with save 199", len(all), took, last, limit)
	}
}

// TestBrokenSave checks that a script that does not load is reported and does not affect the running version.
func TestBrokenSave(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"))
	b.save("a.lua", broken)
	b.until("the script is refused", func() bool { return b.storedError("a").Kind == Refused })
	got := b.storedError("a")
	if got.Line != 2 || got.File != "a.lua" || got.Message == "" || got.Serving != 1 || got.Hash != storage.Hash([]byte(broken)) {
		t.Errorf("unexpected source error %+v", got)
	}
	b.until("the error is in the object's log", func() bool { return strings.Contains(b.entries("a"), `ERROR a.lua:2: `) })
	b.must(os.Chtimes(b.path("a.lua"), time.Now(), time.Now()))
	b.settle()
	if n := strings.Count(b.entries("a"), "ERROR"); n != 1 {
		t.Errorf("the error was logged %d times, want once", n)
	}
	b.expect("a", "one")
	b.restart()
	b.expect("a", "one")
	if got := b.storedError("a"); got.Kind != Refused {
		t.Errorf("unexpected source error after a restart: %+v", got)
	}
	b.save("a.lua", "error('top')")
	b.until("the load error is reported", func() bool { return strings.Contains(b.storedError("a").Message, "top") })
	b.save("a.lua", returns("two"))
	b.expect("a", "two")
	b.until("the source error is cleared", func() bool { return b.storedError("a").Kind == "" })
	b.wantVersions("a", returns("one"), returns("two"))

	b.save("new.lua", broken)
	b.expect("new", "source_invalid")
	b.save("new.lua", returns("fixed"))
	b.expect("new", "fixed")
	b.wantVersions("new", returns("fixed"))
}

// TestEmptyFile checks that an empty file is treated as a save in progress, both at runtime and at startup.
func TestEmptyFile(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"))
	b.write("a.lua", "")
	b.settle()
	b.expect("a", "one")
	b.restart()
	b.expect("a", "one")
	b.wantVersions("a", returns("one"))
	b.write("a.lua", returns("two"))
	b.expect("a", "two")
	b.wantVersions("a", returns("one"), returns("two"))
}

// TestRemovalAndReturn checks that an object whose file is removed goes out of service but keeps its data, and resumes when
// the file is restored.
func TestRemovalAndReturn(t *testing.T) {
	b := newFixture(t, "a.lua", "function GET() return tostring(state.get('n')) end\nfunction PUT() state.incr('n') end",
		"b.lua", returns("b"))
	_, err := b.Kernel.Invoke(t.Context(), model.Call{Object: "a", Method: "PUT", RequestID: "r"})
	b.must(err)
	b.expect("a", "1")
	one := b.file("a.lua")
	b.must(os.Remove(b.path("a.lua")))
	b.expect("a", "not_found")
	if page, _ := b.Page(storage.ObjectsQuery{Prefix: "a"}, ""); len(page) > 0 {
		t.Errorf("the removed object is still listed: %v", page)
	}
	b.save("a.lua", one)
	b.expect("a", "1")
	b.must(os.Remove(b.path("a.lua")))
	b.expect("a", "not_found")
	b.restart()
	b.expect("a", "not_found")
	b.expect("b", "b")
	if _, err := os.Stat(b.path("a.lua")); err == nil {
		t.Error("the removed file was restored at startup")
	}
	two := one + "\n"
	b.save("a.lua", two)
	b.expect("a", "1")
	b.wantVersions("a", one, two)
	b.must(os.Rename(b.path("a.lua"), b.path("gone")))
	b.end()
	b.must(os.Rename(b.path("gone"), b.path("a.lua")))
	b.start()
	b.expect("a", "1")
	b.wantVersions("a", one, two)
}

// TestSaveOverHTTP checks that a save over HTTP replaces the file and creates one version, which is the base for later file edits.
func TestSaveOverHTTP(t *testing.T) {
	b := newFixture(t, "sub/a.lua", returns("one"))
	b.must(os.Chmod(b.path("sub/a.lua"), 0o600))
	b.settle()
	b.must(b.put("sub_a", returns("two")))
	b.must(b.put("sub_a", returns("three")))
	if got := b.file("sub/a.lua"); got != returns("three") {
		t.Errorf("unexpected file content %q", got)
	}
	if info, err := os.Stat(b.path("sub/a.lua")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("file mode = %v, %v; want 0600", info.Mode(), err)
	}
	b.must(b.put("made", returns("made")))
	b.expect("made", "made")
	if got := b.file("made.lua"); got != returns("made") {
		t.Errorf("unexpected content of the new file: %q", got)
	}
	b.settle()
	b.wantVersions("sub_a", returns("one"), returns("two"), returns("three"))
	b.wantVersions("made", returns("made"))
	b.save("sub/a.lua", returns("four"))
	b.expect("sub_a", "four")
	b.restart()
	b.expect("sub_a", "four")
	b.expect("made", "made")
	b.wantVersions("sub_a", returns("one"), returns("two"), returns("three"), returns("four"))
}

// TestConflict checks that an edit of an outdated version reverts nothing. The file is kept and reported until it is removed or matches
// the newest version.
func TestConflict(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"))
	inConflict := func() {
		t.Helper()
		b.until("the conflict is reported", func() bool { return b.storedError("a").Kind == Conflict })
	}
	b.write("a.lua", returns("edit")) // the watcher has not reported this edit yet
	b.must(b.put("a", returns("two")))
	inConflict()
	b.expect("a", "two")
	if got := b.file("a.lua"); got != returns("edit") {
		t.Errorf("unexpected file content %q", got)
	}
	b.until("the conflict is in the object's log", func() bool { return strings.Contains(b.entries("a"), "source_conflict") })
	b.must(b.put("a", returns("three")))
	b.save("a.lua", returns("edited more"))
	b.settle()
	inConflict()
	b.restart()
	inConflict()
	b.expect("a", "three")
	b.wantVersions("a", returns("one"), returns("two"), returns("three"))

	b.must(os.Remove(b.path("a.lua"))) // discards the edit
	b.until("the file is restored", func() bool {
		text, err := os.ReadFile(b.path("a.lua"))
		return err == nil && string(text) == returns("three")
	})
	b.until("the conflict is resolved", func() bool { return b.storedError("a").Kind == "" })
	b.expect("a", "three")
	b.write("a.lua", returns("edit"))
	b.must(b.put("a", returns("four")))
	inConflict()
	b.save("a.lua", returns("four"))
	b.until("the conflict is resolved", func() bool { return b.storedError("a").Kind == "" })
	b.save("a.lua", returns("five"))
	b.expect("a", "five")
	b.wantVersions("a", returns("one"), returns("two"), returns("three"), returns("four"), returns("five"))

	b.write("a.lua", returns("six"))
	b.must(b.put("a", returns("other")))
	inConflict()
	advice := `run "station save a ` + filepath.Join(b.dir, "a.lua") + `" from the station's working directory`
	if !strings.Contains(b.storedError("a").Message, advice) {
		t.Errorf("the message does not say what to do: %s", b.storedError("a").Message)
	}
	b.must(b.put("a", b.file("a.lua"))) // equivalent to the suggested command
	b.until("the conflict is resolved", func() bool { return b.storedError("a").Kind == "" })
	b.expect("a", "six")
	b.save("a.lua", returns("seven"))
	b.expect("a", "seven")
}

// TestBrokenFileIsReplaced checks that a save over HTTP replaces a file that never loaded, and that the object's log keeps the file's
// content. Later edits go live as usual.
func TestBrokenFileIsReplaced(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"))
	b.save("a.lua", returns("two"))
	b.expect("a", "two")
	for i, version := range []uint64{1, 3, 2} { // an older version, the newest version, then a rollback that precedes the watcher
		b.save("a.lua", broken)
		if i < 2 {
			b.until("the script is refused", func() bool { return b.storedError("a").Kind == Refused })
		}
		_, err := b.rollback("a", version)
		b.must(err)
		want := b.versions("a")[version-1]
		b.until("the file has the restored version", func() bool { return b.file("a.lua") == want && b.storedError("a").Kind == "" })
	}
	if n := strings.Count(b.entries("a"), `"code":"source_replaced"`); n != 3 || !strings.Contains(b.entries("a"), `function GET( end`) {
		t.Errorf("the log has %d replaced sources, want 3:\n%s", n, b.entries("a"))
	}
	b.save("a.lua", returns("edit"))
	b.expect("a", "edit")
	b.wantVersions("a", returns("one"), returns("two"), returns("one"), returns("two"), returns("edit"))
}

// TestRacingSaves saves over HTTP and edits the file concurrently. Every version must contain a source that was saved, no
// source may appear twice, the version numbers must be consecutive, and the file must match the newest version or be in conflict.
func TestRacingSaves(t *testing.T) {
	b := newFixture(t, "a.lua", returns("begin"))
	var both sync.WaitGroup
	const rounds = 60
	both.Go(func() {
		for i := range rounds {
			if err := b.put("a", returns(fmt.Sprint("put ", i))); err != nil {
				t.Errorf("put %d: %v", i, err)
			}
			time.Sleep(7 * time.Millisecond)
		}
	})
	both.Go(func() {
		for i := range rounds / 10 {
			b.save("a.lua", returns(fmt.Sprint("save ", i)))
			time.Sleep(3 * scriptdir.Quiet / 2)
		}
	})
	both.Wait()
	b.settle()
	all := b.versions("a")
	seen := map[string]int{}
	puts := 0
	for i, text := range all {
		if first, twice := seen[text]; twice {
			t.Errorf("version %d duplicates version %d: %s", i+1, first, text)
		}
		seen[text] = i + 1
		if strings.Contains(text, "put ") {
			puts++
			if !strings.Contains(text, fmt.Sprintf("\"put %d\"", puts-1)) {
				t.Errorf("put %d was followed by %s", puts-2, text)
			}
		}
	}
	if puts != rounds {
		t.Errorf("%d of %d puts became versions", puts, rounds)
	}
	newest := all[len(all)-1]
	b.until("the file matches the newest version or is in conflict", func() bool {
		return b.file("a.lua") == newest && b.storedError("a").Kind == "" ||
			b.file("a.lua") != newest && b.storedError("a").Kind == Conflict
	})
	t.Logf("%d versions; %v", len(all), b.storedError("a"))
}

// TestUnwrittenFile checks that a version that could not be written to its file is written at the next startup.
func TestUnwrittenFile(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"))
	b.must(b.putUnwritten("a", returns("two")))
	b.must(b.putUnwritten("made", returns("made")))
	b.restart()
	for path, want := range map[string]string{"a.lua": returns("two"), "made.lua": returns("made")} {
		if got := b.file(path); got != want {
			t.Errorf("unexpected content of %s: %q", path, got)
		}
	}
	b.expect("a", "two")
	b.expect("made", "made")
	b.restart()
	b.wantVersions("a", returns("one"), returns("two"))
	b.wantVersions("made", returns("made"))

	// Another program has written the file in the meantime.
	b.must(b.putUnwritten("a", returns("three")))
	b.end()
	b.write("a.lua", returns("three"))
	b.start()
	b.expect("a", "three")
	if info := b.info("a"); info.Working != 3 {
		t.Errorf("working version = %d, want 3", info.Working)
	}
	b.save("a.lua", returns("four"))
	b.expect("a", "four")
	b.wantVersions("a", returns("one"), returns("two"), returns("three"), returns("four"))
}

// TestPending checks that an edit stays pending until the edit can be stored.
func TestPending(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"))
	b.down.Store(true)
	b.save("a.lua", returns("two"))
	b.until("the edit is pending", func() bool { return b.storedError("a").Kind == Pending })
	b.expect("a", "one")
	b.down.Store(false)
	b.expect("a", "two")
	b.until("nothing is pending", func() bool { return b.storedError("a").Kind == "" })
	b.wantVersions("a", returns("one"), returns("two"))
}

// TestTwoFilesOneID checks that the second of two scripts with the same ID is skipped while the first exists.
func TestTwoFilesOneID(t *testing.T) {
	b := newFixture(t, "a_b.lua", returns("first"))
	b.save("a/b.lua", returns("second"))
	b.until("the duplicate is logged", func() bool {
		return strings.Contains(b.log.String(), "a_b.lua and a/b.lua both map to the object")
	})
	b.expect("a_b", "first")
	b.must(os.Remove(b.path("a_b.lua")))
	b.expect("a_b", "second")
	b.must(os.Rename(b.path("a/b.lua"), b.path("a_b.lua"))) // move the file
	b.settle()
	b.expect("a_b", "second")
	b.wantVersions("a_b", returns("first"), returns("second"))
}

// TestCallsEndOnTheirVersion checks that a call in progress finishes on the version that it started with.
func TestCallsEndOnTheirVersion(t *testing.T) {
	b := newFixture(t, "a.lua", "function GET() local began = time.now() while time.now() - began < 1 do end return 'one' end")
	responses := make(chan string, 1)
	go func() { responses <- b.get("a") }()
	b.save("a.lua", returns("two"))
	b.expect("a", "two")
	if got := <-responses; got != "one" {
		t.Errorf("the call in progress returned %q, want one", got)
	}
}

// TestModulesAreLive checks that a saved module goes live in all objects that use it, except objects that fail to load with the new
// module version.
func TestModulesAreLive(t *testing.T) {
	uses := func(more string) string {
		return "local m = require 'm'\n" + more + "\nfunction GET() return m.text end"
	}
	module := func(text string) string { return fmt.Sprintf("return { text = %q, old = true }", text) }
	b := newFixture(t, "lib/m.lua", module("one"), "a.lua", uses(""),
		"choosy.lua", uses("assert(m.old, 'too new')"), "plain.lua", returns("plain"))
	b.expect("a", "one")
	b.save("lib/m.lua", module("two"))
	t.Logf("a module was live after %v", b.expect("a", "two"))
	b.expect("choosy", "two")

	b.save("lib/m.lua", "return { text = 'three' }")
	b.expect("a", "three")
	b.until("choosy reports its error", func() bool { return strings.Contains(b.storedError("choosy").Message, "too new") })
	b.expect("choosy", "two")

	b.save("lib/m.lua", "return {")
	b.until("a broken module is refused", func() bool { return b.storedError("lib_m").Kind == Refused })
	b.expect("a", "three")

	b.save("lib/m.lua", module("four"))
	b.expect("a", "four")
	b.expect("choosy", "four")
	b.until("the source error is cleared", func() bool { return b.storedError("choosy").Kind == "" && b.storedError("lib_m").Kind == "" })
	b.must(os.Remove(b.path("lib/m.lua")))
	b.until("the missing module is reported", func() bool { return strings.Contains(b.storedError("a").Message, "there is no module") })
	b.expect("a", "four")
	b.save("lib/m.lua", module("five"))
	b.expect("a", "five")
	b.until("the source errors are cleared", func() bool { return b.storedError("a").Kind == "" && b.storedError("choosy").Kind == "" })
	b.must(os.Remove(b.path("lib/m.lua")))
	b.until("the module is missing again", func() bool { return strings.Contains(b.storedError("a").Message, "there is no module") })
	b.save("lib/m.lua", module("five"))
	b.until("the unchanged module clears the source errors", func() bool {
		return b.storedError("a").Kind == "" && b.storedError("choosy").Kind == ""
	})

	b.save("early.lua", "local late = require 'late'\nfunction GET() return late end")
	b.expect("early", "source_invalid")
	b.save("lib/late.lua", "return 'there'")
	b.expect("early", "there")
	b.settle()
	b.wantVersions("early", "local late = require 'late'\nfunction GET() return late end")
	b.wantVersions("plain", returns("plain"))
	if n := len(b.versions("a")); n != 5 {
		t.Errorf("a has %d versions, want 5: one for each module version that it loads with", n)
	}
	if n := len(b.versions("choosy")); n != 4 {
		t.Errorf("choosy has %d versions, want 4", n)
	}
	b.restart()
	b.expect("a", "five")
	if n := len(b.versions("a")); n != 5 {
		t.Errorf("a restart created %d versions of a", n-5)
	}
	if info := b.info("a"); info.Working != info.Head {
		t.Errorf("working version of a = %d, want %d", info.Working, info.Head)
	}
}

// TestFileInTheWay checks that a file that cannot be replaced is reported but does not block the new version, and that an unreadable
// file changes nothing.
func TestFileInTheWay(t *testing.T) {
	b := newFixture(t, "real/a.lua", returns("one"), "b.lua", returns("b"))
	b.must(os.Symlink("real/a.lua", b.path("link.lua")))
	b.restart()
	b.expect("link", "one")
	b.must(b.put("link", returns("two")))
	b.expect("link", "two")
	if got := b.storedError("link"); got.Kind != Behind || !strings.Contains(got.Message, "link") {
		t.Errorf("unexpected source error %+v", got)
	}
	if got := b.file("real/a.lua"); got != returns("one") {
		t.Errorf("link target = %q, want it unchanged", got)
	}
	b.restart()
	b.expect("link", "two")
	b.must(os.Remove(b.path("link.lua")))
	b.until("a file replaces the link", func() bool {
		info, err := os.Lstat(b.path("link.lua"))
		return err == nil && info.Mode().IsRegular() && b.storedError("link").Kind == ""
	})
	b.wantVersions("link", returns("one"), returns("two"))
	b.wantVersions("real_a", returns("one"))

	b.must(os.Remove(b.path("b.lua")))
	b.must(os.Mkdir(b.path("b.lua"), 0o755)) // immediately, so that the watcher never reports the file as missing
	b.must(os.WriteFile(b.path("b.lua/x.lua"), []byte(returns("x")), 0o644))
	b.expect("b.lua_x", "x")
	b.until("the folder is reported", func() bool { return strings.Contains(b.storedError("b").Message, "regular") })
	b.expect("b", "b")
}

// TestImported checks that a script file is written for a stored source that loads, but not for a non-Lua source that was imported
// from the prototype.
func TestImported(t *testing.T) {
	b := newFixture(t)
	ctx := t.Context()
	for object, text := range map[id.Object]string{"python": "def GET(): pass", "lua": returns("lua")} {
		b.must(b.Kernel.Publish(ctx, kernel.Publication{Object: object, Version: storage.Version{
			Number: 1, Time: time.Now(), Hash: storage.Hash([]byte(text)), Text: []byte(text),
		}}))
	}
	for range 2 {
		b.restart()
		b.expect("lua", "lua")
		b.expect("python", "not_found")
		if _, err := os.Stat(b.path("python.lua")); err == nil {
			t.Fatal("a Python source was written as a script")
		}
	}
	b.save("python.lua", returns("now Lua"))
	b.expect("python", "now Lua")
	b.wantVersions("python", "def GET(): pass", returns("now Lua"))
}
