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

// watching is a watched folder, and what was told of it.
type watching struct {
	t      *testing.T
	dir    string
	folder *Folder
	log    lockedLog

	mu    sync.Mutex
	texts map[string][]string // each text that a path was read with, "-" where it was gone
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

// watch watches a folder with some files, whose text is their path.
func watch(t *testing.T, prepare func(*Folder), names ...string) *watching {
	t.Helper()
	w := &watching{t: t, dir: t.TempDir(), texts: map[string][]string{}}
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
		run = w.folder.watch // without the system, but what prepare says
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
	// A script that is told has gone through the watcher: it is watching by then.
	w.write("ready/ready.lua", "ready")
	w.expect("ready/ready.lua", "ready")
	return w
}

func (w *watching) read(name string) {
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

func (w *watching) path(name string) string { return filepath.Join(w.dir, name) }

func (w *watching) write(name, text string) {
	w.t.Helper()
	w.must(os.MkdirAll(filepath.Dir(w.path(name)), 0o755))
	w.must(os.WriteFile(w.path(name), []byte(text), 0o644))
}

// save replaces a file as most editors do.
func (w *watching) save(name, text string) {
	w.t.Helper()
	w.write(name+"~", text)
	w.must(os.Rename(w.path(name+"~"), w.path(name)))
}

func (w *watching) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *watching) told(name string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]string(nil), w.texts[name]...)
}

// expect waits until a text was told last, and gives how long that took.
func (w *watching) expect(name, text string) time.Duration {
	w.t.Helper()
	began := time.Now()
	for time.Since(began) < time.Minute {
		if all := w.told(name); len(all) > 0 && all[len(all)-1] == text {
			return time.Since(began)
		}
		time.Sleep(time.Millisecond)
	}
	w.t.Fatalf("%s was told as %q; want %q last\n%s", name, w.told(name), text, w.log.String())
	return 0
}

// inOneGo has a file saved in several steps, of which nothing but the text at the end
// is told. A busy machine may leave the file alone for Quiet between two steps: what is
// told in between five times in a row is told by itself.
func (w *watching) inOneGo(what, name string, save func(n int) (text string)) {
	w.t.Helper()
	for n := 1; ; n++ {
		before := len(w.told(name))
		text := save(n)
		w.expect(name, text)
		d := cmp.Diff([]string{text}, w.told(name)[before:])
		if d == "" {
			return
		}
		if n == 5 {
			w.t.Errorf("%s (-want +got):\n%s", what, d)
			return
		}
	}
}

// Files that change together are told together, once none of them has changed for a
// while; one alone does not wait, and no folder that never rests holds up the others.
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
		f.note(name, at, ms(n), false)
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

// Each way in which programs save is told once it is done, whole, and with
// nothing that stood there in between.
func TestSaves(t *testing.T) {
	w := watch(t, nil, "a.lua", "b.lua", "c.lua", "d.lua", "e.lua", "f.lua", "quick.lua")
	long := strings.Repeat("-- a line\n", 10_000)

	w.save("a.lua", "renamed")
	t.Logf("a save by rename was told after %v", w.expect("a.lua", "renamed"))

	w.write("b.lua", "in place")
	t.Logf("a save in place was told after %v", w.expect("b.lua", "in place"))

	// An editor that truncates, and writes bit by bit.
	w.inOneGo("a slow save", "c.lua", func(n int) string {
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
	for _, text := range w.told("quick.lua") {
		if !strings.HasPrefix(text, "save ") {
			t.Errorf("200 quick saves told %q", text)
		}
	}
	if all := w.told("f.lua"); len(all) > 0 {
		t.Errorf("a file that nobody touched was told as %q", all)
	}
}

// What lies between two steps of an editor is no script: neither an empty file,
// nor none.
func TestBetweenTwoSteps(t *testing.T) {
	w := watch(t, nil, "empty.lua", "gone.lua", "x.lua")
	w.write("empty.lua", "")
	w.inOneGo("a save by two renames", "gone.lua", func(n int) string {
		w.must(os.Rename(w.path("gone.lua"), w.path("gone.lua~")))
		w.write("gone.lua", fmt.Sprint("there again ", n))
		return fmt.Sprint("there again ", n)
	})
	w.write("x.lua", "later")
	w.expect("x.lua", "later")
	if all := w.told("empty.lua"); len(all) > 0 {
		t.Errorf("an empty file was told as %q", all)
	}
	w.write("empty.lua", "filled")
	w.expect("empty.lua", "filled")
}

// Folders come, go and are renamed with all that is in them; a script in a folder
// that is watched under another name by now is told by its present path.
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
	t.Logf("a save in a renamed folder was told after %v", w.expect("young/deep/a.lua", "after the rename"))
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
		if all := w.told(name); len(all) > 0 {
			t.Errorf("%s is no script, and was told as %q", name, all)
		}
	}
}

