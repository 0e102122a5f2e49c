package sources

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

func (b *fixture) deleteObject(object id.Object) error {
	return b.Delete(b.t.Context(), object, "")
}

// wantIncarnation checks the sources of an object's current incarnation, and that no version number is lower than "first".
func (b *fixture) wantIncarnation(object id.Object, first uint64, want ...string) {
	b.t.Helper()
	list, err := b.Store.Versions(b.t.Context(), storage.VersionsQuery{Object: object, Limit: storage.MaxPage})
	b.must(err)
	if n := len(list); n == 0 || list[n-1].Number < first {
		b.t.Fatalf("versions of %s = %+v, want numbers of at least %d", object, list, first)
	}
	var texts []string
	for _, row := range slices.Backward(list) {
		v, err := b.Store.Version(b.t.Context(), object, row.Number)
		b.must(err)
		texts = append(texts, string(v.Text))
	}
	if d := cmp.Diff(want, texts); d != "" {
		b.t.Errorf("versions of %s starting at %d (-want +got):\n%s\n%s", object, first, d, b.log)
	}
}

// wantGone checks that an object, its file and any staging file are gone.
func (b *fixture) wantGone(object id.Object) {
	b.t.Helper()
	b.expect(object, "not_found")
	entries, err := os.ReadDir(b.dir)
	b.must(err)
	for _, e := range entries {
		if strings.Contains(e.Name(), string(object)+".lua") {
			b.t.Errorf("%s still has the file %s", object, e.Name())
		}
	}
}

// TestDelete checks that nothing remains of a deleted object except its version numbering, even after a restart, and that a
// new object with the same ID starts empty.
func TestDelete(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"), "b.lua", returns("b"), "lib/m.lua", "return {}")
	b.settle()
	b.must(b.put("a", returns("two")))
	b.must(b.deleteObject("a"))
	b.wantGone("a")
	b.restart()
	b.wantGone("a")
	b.save("a.lua", returns("three"))
	b.expect("a", "three")
	b.wantIncarnation("a", 3, returns("three"))
	b.must(b.deleteObject("a"))
	b.must(b.put("a", returns("two")))
	b.expect("a", "two")
	b.wantIncarnation("a", 4, returns("two"))
	if got := b.file("a.lua"); got != returns("two") {
		t.Errorf("unexpected file content %q", got)
	}
	b.restart()
	b.expect("a", "two")

	b.must(b.deleteObject("a"))
	b.save("a.lua", broken) // there is no older version to fall back to
	b.expect("a", "source_invalid")
	b.restart()
	b.expect("a", "source_invalid")
	b.must(b.deleteObject("a"))
	b.wantGone("a")

	b.must(os.Remove(b.path("b.lua")))
	b.expect("b", "not_found")
	b.must(b.deleteObject("b")) // the object's data still exists
	b.restart()
	for object, want := range map[id.Object]errs.Kind{
		"b": errs.NotFound, "a": errs.NotFound, "none": errs.NotFound, "lib_n": errs.NotFound,
	} {
		if err := b.deleteObject(object); !errs.Is(err, want) {
			t.Errorf("deleting %s: got %v, want kind %v", object, err, want)
		}
	}
	b.save("b.lua", returns("again"))
	b.expect("b", "again")
	b.wantIncarnation("b", 2, returns("again"))
	if err := b.Delete(t.Context(), "b", storage.Hash([]byte(returns("b")))); !errs.Is(err, errs.Precondition) {
		t.Errorf("deleting with an outdated hash: got %v, want Precondition", err)
	}
	b.must(b.Delete(t.Context(), "b", storage.Hash([]byte(returns("again")))))
	b.wantGone("b")
}

// TestDeleteWithSourceError checks that a deletion removes the file regardless of the file's content, and that another script with
// the same ID then takes over.
func TestDeleteWithSourceError(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"))
	b.save("a.lua", broken)
	b.until("the script is refused", func() bool { return b.storedError("a").Kind == Refused })
	b.must(b.deleteObject("a"))
	b.wantGone("a")
	if got := b.storedError("a"); got.Kind != "" {
		t.Errorf("the source error remains: %+v", got)
	}

	b.save("c_d.lua", returns("first"))
	b.expect("c_d", "first")
	b.save("c/d.lua", returns("second"))
	b.until("the duplicate is logged", func() bool {
		return strings.Contains(b.log.String(), "c_d.lua and c/d.lua both map to the object")
	})
	b.must(b.deleteObject("c_d"))
	b.expect("c_d", "second")
	b.wantIncarnation("c_d", 2, returns("second"))

	b.must(os.Symlink("d.lua", b.path("c/link.lua")))
	b.expect("c_link", "second")
	b.must(b.deleteObject("c_link"))
	b.expect("c_link", "not_found")
	if got := b.file("c/d.lua"); got != returns("second") {
		t.Errorf("link target = %q, want it unchanged", got)
	}

	b.must(os.Remove(b.path("c/d.lua")))
	b.must(os.Mkdir(b.path("c/d.lua"), 0o755))
	if err := b.deleteObject("c_d"); errs.From(err).CodeOf() != "file_not_removable" {
		t.Errorf("folder in place of the file: got %v, want file_not_removable", err)
	}
	b.settle()
	b.expect("c_d", "second")
}

