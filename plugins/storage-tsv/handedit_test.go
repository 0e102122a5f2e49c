package storagetsv

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// These tests check that a line is validated even if its checksum is correct, since an operator or another program may
// have computed the checksum.

// bothWays returns a line both with and without its checksum.
func bothWays(columns ...string) map[string][]byte {
	line := strings.Join(columns, "\t")
	return map[string][]byte{"by hand": []byte(line + "\n"), "sealed": text.Seal([]byte(line), 0)}
}

// TestHandEditedStateLine checks that State and Load both skip and report an invalid state line.
func TestHandEditedStateLine(t *testing.T) {
	for how, line := range bothWays("m", "1", "no stamp") {
		for _, page := range []bool{true, false} {
			f := newFolder(t)
			s := f.open()
			commitRange(t, s, "a", 1, 2)
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
			f.write("state/a/state.tsv", append(f.read("state/a/state.tsv"), line...))
			s = f.open()
			if page {
				p, err := s.State(t.Context(), storage.StateQuery{Object: "a", Limit: 9})
				if err != nil || len(p.Items) != 3 {
					t.Errorf("%s: %d keys, %v; want 3", how, len(p.Items), err)
				}
			} else {
				wantCommits(t, s, "a", 1, 2)
			}
			if s.damage.count() != 1 || s.damage.edited.Load() != 0 {
				t.Errorf("%s: %d damaged lines, %d edited; want 1 and none", how, s.damage.count(), s.damage.edited.Load())
			}
			f.wantLogged("file=state/a/state.tsv line=5 ", "the line cannot be parsed")
		}
	}
}

// TestHandEditedIndexLine checks that an index line cannot refer to a file outside the object's folder when files are listed, read
// or wiped for a new incarnation.
func TestHandEditedIndexLine(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "content"})
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	index := f.read("files/a/index.tsv")
	if err := os.Mkdir(f.path("files/b"), 0o700); err != nil {
		t.Fatal(err)
	}
	f.write("files/b/index.tsv", index)
	cols := strings.Split(strings.Split(string(index), "\n")[1], "\t")
	for _, name := range []string{"../b/index.tsv", "../../station.tsv", "", "x/../y"} {
		cols[0] = name
		for how, line := range bothWays(cols[:text.FilesColumns]...) {
			f.write("files/a/index.tsv", append(index[:len(index):len(index)], line...))
			s := f.open()
			wantFiles(t, s, map[string]string{"f": "content"})
			if s.damage.count() != 1 {
				t.Errorf("%q %s: %d damaged lines, want 1", name, how, s.damage.count())
			}
			if err := s.wipeFiles(s.objects.get("a"), nil, nil); err != nil {
				t.Errorf("%q %s: %v", name, how, err)
			}
			for name, want := range map[string]bool{"files/a/f": false, "files/b/index.tsv": true, "station.tsv": true} {
				if _, err := os.Stat(f.path(name)); (err == nil) != want {
					t.Errorf("%q %s: after the wipe, %s exists = %v, want %v", cols[0], how, name, err == nil, want)
				}
			}
			f.write("files/a/f", []byte("content"))
			f.kill(s)
		}
	}
}

// TestHandEditedRow checks that a row with an invalid hash counts as damage and is rebuilt from the versions.
func TestHandEditedRow(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	c := numberedCommit("a", 1)
	c.Version = version(1, "return 1")
	if err := errors.Join(s.Commit(t.Context(), batchOf(c))[0], s.Close(t.Context())); err != nil {
		t.Fatal(err)
	}
	rows := f.read(objectsFile)
	cols := strings.Split(strings.Split(strings.TrimSuffix(string(rows), "\n"), "\n")[1], "\t")
	if id.Object(cols[0]) != "a" || cols[5] != c.Version.Hash {
		t.Fatalf("the row is %q", cols)
	}
	cols[5] = cols[5][:63]
	for how, line := range bothWays(cols[:objectsColumns]...) {
		f.write(objectsFile, append([]byte(objectsHeader), line...))
		s := f.open()
		list, err := s.Objects(t.Context(), storage.ObjectsQuery{Limit: 9})
		if err != nil || len(list) != 1 || list[0].Hash != c.Version.Hash || list[0].Head != 1 {
			t.Errorf("%s: the objects are %v, %v", how, list, err)
		}
		if s.damage.count() == 0 {
			t.Errorf("%s: the invalid row was accepted", how)
		}
		f.kill(s)
	}
}
