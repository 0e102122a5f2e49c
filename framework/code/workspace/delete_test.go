package workspace_test

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/workspace/workspacetest"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestDelete checks that nothing remains of a deleted object except its version numbering, even after a restart, and that a
// new object with the same ID starts empty.
func TestDelete(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "b.lua", returns("b"), "lib/m.lua", "return {}")
	b.AwaitScan()
	b.Must(b.Put("a", returns("two")))
	b.Must(b.DeleteObject("a"))
	b.WantGone("a")
	b.Restart()
	b.WantGone("a")
	b.Save("a.lua", returns("three"))
	b.Expect("a", "three")
	b.WantIncarnation("a", 3, returns("three"))
	b.Must(b.DeleteObject("a"))
	b.Must(b.Put("a", returns("two")))
	b.Expect("a", "two")
	b.WantIncarnation("a", 4, returns("two"))
	if got := b.File("a.lua"); got != returns("two") {
		t.Errorf("unexpected file content %q", got)
	}
	b.Restart()
	b.Expect("a", "two")

	b.Must(b.DeleteObject("a"))
	b.Save("a.lua", broken) // there is no older version to fall back to
	b.Expect("a", "source_invalid")
	b.Restart()
	b.Expect("a", "source_invalid")
	b.Must(b.DeleteObject("a"))
	b.WantGone("a")

	b.Must(os.Remove(b.Path("b.lua")))
	b.Expect("b", "not_found")
	b.Must(b.DeleteObject("b")) // the object's data still exists
	b.Restart()
	for object, want := range map[id.Object]errs.Kind{
		"b": errs.NotFound, "a": errs.NotFound, "none": errs.NotFound, "lib_n": errs.NotFound,
	} {
		if err := b.DeleteObject(object); !errs.Is(err, want) {
			t.Errorf("deleting %s: got %v, want kind %v", object, err, want)
		}
	}
	b.Save("b.lua", returns("again"))
	b.Expect("b", "again")
	b.WantIncarnation("b", 2, returns("again"))
	if err := b.Delete(t.Context(), "b", storage.Hash([]byte(returns("b")))); !errs.Is(err, errs.Precondition) {
		t.Errorf("deleting with an outdated hash: got %v, want Precondition", err)
	}
	b.Must(b.Delete(t.Context(), "b", storage.Hash([]byte(returns("again")))))
	b.WantGone("b")
}

// TestDeleteWithSourceError checks that a deletion removes the file regardless of the file's content, and that another script with
// the same ID then takes over.
func TestDeleteWithSourceError(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"))
	b.Save("a.lua", broken)
	testenv.Until(b.T, "the script is refused", func() bool { return b.Errors.Of("a").Kind == sources.Refused })
	b.Must(b.DeleteObject("a"))
	b.WantGone("a")
	if got := b.Errors.Of("a"); got.Kind != "" {
		t.Errorf("the source error remains: %+v", got)
	}

	b.Save("c_d.lua", returns("first"))
	b.Expect("c_d", "first")
	b.Save("c/d.lua", returns("second"))
	testenv.Until(b.T, "the duplicate is logged", func() bool {
		return strings.Contains(b.Output.String(), "c_d.lua and c/d.lua both map to the object")
	})
	b.Must(b.DeleteObject("c_d"))
	b.Expect("c_d", "second")
	b.WantIncarnation("c_d", 2, returns("second"))

	b.Must(os.Symlink("d.lua", b.Path("c/link.lua")))
	b.Expect("c_link", "second")
	b.Must(b.DeleteObject("c_link"))
	b.Expect("c_link", "not_found")
	if got := b.File("c/d.lua"); got != returns("second") {
		t.Errorf("link target = %q, want it unchanged", got)
	}

	b.Must(os.Remove(b.Path("c/d.lua")))
	b.Must(os.Mkdir(b.Path("c/d.lua"), 0o755))
	b.Must(b.DeleteObject("c_d"))
	b.AwaitScan()
	b.Expect("c_d", "not_found")
	if !b.HasFile("c/d.lua") {
		t.Error("a folder in place of the file was removed")
	}
}

// TestDeleteWhileStopping checks that a deletion that arrives during shutdown completes, although the files are no longer watched.
func TestDeleteWhileStopping(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"))
	b.AwaitScan()
	b.Pause()
	deleted := make(chan error, 1)
	go func() { deleted <- b.DeleteObject("a") }()
	testenv.Until(b.T, "the deletion returns", func() bool { return len(deleted) > 0 })
	b.Must(<-deleted)
	b.WantGone("a")
}

