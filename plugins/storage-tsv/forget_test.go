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

// TestMergeDropsForgottenTombstones checks that an expired tombstone is dropped only when no older file can contain its key.
func TestMergeDropsForgottenTombstones(t *testing.T) {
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
	stamp := hlc.Stamp{Time: 4 << 16, Station: testStation}
	forget := storage.Commit{Object: "a", Incarnation: 1, Sequence: 4, Stamp: stamp, Forget: 2 << 16}
	if err := s.Commit(t.Context(), []storage.Commit{forget})[0]; err != nil {
		t.Fatal(err)
	}
	diff(t, "state", loadState(t, s), []string{"a=1", "c="})
	round(levelSizes{recent: 1, middle: 1 << 20})
	if got := keys("middle.tsv"); got != "b c never sorted" {
		t.Errorf("middle.tsv holds %s, want it to keep the tombstones that shadow base.tsv", got)
	}
	diff(t, "state", loadState(t, s), []string{"a=1", "c="})
	setKeys(t, s, 5, "d")
	round(levelSizes{})
	if got := keys("base.tsv"); got != "a c d sorted" {
		t.Errorf("base.tsv holds %s", got)
	}
	diff(t, "state", loadState(t, s), []string{"a=1", "c=", "d=5"})
}

// TestIndexDropsForgottenTombstones checks that rewriting an index drops expired tombstones.
func TestIndexDropsForgottenTombstones(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "content"})
	for n := uint64(2); n < 9; n++ {
		c := numberedCommit("a", n)
		c.Forget = c.Stamp.Time - 1
		for k := range 300 {
			file := storage.File{Name: fmt.Sprint(n, k), Time: time.Unix(1, 0), Stamp: c.Stamp, Deleted: true}
			c.Files = append(c.Files, storage.FileChange{File: file})
		}
		if err := errors.Join(s.Commit(t.Context(), []storage.Commit{c})[0], s.round(false)); err != nil {
			t.Fatal(err)
		}
	}
	// Tombstones accumulate until the index exceeds indexSmall, so fewer than 900 remain, plus those from one commit.
	if lines := bytes.Count(f.read("files/a/index.tsv"), []byte("\n")); lines > 900+300 {
		t.Errorf("the index has %d lines for one file and 2,100 deletions", lines)
	}
	wantFiles(t, s, map[string]string{"f": "content"})
}
