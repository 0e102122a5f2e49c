package workspace_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/workspace/scriptdir"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestSavesAreLive checks that each way of saving a file creates exactly one version and puts that version into service.
func TestSavesAreLive(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "other.lua", returns("other"))
	b.Expect("a", "one")
	b.Save("a.lua", returns("two"))
	t.Logf("a save by rename was live after %v", b.Expect("a", "two"))
	b.Write("a.lua", returns("three"))
	t.Logf("a save in place was live after %v", b.Expect("a", "three"))
	f, err := os.OpenFile(b.Path("a.lua"), os.O_WRONLY|os.O_TRUNC, 0)
	b.Must(err)
	for _, part := range strings.SplitAfter(returns("four"), " ") { // write in pieces; the partial file does not compile
		_, err := f.WriteString(part)
		b.Must(err)
		time.Sleep(scriptdir.Quiet / 4)
	}
	b.Must(f.Close())
	b.Expect("a", "four")
	b.Must(os.Chtimes(b.Path("a.lua"), time.Now(), time.Now()))
	b.AwaitScan()
	b.WantVersions("a", returns("one"), returns("two"), returns("three"), returns("four"))
	b.Save("sub/new.lua", returns("new"))
	b.Expect("sub_new", "new")
	b.WantVersions("other", returns("other"))
	b.Restart()
	b.Expect("a", "four")
	b.WantVersions("a", returns("one"), returns("two"), returns("three"), returns("four"))
}

// TestQuickSaves checks that after rapid saves the last save is served, and that versions are neither duplicated nor reordered.
func TestQuickSaves(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("begin"))
	began := time.Now()
	for i := range 200 {
		if i%3 == 0 {
			b.Write("a.lua", returns(fmt.Sprint(i)))
		} else {
			b.Save("a.lua", returns(fmt.Sprint(i)))
		}
		if i%50 == 49 {
			b.Expect("a", fmt.Sprint(i))
		}
	}
	took := time.Since(began) // the file can settle at most once per Quiet interval
	b.AwaitScan()
	last := -1
	all := b.Versions("a")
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
	b := newWorkspace(t, "a.lua", returns("one"))
	b.Save("a.lua", broken)
	testenv.Until(b.T, "the script is refused", func() bool { return b.Errors.Of("a").Kind == sources.Refused })
	got := b.Errors.Of("a")
	if got.Line != 2 || got.File != "a.lua" || got.Message == "" || got.Serving != 1 || got.Hash != storage.Hash([]byte(broken)) {
		t.Errorf("unexpected source error %+v", got)
	}
	testenv.Until(b.T, "the error is in the object's log", func() bool { return strings.Contains(b.Entries("a"), `ERROR a.lua:2: `) })
	b.Must(os.Chtimes(b.Path("a.lua"), time.Now(), time.Now()))
	b.AwaitScan()
	if n := strings.Count(b.Entries("a"), "ERROR"); n != 1 {
		t.Errorf("the error was logged %d times, want once", n)
	}
	b.Expect("a", "one")
	b.Restart()
	b.Expect("a", "one")
	if got := b.Errors.Of("a"); got.Kind != sources.Refused {
		t.Errorf("unexpected source error after a restart: %+v", got)
	}
	b.Save("a.lua", "error('top')")
	testenv.Until(b.T, "the load error is reported", func() bool { return strings.Contains(b.Errors.Of("a").Message, "top") })
	b.Save("a.lua", returns("two"))
	b.Expect("a", "two")
	testenv.Until(b.T, "the source error is cleared", func() bool { return b.Errors.Of("a").Kind == "" })
	b.WantVersions("a", returns("one"), returns("two"))

	b.Save("new.lua", broken)
	b.Expect("new", "source_invalid")
	b.Save("new.lua", returns("fixed"))
	b.Expect("new", "fixed")
	b.WantVersions("new", returns("fixed"))
}

// TestEmptyFile checks that an empty file is treated as a save in progress, both at runtime and at startup.
func TestEmptyFile(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"))
	b.Write("a.lua", "")
	b.AwaitScan()
	b.Expect("a", "one")
	b.Restart()
	b.Expect("a", "one")
	b.WantVersions("a", returns("one"))
	b.Write("a.lua", returns("two"))
	b.Expect("a", "two")
	b.WantVersions("a", returns("one"), returns("two"))
}