// TestKilledWhileDeleting checks that a deletion is atomic across a crash.
func TestKilledWhileDeleting(t *testing.T) {
	b := newWorkspace(t, "gone.lua", returns("gone"), "saved.lua", returns("old"))
	crashWhileDeleting(b, "gone")
	b.Boot()
	b.WantGone("gone")
	b.Restart()
	b.WantGone("gone")

	crashWhileDeleting(b, "saved") // the file is saved again before the restart
	b.Save("saved.lua", returns("new"))
	b.Boot()
	b.Expect("saved", "new")
	b.WantIncarnation("saved", 2, returns("new"))
}

// TestSavedWhileDeleting checks that a script that is saved during a deletion becomes a new object.
func TestSavedWhileDeleting(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "b.lua", returns("b"))
	b.Before.Store(new(hook(func(batch []storage.Commit) error {
		if batch[0].Incarnation == 2 && batch[0].Object == "a" && batch[0].Version == nil {
			b.Save("a.lua", returns("two"))
		}
		return nil
	})))
	b.Must(b.DeleteObject("a"))
	b.Expect("a", "two")
	b.AwaitScan()
	b.WantIncarnation("a", 2, returns("two"))

	var once sync.Once
	b.Before.Store(new(hook(func(batch []storage.Commit) error {
		if batch[0].Object == "b" {
			once.Do(func() {
				b.Save("b.lua", returns("b2"))
				testenv.Until(b.T, "the watcher has seen the file", func() bool { return b.Workspace.HasSeen("b.lua") })
			})
		}
		return nil
	})))
	b.Must(b.DeleteObject("b")) // holds the lock, so the watcher cannot read the file
	b.Expect("b", "b2")
	b.AwaitScan()
	if got := b.File("b.lua"); got != returns("b2") {
		t.Errorf("unexpected file content %q", got)
	}
	b.Restart()
	b.Expect("a", "two")
	b.Expect("b", "b2")
}

// TestDeletionThatIsNotStored checks that a deletion that storage rejects changes nothing, and that an unknown outcome is resolved
// later.
func TestDeletionThatIsNotStored(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "b.lua", returns("b"), "c.lua", returns("c"))
	b.AwaitScan()
	failing := func(object id.Object) *hook {
		return new(hook(func(batch []storage.Commit) error {
			if batch[0].Object == object && batch[0].Incarnation == 2 {
				return errs.New(errs.Unavailable, "", "not now")
			}
			return nil
		}))
	}
	b.Before.Store(failing("a"))
	if err := b.DeleteObject("a"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("rejected deletion: got %v, want Unavailable", err)
	}
	if got := b.Get("a"); got != "one" {
		t.Errorf("GET = %s, want one", got)
	}
	if got := b.File("a.lua"); got != returns("one") {
		t.Errorf("unexpected file content %q", got)
	}
	b.AwaitScan()
	newest := workspacetest.LostVersion{Object: "a", Number: b.Info("a").Head}
	b.Lost.Store(newest, errs.New(errs.Unavailable, "storage_down", "not now"))
	b.Down.Store(true)
	if err := b.DeleteObject("a"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("deletion while storage is down: got %v, want Unavailable", err)
	}
	b.Down.Store(false)
	b.Lost.Delete(newest)
	b.AwaitScan()
	b.Expect("a", "one")
	b.WantVersions("a", returns("one"))

	b.Must(os.Remove(b.Path("c.lua")))
	b.Expect("c", "not_found")
	b.Before.Store(failing("c"))
	if err := b.DeleteObject("c"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("rejected deletion: got %v, want Unavailable", err)
	}
	b.AwaitScan()
	b.WantGone("c") // the script was removed on purpose, so it is not restored

	b.Before.Store(nil)
	b.After.Store(failing("b"))
	if err := b.DeleteObject("b"); !errs.Is(err, errs.Unknown) {
		t.Errorf("unacknowledged deletion: got %v, want Unknown", err)
	}
	b.AwaitNoFile("b.lua")
	b.WantGone("b")
	b.After.Store(nil)
	b.Must(b.Put("b", returns("again")))
	b.WantIncarnation("b", 2, returns("again"))
}

