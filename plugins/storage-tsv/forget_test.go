package storagetsv

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// TestForgottenLinesGo: the line of a deletion that is forgotten is dropped where no older file has the key.
func TestForgottenLinesGo(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	round := func(z levelSizes) {
		t.Helper()
		s.levels = z
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
	}
	keys := func(name string) string {
		var got []string
		for line := range strings.Lines(strings.TrimPrefix(string(f.read("state/a/"+name)), text.StateHeader)) {
			key, _, _ := strings.Cut(line, "\t")
			got = append(got, key)
		}
		return strings.Join(got, " ")
	}
	setKeys(t, s, 1, "a", "b", "c")
	round(levelSizes{})
	setKeys(t, s, 2, "-b", "-never")
	setKeys(t, s, 3, "-c")
	forget := storage.Commit{Object: "a", Incarnation: 1, Sequence: 4, Stamp: hlc.Stamp{Time: 4 << 16, Station: here}, Forget: 2 << 16}
	if err := s.Commit(t.Context(), []storage.Commit{forget})[0]; err != nil {
		t.Fatal(err)
	}
	diff(t, "state", held(t, s), []string{"a=1", "c="})
	round(levelSizes{recent: 1, middle: 1 << 20})
	if got := keys("middle.tsv"); got != "b c never sorted" {
		t.Errorf("middle.tsv holds %s: base.tsv has keys that are deleted there", got)
	}
	diff(t, "state", held(t, s), []string{"a=1", "c="})
	setKeys(t, s, 5, "d")
	round(levelSizes{})
	if got := keys("base.tsv"); got != "a c d sorted" {
		t.Errorf("base.tsv holds %s", got)
	}
	diff(t, "state", held(t, s), []string{"a=1", "c=", "d=5"})
}

// TestForgottenFilesGo: an index that is rewritten has no line of a deletion that is forgotten.
func TestForgottenFilesGo(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "content"})
	for n := uint64(2); n < 9; n++ {
		c := numbered("a", n)
		c.Forget = c.Stamp.Time - 1
		for k := range 300 {
			c.Files = append(c.Files, storage.FileChange{File: storage.File{Name: fmt.Sprint(n, k), Time: time.Unix(1, 0), Stamp: c.Stamp, Deleted: true}})
		}
		if err := errors.Join(s.Commit(t.Context(), []storage.Commit{c})[0], s.round(false)); err != nil {
			t.Fatal(err)
		}
	}
	if lines := bytes.Count(f.read("files/a/index.tsv"), []byte("\n")); lines > indexSmall+300 {
		t.Errorf("%d lines are left of one file and 2,100 deletions", lines)
	}
	wantFiles(t, s, map[string]string{"f": "content"})
}