// TestRemovalAndReturn checks that an object whose file is removed goes out of service but keeps its data, and resumes when
// the file is restored.
func TestRemovalAndReturn(t *testing.T) {
	b := newWorkspace(t, "a.lua", "function GET() return tostring(state.get('n')) end\nfunction PUT() state.incr('n') end",
		"b.lua", returns("b"))
	_, err := b.Kernel.Invoke(t.Context(), model.Call{Object: "a", Method: "PUT", RequestID: "r"})
	b.Must(err)
	b.Expect("a", "1")
	one := b.File("a.lua")
	b.Must(os.Remove(b.Path("a.lua")))
	b.Expect("a", "not_found")
	if page, _ := b.Page(storage.ObjectsQuery{Prefix: "a"}, ""); len(page) > 0 {
		t.Errorf("the removed object is still listed: %v", page)
	}
	b.Save("a.lua", one)
	b.Expect("a", "1")
	b.Must(os.Remove(b.Path("a.lua")))
	b.Expect("a", "not_found")
	b.Restart()
	b.Expect("a", "not_found")
	b.Expect("b", "b")
	if _, err := os.Stat(b.Path("a.lua")); err == nil {
		t.Error("the removed file was restored at startup")
	}
	two := one + "\n"
	b.Save("a.lua", two)
	b.Expect("a", "1")
	b.WantVersions("a", one, two)
	b.Must(os.Rename(b.Path("a.lua"), b.Path("gone")))
	b.Crash()
	b.Must(os.Rename(b.Path("gone"), b.Path("a.lua")))
	b.Boot()
	b.Expect("a", "1")
	b.WantVersions("a", one, two)
}

// TestSaveOverHTTP checks that a save over HTTP replaces the file and creates one version, which is the base for later file edits.
func TestSaveOverHTTP(t *testing.T) {
	b := newWorkspace(t, "sub/a.lua", returns("one"))
	b.Must(os.Chmod(b.Path("sub/a.lua"), 0o600))
	b.AwaitScan()
	b.Must(b.Put("sub_a", returns("two")))
	b.Must(b.Put("sub_a", returns("three")))
	if got := b.File("sub/a.lua"); got != returns("three") {
		t.Errorf("unexpected file content %q", got)
	}
	if info, err := os.Stat(b.Path("sub/a.lua")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("file mode = %v, %v; want 0600", info.Mode(), err)
	}
	b.Must(b.Put("made", returns("made")))
	b.Expect("made", "made")
	if got := b.File("made.lua"); got != returns("made") {
		t.Errorf("unexpected content of the new file: %q", got)
	}
	b.AwaitScan()
	b.WantVersions("sub_a", returns("one"), returns("two"), returns("three"))
	b.WantVersions("made", returns("made"))
	b.Save("sub/a.lua", returns("four"))
	b.Expect("sub_a", "four")
	b.Restart()
	b.Expect("sub_a", "four")
	b.Expect("made", "made")
	b.WantVersions("sub_a", returns("one"), returns("two"), returns("three"), returns("four"))
}

// TestConflict checks that an edit of an outdated version reverts nothing. The file is kept and reported until it is removed or matches
// the newest version.
func TestConflict(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"))
	inConflict := func() {
		t.Helper()
		testenv.Until(b.T, "the conflict is reported", func() bool { return b.Errors.Of("a").Kind == sources.Conflict })
	}
	b.Together(func() {
		b.Write("a.lua", returns("edit"))
		b.Must(b.Put("a", returns("two")))
	})
	inConflict()
	b.Expect("a", "two")
	if got := b.File("a.lua"); got != returns("edit") {
		t.Errorf("unexpected file content %q", got)
	}
	testenv.Until(b.T, "the conflict is in the object's log", func() bool { return strings.Contains(b.Entries("a"), "source_conflict") })
	b.Must(b.Put("a", returns("three")))
	b.Save("a.lua", returns("edited more"))
	b.AwaitScan()
	inConflict()
	b.Restart()
	inConflict()
	b.Expect("a", "three")
	b.WantVersions("a", returns("one"), returns("two"), returns("three"))

	b.Must(os.Remove(b.Path("a.lua"))) // discards the edit
	testenv.Until(b.T, "the file is restored", func() bool {
		text, err := os.ReadFile(b.Path("a.lua"))
		return err == nil && string(text) == returns("three")
	})
	testenv.Until(b.T, "the conflict is resolved", func() bool { return b.Errors.Of("a").Kind == "" })
	b.Expect("a", "three")
	b.Together(func() {
		b.Write("a.lua", returns("edit"))
		b.Must(b.Put("a", returns("four")))
	})
	inConflict()
	b.Save("a.lua", returns("four"))
	testenv.Until(b.T, "the conflict is resolved", func() bool { return b.Errors.Of("a").Kind == "" })
	b.Save("a.lua", returns("five"))
	b.Expect("a", "five")
	b.WantVersions("a", returns("one"), returns("two"), returns("three"), returns("four"), returns("five"))

	b.Together(func() {
		b.Write("a.lua", returns("six"))
		b.Must(b.Put("a", returns("other")))
	})
	inConflict()
	advice := `run "station save a ` + filepath.Join(b.Dir, "a.lua") + `" from the station's working directory`
	if !strings.Contains(b.Errors.Of("a").Message, advice) {
		t.Errorf("the message does not say what to do: %s", b.Errors.Of("a").Message)
	}
	b.Must(b.Put("a", b.File("a.lua"))) // equivalent to the suggested command
	testenv.Until(b.T, "the conflict is resolved", func() bool { return b.Errors.Of("a").Kind == "" })
	b.Expect("a", "six")
	b.Save("a.lua", returns("seven"))
	b.Expect("a", "seven")
}