// TestDeleteWhileStopping checks that a deletion that arrives during shutdown completes, although the files are no longer watched.
func TestDeleteWhileStopping(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"))
	b.settle()
	b.stop()
	began := time.Now()
	b.must(b.deleteObject("a"))
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("the deletion took %v", took)
	}
}

// crashWhileDeleting starts deleting an object and crashes just before or just after the deletion is stored.
func (b *fixture) crashWhileDeleting(object id.Object, stored bool) {
	b.t.Helper()
	path := string(object) + ".lua"
	b.stop() // the watcher would restore the file, because this simulated deletion does not hold the lock
	at, info := location{object: object, path: path}, b.info(object)
	b.must(b.markDeleting(b.t.Context(), at, info))
	b.must(b.removeSeen(b.t.Context(), at, info))
	if stored {
		b.must(b.Kernel.Delete(b.t.Context(), object))
	}
	b.end()
	if _, err := os.Stat(b.path(path)); !errors.Is(err, os.ErrNotExist) {
		b.t.Fatalf("the file still exists: %v", err)
	}
}

// TestKilledWhileDeleting checks that a deletion is atomic across a crash.
func TestKilledWhileDeleting(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"), "gone.lua", returns("gone"), "b.lua", returns("b"), "saved.lua", returns("old"))
	b.crashWhileDeleting("a", false)
	b.start()
	b.expect("a", "one")
	b.wantVersions("a", returns("one"), returns("one"))
	if got := b.file("a.lua"); got != returns("one") {
		t.Errorf("unexpected file content %q", got)
	}

	b.crashWhileDeleting("gone", true)
	b.start()
	b.wantGone("gone")
	b.restart()
	b.wantGone("gone")

	b.crashWhileDeleting("saved", true) // the file is saved again before the restart
	b.save("saved.lua", returns("new"))
	b.start()
	b.expect("saved", "new")
	b.wantIncarnation("saved", 2, returns("new"))

	b.crashWhileDeleting("b", false)
	b.save("b.lua", returns("newer"))
	b.start()
	b.expect("b", "newer")
	b.wantVersions("b", returns("b"), returns("b"), returns("newer"))
}

// TestSavedWhileDeleting checks that a script that is saved during a deletion becomes a new object.
func TestSavedWhileDeleting(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"), "b.lua", returns("b"))
	b.before.Store(new(hook(func(batch []storage.Commit) error {
		if batch[0].Incarnation == 2 && batch[0].Object == "a" && batch[0].Version == nil {
			b.save("a.lua", returns("two"))
		}
		return nil
	})))
	b.must(b.deleteObject("a"))
	b.expect("a", "two")
	b.settle()
	b.wantIncarnation("a", 2, returns("two"))

	var once sync.Once
	b.before.Store(new(hook(func(batch []storage.Commit) error {
		if batch[0].Object == "b" {
			once.Do(func() {
				b.save("b.lua", returns("b2"))
				b.until("the file has settled", func() bool { _, err := b.Folder.Read("b.lua"); return err == nil })
			})
		}
		return nil
	})))
	b.must(b.deleteObject("b")) // holds the lock, so the watcher cannot read the file
	b.expect("b", "b2")
	b.settle()
	if got := b.file("b.lua"); got != returns("b2") {
		t.Errorf("unexpected file content %q", got)
	}
	b.restart()
	b.expect("a", "two")
	b.expect("b", "b2")
}

