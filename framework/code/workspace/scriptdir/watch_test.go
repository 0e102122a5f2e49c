package scriptdir

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/fsnotify/fsnotify"
	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/sdk/testenv"
)

// watcher is a watched folder that records what Watch reports.
type watcher struct {
	t      *testing.T
	dir    string
	folder *Folder
	log    lockedLog

	mu    sync.Mutex
	texts map[string][]string // the contents read for each path; "-" if the file was missing
}

type lockedLog struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// watch creates a folder with the given files and starts watching it. Each file's content is its own path.
func watch(t *testing.T, prepare func(*Folder), names ...string) *watcher {
	t.Helper()
	testenv.Parallel(t)
	w := &watcher{t: t, dir: t.TempDir(), texts: map[string][]string{}}
	for _, name := range names {
		w.write(name, name)
	}
	var err error
	w.folder, err = OpenFolder(w.dir, slog.New(slog.NewTextHandler(&w.log, nil)))
	w.must(err)
	_, err = w.folder.All()
	w.must(err)
	run := w.folder.Watch
	if prepare != nil {
		prepare(w.folder)
		run = w.folder.watch // no file system events, except those that prepare sets up
	}
	ctx, stop := context.WithCancel(t.Context())
	var ended sync.WaitGroup
	ended.Go(func() {
		run(ctx, func(names []string) {
			for _, name := range names {
				w.read(name)
			}
		})
	})
	t.Cleanup(func() {
		stop()
		ended.Wait()
		if err := w.folder.Close(); err != nil {
			t.Error(err)
		}
	})
	// Once a script has been reported, the watcher is known to be running.
	w.write("ready/ready.lua", "ready")
	w.expect("ready/ready.lua", "ready")
	return w
}

func (w *watcher) read(name string) {
	s, err := w.folder.Read(name)
	switch {
	case err == nil:
	case errors.Is(err, fs.ErrNotExist):
		s.Text = []byte("-")
	case errors.Is(err, ErrChanging):
		return
	default:
		s.Text = []byte(err.Error())
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.texts[name] = append(w.texts[name], string(s.Text))
}

func (w *watcher) path(name string) string { return filepath.Join(w.dir, name) }

func (w *watcher) write(name, text string) {
	w.t.Helper()
	w.must(os.MkdirAll(filepath.Dir(w.path(name)), 0o755))
	w.must(os.WriteFile(w.path(name), []byte(text), 0o644))
}

// save replaces a file by renaming, as most editors do.
func (w *watcher) save(name, text string) {
	w.t.Helper()
	w.write(name+"~", text)
	w.must(os.Rename(w.path(name+"~"), w.path(name)))
}

func (w *watcher) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *watcher) reported(name string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]string(nil), w.texts[name]...)
}

// expect waits until text is the last reported content of a file, and returns how long that took.
func (w *watcher) expect(name, text string) time.Duration {
	w.t.Helper()
	began := time.Now()
	for time.Since(began) < time.Minute {
		if all := w.reported(name); len(all) > 0 && all[len(all)-1] == text {
			return time.Since(began)
		}
		time.Sleep(time.Millisecond)
	}
	w.t.Fatalf("%s was reported as %q, want %q last\n%s", name, w.reported(name), text, w.log.String())
	return 0
}

// expectOneReport saves a file in several steps and checks that only the final content is reported. A busy machine may stall for longer
// than Quiet between two steps, so the test fails only after five attempts.
func (w *watcher) expectOneReport(what, name string, save func(n int) (text string)) {
	w.t.Helper()
	for n := 1; ; n++ {
		before := len(w.reported(name))
		text := save(n)
		w.expect(name, text)
		d := cmp.Diff([]string{text}, w.reported(name)[before:])
		if d == "" {
			return
		}
		if n == 5 {
			w.t.Errorf("%s (-want +got):\n%s", what, d)
			return
		}
	}
}

// TestTogether checks that files that change together are reported together once all have settled, that a single file does not wait for
// a group, and that a constantly changing file does not block the others.
func TestTogether(t *testing.T) {
	dir := t.TempDir()
	f := listed(t, dir)
	at := time.Unix(100, 0)
	ms := func(n int) time.Time { return at.Add(time.Duration(n) * time.Millisecond) }
	change := func(name string, n int) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := errors.Join(os.WriteFile(path, []byte("text"), 0o600), os.Chtimes(path, ms(n), ms(n))); err != nil {
			t.Fatal(err)
		}
		at, err := f.stat(name)
		if err != nil {
			t.Fatal(err)
		}
		f.note(name, at, ms(n))
	}
	expect := func(now int, next int, want ...string) {
		t.Helper()
		paths, at := f.changed(ms(now))
		if d := cmp.Diff(want, paths); d != "" || next == 0 != at.IsZero() || next > 0 && !at.Equal(ms(next)) {
			t.Errorf("after %d: %q, next %v; want %q, %d", now, paths, at, want, next)
		}
	}
	expect(0, 0)
	change("alone", 0)
	expect(99, 100)
	expect(100, 0, "alone")

	change("a", 200)
	change("b", 290)
	f.file("again").again = ms(310)
	expect(310, 590, "again")
	change("c", 550)
	expect(590, 850)
	expect(850, 0, "a", "b", "c")

	change("other", 1000)
	for n := 1000; n <= 4000; n += 50 {
		change("restless", n)
	}
	expect(3999, 4000)
	expect(4000, 4100, "other")
}