// TestBrokenFileIsReplaced checks that a save over HTTP replaces a file that never loaded, and that the object's log keeps the file's
// content. Later edits go live as usual.
func TestBrokenFileIsReplaced(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"))
	b.Save("a.lua", returns("two"))
	b.Expect("a", "two")
	for i, version := range []uint64{1, 3, 2} { // an older version, the newest version, then a rollback that precedes the watcher
		b.Save("a.lua", broken)
		if i < 2 {
			testenv.Until(b.T, "the script is refused", func() bool { return b.Errors.Of("a").Kind == sources.Refused })
		}
		_, err := b.RollBackTo("a", version)
		b.Must(err)
		want := b.Versions("a")[version-1]
		testenv.Until(b.T, "the file has the restored version", func() bool {
			return b.File("a.lua") == want && b.Errors.Of("a").Kind == ""
		})
	}
	if n := strings.Count(b.Entries("a"), `"code":"source_replaced"`); n != 3 || !strings.Contains(b.Entries("a"), `function GET( end`) {
		t.Errorf("the log has %d replaced sources, want 3:\n%s", n, b.Entries("a"))
	}
	b.Save("a.lua", returns("edit"))
	b.Expect("a", "edit")
	b.WantVersions("a", returns("one"), returns("two"), returns("one"), returns("two"), returns("edit"))
}

// TestRacingSaves saves over HTTP and edits the file concurrently. Every version must contain a source that was saved, no
// source may appear twice, the version numbers must be consecutive, and the file must match the newest version or be in conflict.
func TestRacingSaves(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("begin"))
	var both sync.WaitGroup
	const rounds = 60
	both.Go(func() {
		for i := range rounds {
			if err := b.Put("a", returns(fmt.Sprint("put ", i))); err != nil {
				t.Errorf("put %d: %v", i, err)
			}
			time.Sleep(7 * time.Millisecond)
		}
	})
	both.Go(func() {
		for i := range rounds / 10 {
			b.Save("a.lua", returns(fmt.Sprint("save ", i)))
			time.Sleep(3 * scriptdir.Quiet / 2)
		}
	})
	both.Wait()
	b.AwaitScan()
	all := b.Versions("a")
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
	testenv.Until(b.T, "the file matches the newest version or is in conflict", func() bool {
		return b.File("a.lua") == newest && b.Errors.Of("a").Kind == "" ||
			b.File("a.lua") != newest && b.Errors.Of("a").Kind == sources.Conflict
	})
	t.Logf("%d versions; %v", len(all), b.Errors.Of("a"))
}

// TestUnwrittenFile checks that a version that could not be written to its file is written at the next startup.
func TestUnwrittenFile(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"))
	b.Must(b.PutUnwritten("a", returns("two")))
	b.Must(b.PutUnwritten("made", returns("made")))
	b.Restart()
	for path, want := range map[string]string{"a.lua": returns("two"), "made.lua": returns("made")} {
		if got := b.File(path); got != want {
			t.Errorf("unexpected content of %s: %q", path, got)
		}
	}
	b.Expect("a", "two")
	b.Expect("made", "made")
	b.Restart()
	b.WantVersions("a", returns("one"), returns("two"))
	b.WantVersions("made", returns("made"))

	// Another program has written the file in the meantime.
	b.Must(b.PutUnwritten("a", returns("three")))
	b.Crash()
	b.Write("a.lua", returns("three"))
	b.Boot()
	b.Expect("a", "three")
	b.Save("a.lua", returns("four"))
	b.Expect("a", "four")
	b.WantVersions("a", returns("one"), returns("two"), returns("three"), returns("four"))
}