// TestDeletionThatIsNotStored checks that a deletion that storage rejects changes nothing, and that an unknown outcome is resolved
// later.
func TestDeletionThatIsNotStored(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"), "b.lua", returns("b"), "c.lua", returns("c"))
	b.settle()
	failing := func(object id.Object) *hook {
		return new(hook(func(batch []storage.Commit) error {
			if batch[0].Object == object && batch[0].Incarnation == 2 {
				return errs.New(errs.Unavailable, "", "not now")
			}
			return nil
		}))
	}
	b.before.Store(failing("a"))
	if err := b.deleteObject("a"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("rejected deletion: got %v, want Unavailable", err)
	}
	if got := b.get("a"); got != "one" {
		t.Errorf("GET = %s, want one", got)
	}
	b.until("the file is restored", func() bool { _, err := os.Stat(b.path("a.lua")); return err == nil })
	if got := b.file("a.lua"); got != returns("one") {
		t.Errorf("unexpected file content %q", got)
	}
	b.settle()
	newest := lostVersion{"a", b.info("a").Head}
	b.lost.Store(newest, errs.New(errs.Unavailable, "storage_down", "not now"))
	b.down.Store(true)
	if err := b.deleteObject("a"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("deletion while storage is down: got %v, want Unavailable", err)
	}
	b.down.Store(false)
	b.lost.Delete(newest)
	b.settle()
	b.expect("a", "one")
	b.wantVersions("a", returns("one"), returns("one"))

	b.must(os.Remove(b.path("c.lua")))
	b.expect("c", "not_found")
	b.before.Store(failing("c"))
	if err := b.deleteObject("c"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("rejected deletion: got %v, want Unavailable", err)
	}
	b.settle()
	b.wantGone("c") // the script was removed on purpose, so it is not restored

	b.before.Store(nil)
	b.after.Store(failing("b"))
	if err := b.deleteObject("b"); !errs.Is(err, errs.Unknown) {
		t.Errorf("unacknowledged deletion: got %v, want Unknown", err)
	}
	b.wantGone("b")
	b.after.Store(nil)
	b.must(b.put("b", returns("again")))
	b.wantIncarnation("b", 2, returns("again"))
}

// TestRacingDeletions runs saves over HTTP, file edits, deletions and calls concurrently. The object must exist if and only if its file
// exists, and no version number may be used twice. An edit that loses to a save over HTTP remains in conflict.
func TestRacingDeletions(t *testing.T) {
	b := newFixture(t, "a.lua", returns("begin"))
	var all sync.WaitGroup
	var mu sync.Mutex
	numbers := map[uint64]int{}
	const rounds = 40
	all.Go(func() {
		for i := range rounds {
			done, err := b.Publish(t.Context(), Publication{Object: "a", Text: []byte(returns(fmt.Sprint("put ", i)))})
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
			if err := b.deleteObject("a"); err != nil && !errs.Is(err, errs.NotFound) {
				t.Errorf("deletion: %v", err)
			}
		}
	})
	all.Go(func() {
		for i := range rounds / 4 {
			b.save("a.lua", returns(fmt.Sprint("save ", i)))
		}
	})
	all.Go(func() {
		for range rounds * 10 {
			got := b.get("a")
			if got != "not_found" && !strings.HasPrefix(got, "put ") && !strings.HasPrefix(got, "save ") && got != "begin" {
				t.Errorf("unexpected response %q", got)
			}
		}
	})
	all.Wait()
	b.settle()
	for n, times := range numbers {
		if times > 1 {
			t.Errorf("version %d was created %d times", n, times)
		}
	}
	check := func() {
		t.Helper()
		b.until("the object and its file agree", func() bool {
			text, err := os.ReadFile(b.path("a.lua"))
			s, missing := b.Find("a")
			if err != nil || missing != nil {
				return os.IsNotExist(err) && missing != nil
			}
			problem := b.storedError("a")
			return string(text) == string(s.Text) ||
				problem.Kind == Conflict && problem.Hash == storage.Hash(text) && strings.Contains(string(text), "save ")
		})
	}
	check()
	info := b.info("a")
	b.restart()
	check()
	now := b.info("a")
	now.Sequence, now.Position = info.Sequence, info.Position // each startup adds a conflict entry to the object's log
	if now != info {
		t.Errorf("after a restart: info = %+v, want %+v", now, info)
	}
	b.must(b.put("a", returns("at last")))
	b.expect("a", "at last")
	b.must(b.deleteObject("a"))
	b.wantGone("a")
}

// TestCallsWhileDeleting checks that a call in progress finishes normally, and that the call's writes are deleted with the object.
func TestCallsWhileDeleting(t *testing.T) {
	b := newFixture(t, "a.lua", "function GET() state.set('n', 1) return 'done' end")
	b.settle()
	entered, leave := make(chan struct{}), make(chan struct{})
	b.before.Store(new(hook(func(batch []storage.Commit) error {
		if batch[0].Object == "a" && len(batch[0].State) > 0 {
			close(entered)
			<-leave
		}
		return nil
	})))
	responses, deleted := make(chan string, 1), make(chan error, 1)
	go func() { responses <- b.get("a") }()
	<-entered
	go func() { deleted <- b.deleteObject("a") }()
	b.until("the deletion waits", func() bool {
		free := b.locks.of("a").TryLock()
		if free {
			b.locks.of("a").Unlock()
		}
		return !free
	})
	close(leave)
	if got, err := <-responses, <-deleted; got != "done" || err != nil {
		t.Errorf("call = %q, deletion error %v; want done, nil", got, err)
	}
	b.must(b.put("a", "function GET() return tostring(state.get('n')) end"))
	b.expect("a", "nil")
}