// A folder that another one takes the place of is followed; while none is there,
// nothing counts as removed.
func TestAnotherFolder(t *testing.T) {
	w := watch(t, func(f *Folder) { f.pause = 10 * time.Millisecond }, "a.lua", "b.lua")
	staged := w.dir + ".aside"
	w.must(os.Rename(w.dir, staged))
	until(t, "the missing folder is said", func() bool { return strings.Contains(w.log.String(), "cannot be read") })
	time.Sleep(2 * Quiet)
	if all := w.told("a.lua"); len(all) > 0 {
		t.Errorf("without the folder a.lua was told as %q", all)
	}
	w.must(os.Mkdir(w.dir, 0o755))
	w.write("b.lua", "of the other")
	w.expect("a.lua", "-")
	w.expect("b.lua", "of the other")
	w.must(os.RemoveAll(staged))
}

// A link that stays in the folder is followed, one that leads out is not; either
// is noticed without a word of the system.
func TestLinks(t *testing.T) {
	w := watch(t, func(f *Folder) { f.pause = 10 * time.Millisecond }, ".kept/a.lua")
	outside := filepath.Join(t.TempDir(), "out.lua")
	w.must(os.WriteFile(outside, []byte("secret"), 0o644))
	w.must(os.Symlink(".kept/a.lua", w.path("link.lua")))
	w.must(os.Symlink(outside, w.path("out.lua")))
	w.expect("link.lua", ".kept/a.lua")
	w.write(".kept/a.lua", "changed")
	w.expect("link.lua", "changed")
	if err := w.folder.Replace("link.lua", []byte("changed"), []byte("x")); err == nil || !strings.Contains(err.Error(), "link") {
		t.Errorf("a link was replaced: %v", err)
	}
	for _, text := range w.told("out.lua") {
		if text == "secret" {
			t.Error("a link out of the folder was followed")
		}
	}
}

// When the system could not tell of all changes, all files are looked at.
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
	time.Sleep(2 * Quiet) // the last look is over
	w.write("a.lua", "unheard")
	w.must(os.Remove(w.path("b.lua")))
	notify.Errors <- fsnotify.ErrEventOverflow
	w.expect("a.lua", "unheard")
	w.expect("b.lua", "-")
}

// Without enough watches the station says which setting limits them, and looks by itself.
func TestNoMoreWatches(t *testing.T) {
	w := watch(t, func(f *Folder) {
		f.pause = 10 * time.Millisecond
		f.add = func(string) error { return syscall.ENOSPC }
	}, "a.lua")
	w.write("a.lua", "found")
	w.expect("a.lua", "found")
	if said := w.log.String(); !strings.Contains(said, "fs.inotify.max_user_watches") || strings.Count(said, "level=ERROR") != 1 {
		t.Errorf("the log says:\n%s", said)
	}
}

// A script is told again for as long as somebody asks, and a script that is not told
// may not be read while it changes.
func TestAgain(t *testing.T) {
	w := watch(t, nil, "a.lua")
	for n := 1; n <= 3; n++ {
		w.folder.Again("a.lua", time.Millisecond)
		until(t, "a.lua is told again", func() bool { return len(w.told("a.lua")) == n })
	}
	w.write("a.lua", "changed")
	if _, err := w.folder.Read("a.lua"); !errors.Is(err, ErrChanging) {
		t.Errorf("a file that was written just now was read: %v", err)
	}
	w.expect("a.lua", "changed")
}

func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(testenv.Patience); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("this did not happen: %s", what)
		}
	}
}

// BenchmarkLook measures the look at all files that is repeated for safety.
func BenchmarkLook(b *testing.B) {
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