// TestPending checks that an edit stays pending until the edit can be stored.
func TestPending(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"))
	b.Down.Store(true)
	b.Save("a.lua", returns("two"))
	testenv.Until(b.T, "the edit is pending", func() bool { return b.Errors.Of("a").Kind == sources.Pending })
	b.Expect("a", "one")
	b.Down.Store(false)
	b.Expect("a", "two")
	testenv.Until(b.T, "nothing is pending", func() bool { return b.Errors.Of("a").Kind == "" })
	b.WantVersions("a", returns("one"), returns("two"))
}

// TestTwoFilesOneID checks that the second of two scripts with the same ID is skipped while the first exists.
func TestTwoFilesOneID(t *testing.T) {
	b := newWorkspace(t, "a_b.lua", returns("first"))
	b.Save("a/b.lua", returns("second"))
	testenv.Until(b.T, "the duplicate is logged", func() bool {
		return strings.Contains(b.Output.String(), "a_b.lua and a/b.lua both map to the object")
	})
	b.Expect("a_b", "first")
	b.Must(os.Remove(b.Path("a_b.lua")))
	b.Expect("a_b", "second")
	b.Must(os.Rename(b.Path("a/b.lua"), b.Path("a_b.lua"))) // move the file
	b.AwaitScan()
	b.Expect("a_b", "second")
	b.WantVersions("a_b", returns("first"), returns("second"), returns("second")) // a version includes its path
}

// TestModulesAreLive checks that a saved module goes live in all objects that use it, except objects that fail to load with the new
// module version.
func TestModulesAreLive(t *testing.T) {
	uses := func(more string) string {
		return "local m = require 'm'\n" + more + "\nfunction GET() return m.text end"
	}
	module := func(text string) string { return fmt.Sprintf("return { text = %q, old = true }", text) }
	b := newWorkspace(t, "lib/m.lua", module("one"), "a.lua", uses(""),
		"choosy.lua", uses("assert(m.old, 'too new')"), "plain.lua", returns("plain"))
	b.Expect("a", "one")
	b.Save("lib/m.lua", module("two"))
	t.Logf("a module was live after %v", b.Expect("a", "two"))
	b.Expect("choosy", "two")

	b.Save("lib/m.lua", "return { text = 'three' }")
	b.Expect("a", "three")
	testenv.Until(b.T, "choosy reports its error", func() bool { return strings.Contains(b.Errors.Of("choosy").Message, "too new") })
	b.Expect("choosy", "two")

	b.Save("lib/m.lua", "return {")
	testenv.Until(b.T, "a broken module is refused", func() bool { return b.Errors.Of("lib_m").Kind == sources.Refused })
	b.Expect("a", "three")

	b.Save("lib/m.lua", module("four"))
	b.Expect("a", "four")
	b.Expect("choosy", "four")
	testenv.Until(b.T, "the source error is cleared", func() bool {
		return b.Errors.Of("choosy").Kind == "" && b.Errors.Of("lib_m").Kind == ""
	})
	b.Must(os.Remove(b.Path("lib/m.lua")))
	testenv.Until(b.T, "the missing module is reported", func() bool {
		return strings.Contains(b.Errors.Of("a").Message, "there is no module")
	})
	b.Expect("a", "four")
	b.Save("lib/m.lua", module("five"))
	b.Expect("a", "five")
	testenv.Until(b.T, "the source errors are cleared", func() bool {
		return b.Errors.Of("a").Kind == "" && b.Errors.Of("choosy").Kind == ""
	})
	b.Must(os.Remove(b.Path("lib/m.lua")))
	testenv.Until(b.T, "the module is missing again", func() bool {
		return strings.Contains(b.Errors.Of("a").Message, "there is no module")
	})
	b.Save("lib/m.lua", module("five"))
	testenv.Until(b.T, "the unchanged module clears the source errors", func() bool {
		return b.Errors.Of("a").Kind == "" && b.Errors.Of("choosy").Kind == ""
	})

	b.Save("early.lua", "local late = require 'late'\nfunction GET() return late end")
	b.Expect("early", "source_invalid")
	b.Save("lib/late.lua", "return 'there'")
	b.Expect("early", "there")
	b.AwaitScan()
	b.WantVersions("early", "local late = require 'late'\nfunction GET() return late end")
	b.WantVersions("plain", returns("plain"))
	if n := len(b.Versions("a")); n != 5 {
		t.Errorf("a has %d versions, want 5: one for each module version that it loads with", n)
	}
	if n := len(b.Versions("choosy")); n != 4 {
		t.Errorf("choosy has %d versions, want 4", n)
	}
	b.Restart()
	b.Expect("a", "five")
	if n := len(b.Versions("a")); n != 5 {
		t.Errorf("a restart created %d versions of a", n-5)
	}
}