// TestSaves checks that however a file is saved, only its final content is reported, never an intermediate state.
func TestSaves(t *testing.T) {
	w := watch(t, nil, "a.lua", "b.lua", "c.lua", "d.lua", "e.lua", "f.lua", "quick.lua")
	long := strings.Repeat("-- a line\n", 10_000)

	w.save("a.lua", "renamed")
	t.Logf("a save by rename was reported after %v", w.expect("a.lua", "renamed"))

	w.write("b.lua", "in place")
	t.Logf("a save in place was reported after %v", w.expect("b.lua", "in place"))

	// An editor that truncates the file and writes it in pieces.
	w.expectOneReport("a slow save", "c.lua", func(n int) string {
		f, err := os.OpenFile(w.path("c.lua"), os.O_WRONLY|os.O_TRUNC, 0)
		w.must(err)
		for i := 0; i < len(long); i += len(long) / 20 {
			_, err := f.WriteString(long[i : i+len(long)/20])
			w.must(err)
			time.Sleep(Quiet / 10)
		}
		_, err = fmt.Fprint(f, n)
		w.must(err)
		w.must(f.Close())
		return fmt.Sprint(long, n)
	})

	w.must(os.Chtimes(w.path("d.lua"), time.Now(), time.Now()))
	w.expect("d.lua", "d.lua")

	w.must(os.Remove(w.path("e.lua")))
	w.expect("e.lua", "-")
	w.write("e.lua", "back")
	w.expect("e.lua", "back")

	w.write("new.lua", "new")
	w.expect("new.lua", "new")

	for i := range 200 {
		if i%2 == 0 {
			w.save("quick.lua", fmt.Sprint("save ", i))
		} else {
			w.write("quick.lua", fmt.Sprint("save ", i))
		}
	}
	w.expect("quick.lua", "save 199")
	for _, text := range w.reported("quick.lua") {
		if !strings.HasPrefix(text, "save ") {
			t.Errorf("unexpected report during 200 quick saves: %q", text)
		}
	}
	if all := w.reported("f.lua"); len(all) > 0 {
		t.Errorf("an unchanged file was reported as %q", all)
	}
}

// TestMultiStepSave checks that a file that is briefly empty or missing during a save is not reported in that state.
func TestMultiStepSave(t *testing.T) {
	w := watch(t, nil, "empty.lua", "gone.lua", "x.lua")
	w.write("empty.lua", "")
	w.expectOneReport("a save by two renames", "gone.lua", func(n int) string {
		w.must(os.Rename(w.path("gone.lua"), w.path("gone.lua~")))
		w.write("gone.lua", fmt.Sprint("there again ", n))
		return fmt.Sprint("there again ", n)
	})
	w.write("x.lua", "later")
	w.expect("x.lua", "later")
	if all := w.reported("empty.lua"); len(all) > 0 {
		t.Errorf("an empty file was reported as %q", all)
	}
	w.write("empty.lua", "filled")
	w.expect("empty.lua", "filled")
}

// TestFolders checks that folders can be created, removed and renamed with their contents, and that a script in a renamed folder is
// reported by its new path.
func TestFolders(t *testing.T) {
	w := watch(t, nil, "old/deep/a.lua", "old/b.lua")
	for i := range 20 {
		w.write(fmt.Sprintf("made/at/once/%d/s.lua", i), "filled")
	}
	for i := range 20 {
		w.expect(fmt.Sprintf("made/at/once/%d/s.lua", i), "filled")
	}
	w.must(os.Rename(w.path("old"), w.path("young")))
	w.expect("old/b.lua", "-")
	w.expect("old/deep/a.lua", "-")
	w.expect("young/b.lua", "old/b.lua")
	w.expect("young/deep/a.lua", "old/deep/a.lua")
	w.save("young/deep/a.lua", "after the rename")
	t.Logf("a save in a renamed folder was reported after %v", w.expect("young/deep/a.lua", "after the rename"))
	w.write("old/deep/a.lua", "again")
	w.expect("old/deep/a.lua", "again")
	w.must(os.RemoveAll(w.path("young")))
	w.expect("young/deep/a.lua", "-")

	w.write(".hidden/x.lua", "x")
	w.write(".x.lua", "x")
	w.write("x.txt", "x")
	w.must(os.Rename(w.path("made"), w.path(".made")))
	w.expect("made/at/once/7/s.lua", "-")
	for _, name := range []string{".hidden/x.lua", ".x.lua", "x.txt", ".made/at/once/7/s.lua"} {
		if all := w.reported(name); len(all) > 0 {
			t.Errorf("%s is not a script, but was reported as %q", name, all)
		}
	}
}

