package storagetsv

import (
	"bytes"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

// contentsOf returns a copy of the files in the objects' folders.
func contentsOf(m *memFS) map[string][]byte {
	files := map[string][]byte{}
	for _, name := range m.files() {
		if strings.Count(name, "/") == 2 {
			files[name] = bytes.Clone(m.find(name).data)
		}
	}
	return files
}

// leaving adds the files that a folder lacks, like a copy onto an older one.
func leaving(t *testing.T, files map[string][]byte) func(*memFS) {
	return func(m *memFS) {
		for name, data := range files {
			if m.find(name) == nil {
				if err := errors.Join(m.Mkdir(filepath.Dir(name)), writeMem(m, name, data)); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
}

func writeMem(m *memFS, name string, data []byte) error {
	f, err := m.Open(name, vfs.Create)
	if err == nil {
		_, err = f.WriteAt(data, 0)
	}
	return err
}

func (l *lossy) wantLostState(name id.Object, want bool) {
	l.Helper()
	o, err := l.Load(l.Context(), name)
	l.must(err)
	list, err := l.Losses(l.Context())
	l.must(err)
	listed := slices.ContainsFunc(list, func(loss storage.Loss) bool { return loss.Object == name && loss.State })
	if o.LostState != want || listed != want {
		l.Fatalf("%s has lost state: %v in Load, %v in Losses; want %v", name, o.LostState, listed, want)
	}
}

func TestLeftoverStateFile(t *testing.T) { leftoverStateFile(t, t) }

func leftoverStateFile(t *testing.T, tb testing.TB) {
	for _, name := range []string{"state/a/middle.tsv", "state/a/state.tsv"} {
		for _, writeFirst := range []bool{false, true} {
			l := newLossy(t, tb, func(*memFS) {})
			old := contentsOf(l.m)[name]
			l.add(t, l.Store, l.newCommit(t, l.Store, "a", 10, "m1", "n1"))
			l.mergeAway()
			want := l.read(t, l.Store)
			l.damageAndRestart(leaving(t, map[string][]byte{name: old}))
			if writeFirst { // the flusher must not append to the file
				c := l.newCommit(t, l.Store, "a", 11, "q1")
				l.add(t, l.Store, c)
				l.must(l.round(true))
				maps.Copy(want, l.factsOf(&c))
			}
			l.wantLostState("a", true)
			l.want("a: " + name + " does not belong")
			diff(tb, "data", l.read(t, l.Store), want)
			kept := "damaged/" + strings.TrimSuffix(filepath.Base(name), ".tsv") + "-a-1"
			diff(tb, "the quarantined file", l.m.find(kept).data, old)

			l.powerCut()
			l.wantLostState("a", true)
			l.acceptAll()
			l.must(l.round(true))
			l.wantLostState("a", false)
			l.powerCut()
			l.want("")
			diff(tb, "data after accepting", l.read(t, l.Store), want)
		}
	}
}

func TestLeftoversOfDeletedObject(t *testing.T) {
	l := newLossy(t, t, func(*memFS) {})
	old := contentsOf(l.m)
	maps.DeleteFunc(old, func(name string, _ []byte) bool { return strings.HasPrefix(name, "logs/") })
	l.add(t, l.Store, storage.Commit{Object: "a", Incarnation: 2, Sequence: 10, Stamp: hlc.Stamp{Time: 1 << 40, Station: testStation}})
	l.must(l.round(true))
	want := l.read(t, l.Store)
	l.damageAndRestart(leaving(t, old))
	diff(t, "data", l.read(t, l.Store), want)
	for _, table := range []string{"base", "middle", "state", "metadata", "index"} {
		l.want("/a/" + table + ".tsv does not belong")
	}
}

// TestNewObjectInheritsNothing creates an object whose ID has tables that the object list does not know.
func TestNewObjectInheritsNothing(t *testing.T) { newObjectInheritsNothing(t, t) }

func newObjectInheritsNothing(t *testing.T, tb testing.TB) {
	l := newLossy(t, tb, func(*memFS) {})
	l.must(l.round(true))
	left := map[string][]byte{}
	for name, data := range contentsOf(l.m) {
		left[strings.Replace(name, "/a/", "/new/", 1)] = data
	}
	l.damageAndRestart(leaving(t, left))
	l.add(t, l.Store, storage.Commit{Object: "new", Incarnation: 1, Sequence: 1, Stamp: hlc.Stamp{Time: 1 << 40, Station: testStation}})
	for range 2 {
		o, err := l.Load(t.Context(), "new")
		l.must(err)
		files, err := l.Files(t.Context(), storage.FilesQuery{Object: "new", Limit: 10})
		l.must(err)
		if len(o.State)+len(files) > 0 || o.LostState {
			tb.Fatalf("the new object has %d keys and %d files; LostState = %v", len(o.State), len(files), o.LostState)
		}
		l.must(l.round(true))
		l.powerCut()
	}
	l.want("state/new/base.tsv belonged to no object")
}

// TestHarmlessLeftovers puts back the files that a merge has just removed, as a power failure can.
func TestHarmlessLeftovers(t *testing.T) {
	l := newLossy(t, t, func(*memFS) {})
	l.levels = levelSizes{recent: 1, middle: 1 << 20}
	l.must(l.round(true))
	old := contentsOf(l.m)
	l.mergeAway()
	want := l.read(t, l.Store)
	l.damageAndRestart(leaving(t, old))
	l.want("")
	diff(t, "data", l.read(t, l.Store), want)
}

func TestHandWrittenStateFileIsNoLoss(t *testing.T) {
	l := newLossy(t, t, func(*memFS) {})
	l.mergeAway()
	line := "k1\t7\t" + l.commits[0].Stamp.String() + "\n"
	l.damageAndRestart(leaving(t, map[string][]byte{"state/a/state.tsv": []byte(line)}))
	l.levels = levelSizes{recent: 1, middle: 1 << 20}
	l.want("")
	l.must(l.round(true)) // merges the file into a new middle.tsv
	l.powerCut()
	l.want("")
	diff(t, "k1", l.read(t, l.Store)["a key k1"], "7")
}

func TestOnlyLostKeysAreLostState(t *testing.T) {
	for _, c := range []struct {
		damage func(*memFS)
		want   bool
	}{
		{replacing("state/a/base.tsv", `"k41"`, `"k42"`), true},
		{replacing("journal/000002.tsv", `"p15"`, `"p16"`), true},
		{removing("journal/000003.tsv"), false},
		{removing("versions/a/v1.lua"), false},
		{removing("files/a/index.tsv"), false},
	} {
		l := newLossy(t, t, c.damage)
		l.wantLostState("a", c.want) // the first read finds the damage
		l.want(": ")
		l.wantLostState("a", c.want)
		l.wantLostState("c", false)
	}
}

func TestDeletionWithoutIndex(t *testing.T) {
	l := newLossy(t, t, removing("files/c/index.tsv"))
	l.add(t, l.Store, storage.Commit{Object: "c", Incarnation: 2, Sequence: 4, Stamp: l.commits[0].Stamp})
	l.must(l.round(true))
	if l.m.find("files/c/f1.txt") != nil {
		t.Error("the upload is still there")
	}
}

func TestLinkedFolderIsRefused(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink(t.TempDir(), filepath.Join(dir, "files")); err != nil {
		t.Fatal(err)
	}
	err := New(slog.New(slog.DiscardHandler), "test").Configure(t.Context(), plugin.Config{Station: testStation, DataDir: dir})
	if err == nil || !strings.Contains(err.Error(), "symbolic link in place of a folder") {
		t.Fatalf("got %v, want an error about the link", err)
	}
}

// TestMergeInNewFolder cuts the power after a merge in a folder that no checkpoint has made durable yet.
func TestMergeInNewFolder(t *testing.T) {
	l := newLossy(t, t, func(*memFS) {})
	l.add(t, l.Store, l.newCommit(t, l.Store, "d", 1))
	l.must(l.round(true))
	l.levels = levelSizes{recent: 1, middle: 1 << 20}
	l.add(t, l.Store, l.newCommit(t, l.Store, "d", 2, "k"))
	l.must(l.round(false))
	l.powerCut()
	l.wantLostState("d", false)
}