// TestFileInTheWay checks that a file that cannot be replaced is reported but does not block the new version, and that an unreadable
// file changes nothing.
func TestFileInTheWay(t *testing.T) {
	b := newWorkspace(t, "real/a.lua", returns("one"), "b.lua", returns("b"))
	b.Must(os.Symlink("real/a.lua", b.Path("link.lua")))
	b.Restart()
	b.Expect("link", "one")
	b.Must(b.Put("link", returns("two")))
	b.Expect("link", "two")
	if got := b.Errors.Of("link"); got.Kind != sources.Behind || !strings.Contains(got.Message, "link") {
		t.Errorf("unexpected source error %+v", got)
	}
	if got := b.File("real/a.lua"); got != returns("one") {
		t.Errorf("link target = %q, want it unchanged", got)
	}
	b.Restart()
	b.Expect("link", "two")
	b.Must(os.Remove(b.Path("link.lua")))
	testenv.Until(b.T, "a file replaces the link", func() bool {
		info, err := os.Lstat(b.Path("link.lua"))
		return err == nil && info.Mode().IsRegular() && b.Errors.Of("link").Kind == ""
	})
	b.WantVersions("link", returns("one"), returns("two"))
	b.WantVersions("real_a", returns("one"))

	b.Together(func() { // so that the watcher never reports the file as missing
		b.Must(os.Remove(b.Path("b.lua")))
		b.Must(os.Mkdir(b.Path("b.lua"), 0o755))
	})
	b.Must(os.WriteFile(b.Path("b.lua/x.lua"), []byte(returns("x")), 0o644))
	b.Expect("b.lua_x", "x")
	testenv.Until(b.T, "the folder is reported", func() bool { return strings.Contains(b.Errors.Of("b").Message, "regular") })
	b.Expect("b", "b")
}

// TestImported checks that a script file is written for a stored source that loads, but not for a non-Lua source that version 0.1.0
// has imported.
func TestImported(t *testing.T) {
	b := newWorkspace(t)
	ctx := t.Context()
	for object, text := range map[id.Object]string{"python": "def GET(): pass", "lua": returns("lua")} {
		path := "" // a version without a path is only history
		if object == "lua" {
			path = "lua.lua"
		}
		b.Must(b.Kernel.Publish(ctx, object, storage.Version{
			Number: 1, Path: path, Time: time.Now(), Hash: storage.Hash([]byte(text)), Text: []byte(text),
		}))
	}
	for range 2 {
		b.Restart()
		b.Expect("lua", "lua")
		b.Expect("python", "not_found")
		if _, err := os.Stat(b.Path("python.lua")); err == nil {
			t.Fatal("a Python source was written as a script")
		}
	}
	b.Save("python.lua", returns("now Lua"))
	b.Expect("python", "now Lua")
	b.WantVersions("python", "def GET(): pass", returns("now Lua"))
}

// TestPublishRestoresObject checks that saving any source, even the previous source, puts an object whose file was removed back into
// service.
func TestPublishRestoresObject(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"))
	b.AwaitScan()
	for _, text := range []string{returns("one"), returns("two")} {
		b.Must(os.Remove(b.Path("a.lua")))
		b.Expect("a", "not_found")
		b.Must(b.Put("a", text))
		b.AwaitScan()
		if got := b.File("a.lua"); got != text {
			t.Errorf("file = %q, want %q", got, text)
		}
		if _, err := b.Find("a"); err != nil {
			t.Error(err)
		}
	}
	b.Expect("a", "two")
	b.WantVersions("a", returns("one"), returns("two"))
}