// TestReplacedFolder checks that watching continues after the scripts folder is replaced, and that no removals are reported while the
// folder is missing.
func TestReplacedFolder(t *testing.T) {
	w := watch(t, func(f *Folder) { f.pause = 10 * time.Millisecond }, "a.lua", "b.lua")
	staged := w.dir + ".old"
	w.must(os.Rename(w.dir, staged))
	testenv.Until(t, "the missing folder is logged", func() bool {
		return strings.Contains(w.log.String(), "cannot read the scripts folder")
	})
	time.Sleep(2 * Quiet)
	if all := w.reported("a.lua"); len(all) > 0 {
		t.Errorf("without the folder a.lua was reported as %q", all)
	}
	w.must(os.Mkdir(w.dir, 0o755))
	w.write("b.lua", "replacement")
	w.expect("a.lua", "-")
	w.expect("b.lua", "replacement")
	w.must(os.RemoveAll(staged))
}

// TestLinks checks that a symbolic link is followed only within the folder, and that changes are noticed without file system events.
func TestLinks(t *testing.T) {
	w := watch(t, func(f *Folder) { f.pause = 10 * time.Millisecond }, ".kept/a.lua")
	outside := filepath.Join(t.TempDir(), "out.lua")
	w.must(os.WriteFile(outside, []byte("secret"), 0o644))
	w.must(os.Symlink(".kept/a.lua", w.path("link.lua")))
	w.must(os.Symlink(outside, w.path("out.lua")))
	w.expect("link.lua", ".kept/a.lua")
	w.write(".kept/a.lua", "changed")
	w.expect("link.lua", "changed")
	if err := w.folder.Replace("link.lua", []byte("changed"), []byte("x"), nil); err == nil || !strings.Contains(err.Error(), "link") {
		t.Errorf("a link was replaced: %v", err)
	}
	for _, text := range w.reported("out.lua") {
		if text == "secret" {
			t.Error("a link out of the folder was followed")
		}
	}
}

// TestOverflow checks that all files are scanned when file system events were lost.
func TestOverflow(t *testing.T) {
	notify := &fsnotify.Watcher{Events: make(chan fsnotify.Event), Errors: make(chan error)}
	watching := make(chan struct{})
	w := watch(t, func(f *Folder) {
		f.pause = time.Hour
		go f.listen(notify)
		go func() {
			for {
				select {
				case notify.Events <- fsnotify.Event{Name: "ready.lua"}:
					time.Sleep(time.Millisecond)
				case <-watching:
					return
				}
			}
		}()
	}, "a.lua", "b.lua")
	defer close(notify.Errors)
	watching <- struct{}{}
	time.Sleep(2 * Quiet) // wait for the last scan to finish
	w.write("a.lua", "unheard")
	w.must(os.Remove(w.path("b.lua")))
	notify.Errors <- fsnotify.ErrEventOverflow
	w.expect("a.lua", "unheard")
	w.expect("b.lua", "-")
}

// TestNoMoreWatches checks that a station that runs out of inotify watches logs the setting to raise, and falls back to polling.
func TestNoMoreWatches(t *testing.T) {
	w := watch(t, func(f *Folder) {
		f.pause = 10 * time.Millisecond
		f.add = func(string) error { return syscall.ENOSPC }
	}, "a.lua")
	w.write("a.lua", "found")
	w.expect("a.lua", "found")
	if log := w.log.String(); !strings.Contains(log, "fs.inotify.max_user_watches") || strings.Count(log, "level=ERROR") != 1 {
		t.Errorf("want one error that names the sysctl, got:\n%s", log)
	}
}

// TestAgain checks that every call to Again causes the script to be reported, and that a changed script cannot be read until the change
// has been reported.
func TestAgain(t *testing.T) {
	w := watch(t, nil, "a.lua")
	for n := 1; n <= 3; n++ {
		w.folder.Again("a.lua", time.Millisecond)
		testenv.Until(t, "a.lua is reported again", func() bool { return len(w.reported("a.lua")) == n })
	}
	w.write("a.lua", "changed")
	if _, err := w.folder.Read("a.lua"); !errors.Is(err, ErrChanging) {
		t.Errorf("Read of a file that was just written: got %v, want ErrChanging", err)
	}
	w.expect("a.lua", "changed")
}

// BenchmarkScan measures the periodic scan of all files.
func BenchmarkScan(b *testing.B) {
	dir := b.TempDir()
	for i := range 1000 {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("s%d.lua", i)), []byte("return 1"), 0o644); err != nil {
			b.Fatal(err)
		}
	}
	f := listed(b, dir)
	for b.Loop() {
		if err := f.scan(); err != nil {
			b.Fatal(err)
		}
	}
}