// TestRacingDeletions runs saves over HTTP, file edits, deletions and calls concurrently. The object must exist if and only if its file
// exists, and no version number may be used twice. An edit that loses to a save over HTTP remains in conflict.
func TestRacingDeletions(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("begin"))
	var all sync.WaitGroup
	var mu sync.Mutex
	numbers := map[uint64]int{}
	const rounds = 40
	all.Go(func() {
		for i := range rounds {
			done, err := b.Publish(t.Context(), sources.Publication{Object: "a", Text: []byte(returns(fmt.Sprint("put ", i)))})
			if err != nil {
				t.Errorf("put %d: %v", i, err)
			}
			mu.Lock()
			numbers[done.Version]++
			mu.Unlock()
		}
	})
	all.Go(func() {
		for range rounds {
			if err := b.DeleteObject("a"); err != nil && !errs.Is(err, errs.NotFound) {
				t.Errorf("deletion: %v", err)
			}
		}
	})
	all.Go(func() {
		for i := range rounds / 4 {
			b.Save("a.lua", returns(fmt.Sprint("save ", i)))
		}
	})
	all.Go(func() {
		for range rounds * 10 {
			got := b.Get("a")
			if got != "not_found" && !strings.HasPrefix(got, "put ") && !strings.HasPrefix(got, "save ") && got != "begin" {
				t.Errorf("unexpected response %q", got)
			}
		}
	})
	all.Wait()
	b.AwaitScan()
	for n, times := range numbers {
		if times > 1 {
			t.Errorf("version %d was created %d times", n, times)
		}
	}
	check := func() {
		t.Helper()
		testenv.Until(b.T, "the object and its file agree", func() bool {
			text, err := os.ReadFile(b.Path("a.lua"))
			s, missing := b.Find("a")
			if err != nil || missing != nil {
				return os.IsNotExist(err) && missing != nil
			}
			problem := b.Errors.Of("a")
			return string(text) == string(s.Text) ||
				problem.Kind == sources.Conflict && problem.Hash == storage.Hash(text) && strings.Contains(string(text), "save ")
		})
	}
	check()
	info := b.Info("a")
	b.Restart()
	check()
	now := b.Info("a")
	now.Sequence, now.Position = info.Sequence, info.Position // each startup adds a conflict entry to the object's log
	if now != info {
		t.Errorf("after a restart: info = %+v, want %+v", now, info)
	}
	b.Must(b.Put("a", returns("at last")))
	b.Expect("a", "at last")
	b.Must(b.DeleteObject("a"))
	b.WantGone("a")
}

// crashWhileDeleting crashes after a deletion is stored, but before the file is removed.
func crashWhileDeleting(b *fixture, object id.Object) {
	b.T.Helper()
	b.Pause()
	b.Must(b.Kernel.Delete(b.T.Context(), object))
	b.Crash()
}

// TestRemovalLogsAnUnsavedEdit checks that a deployment that removes a script does not lose an edit that was never stored.
func TestRemovalLogsAnUnsavedEdit(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"))
	b.Save("a.lua", broken)
	testenv.Until(b.T, "the script is refused", func() bool { return b.Errors.Of("a").Kind == sources.Refused })
	b.Must(b.TakeOut("a.lua"))
	b.WantGone("a")
	if got := b.Entries("a"); !strings.Contains(got, "function GET( end") {
		t.Errorf("the log lacks the content of the removed file:\n%s", got)
	}
}

// TestFailedRemovalStrandsNothing checks that the station warns of stranded jobs only for the attempt that removes the script.
func TestFailedRemovalStrandsNothing(t *testing.T) {
	b := newWorkspace(t, "a.lua", `function GET() schedule.after(3600, "f") return "ok" end function f() end`, "b.lua", returns("b"))
	b.WantServed("a", "ok")
	b.Before.Store(new(hook(func(batch []storage.Commit) error {
		if batch[0].Object != reserved.Prefix+"scripts" {
			return nil
		}
		b.Before.Store(nil)
		return errs.New(errs.Unavailable, "", "Storage is down.")
	})))
	b.Must(os.Remove(b.Path("a.lua")))
	testenv.Until(b.T, "the script is removed", func() bool { return b.PathOf("a") == "" })
	b.AwaitScan()
	if n := strings.Count(b.Output.String(), "1 waiting job cannot run"); n != 1 {
		t.Errorf("got %d warnings, want 1", n)
	}
}