// TestSaveThatIsNotStored checks that a save that storage rejects leaves nothing behind, and does not undo a concurrent edit of the
// file.
func TestSaveThatIsNotStored(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "b.lua", returns("one"))
	b.AwaitScan()
	full := errs.New(errs.Unavailable, "", "The disk is full.")
	b.Before.Store(new(hook(func(batch []storage.Commit) error { return full })))
	for _, object := range []id.Object{"a", "made"} {
		if err := b.Put(object, returns("two")); !errs.Is(err, errs.Unavailable) {
			t.Errorf("rejected save: got %v, want Unavailable", err)
		}
	}
	b.Before.Store(onSave("b", func(storage.Commit) error { b.Save("b.lua", returns("three")); return full }))
	if err := b.Put("b", returns("two")); !errs.Is(err, errs.Unavailable) {
		t.Errorf("rejected save: got %v, want Unavailable", err)
	}
	b.Before.Store(nil)
	b.Expect("b", "three")
	for range 2 {
		b.AwaitScan()
		b.Expect("a", "one")
		b.WantGone("made")
		b.WantVersions("a", returns("one"))
		b.WantVersions("b", returns("one"), returns("three"))
		if got := b.File("a.lua"); got != returns("one") {
			t.Errorf("unexpected file content %q", got)
		}
		b.Restart()
	}
}

// TestCallsEndOnTheirVersion checks that a call in progress finishes on the version that it started with.
func TestCallsEndOnTheirVersion(t *testing.T) {
	b := newWorkspace(t, "a.lua", "function GET() local began = time.now() while time.now() - began < 1 do end return 'one' end")
	responses := make(chan string, 1)
	go func() { responses <- b.Get("a") }()
	b.Save("a.lua", returns("two"))
	b.Expect("a", "two")
	if got := <-responses; got != "one" {
		t.Errorf("the call in progress returned %q, want one", got)
	}
}

// TestSaveIsOneCommit checks that a save stores the version in one commit, and writes the file afterward.
func TestSaveIsOneCommit(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"))
	b.AwaitScan()
	for _, object := range []id.Object{"a", "made"} {
		before := b.Info(object)
		b.Before.Store(onSave(object, func(storage.Commit) error {
			if path := string(object) + ".lua"; b.HasFile(path) && b.File(path) == returns("two") {
				t.Errorf("%s was written before the commit", path)
			}
			return nil
		}))
		b.Must(b.Put(object, returns("two")))
		b.WantFile(string(object)+".lua", returns("two"))
		if now := b.Info(object); now.Sequence != before.Sequence+1 || now.Head != before.Head+1 {
			t.Errorf("info after a save = %+v, before %+v; want one more commit and version", now, before)
		}
		if got := b.Get(object); got != "two" {
			t.Errorf("GET = %q, want two", got)
		}
	}
}

// TestSaveWithUnknownOutcome checks that a save with an unknown outcome goes live and reaches the file if it was stored, and that it
// does not disturb a later save.
func TestSaveWithUnknownOutcome(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "b.lua", returns("one"), "c.lua", returns("one"))
	b.AwaitScan()
	unknown := errs.New(errs.Unknown, "", "The storage died.")
	failing := func(storage.Commit) error { return unknown }
	for object, when := range map[id.Object]interface{ Store(*hook) }{"a": &b.Before, "b": &b.After} {
		when.Store(onSave(object, failing))
		if err := b.Put(object, returns("two")); !errs.Is(err, errs.Unknown) {
			t.Errorf("unacknowledged save: got %v, want Unknown", err)
		}
		when.Store(nil)
	}
	b.Expect("b", "two")
	b.WantVersions("b", returns("one"), returns("two"))
	testenv.Until(b.T, "the file is up to date", func() bool { return b.File("b.lua") == returns("two") })
	b.WantVersions("a", returns("one"))
	b.WantFile("a.lua", returns("one"))
	for _, object := range []id.Object{"c", "made"} {
		b.Before.Store(onSave(object, failing))
		if err := b.Put(object, returns("two")); !errs.Is(err, errs.Unknown) {
			t.Errorf("unacknowledged save: got %v, want Unknown", err)
		}
		b.Before.Store(nil)
		b.Must(b.Put(object, returns("three")))
		b.AwaitScan()
		b.Expect(object, "three")
		if got := b.Errors.Of(object); got.Kind != "" || b.File(string(object)+".lua") != returns("three") {
			t.Errorf("file = %q, source error = %+v", b.File(string(object)+".lua"), got)
		}
	}
}
