package storagetsv

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// TestCallerOwnsValues reads values from every level and from pending commits, each of which spans several read
// buffers. The caller keeps the values and then overwrites them.
func TestCallerOwnsValues(t *testing.T) {
	const perLevel = 3 * record.BlockSize / 1000
	s := newFolder(t).open()
	var want []storage.StateChange
	for l := range allLevels + 1 {
		c := smallCommit("a", uint64(l+1))
		c.State = nil
		for n := range perLevel {
			change := storage.StateChange{Key: fmt.Sprintf("k%03d.%d", n, l), Stamp: c.Stamp}
			change.Value = fmt.Appendf(nil, `"%s"`, strings.Repeat(change.Key, 170))
			c.State = append(c.State, change)
			want = append(want, detached(change))
		}
		if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
			t.Fatal(err)
		}
		if l < allLevels { // the last commit stays pending
			flushTo(t, s, l)
		}
	}
	slices.SortFunc(want, func(a, b storage.StateChange) int { return strings.Compare(a.Key, b.Key) })
	for range 2 {
		o, err := s.Load(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		paged := readKeys(t, s, storage.StateQuery{Object: "a", Limit: 1000})
		diff(t, "Load", o.State, want)
		diff(t, "State", paged, want)
		for _, c := range slices.Concat(o.State, paged) {
			clear(c.Value)
		}
	}
}

// TestExportEncodesAgain checks that an archive does not depend on how a valid line is spelled.
func TestExportEncodesAgain(t *testing.T) {
	f := newFolder(t)
	threeFiles(t, f)
	unusual := text.Seal([]byte("\\x7a\t\\x37\t009.00.st-1"), 0)
	f.write("state/a/state.tsv", append(f.read("state/a/state.tsv"), unusual...))
	r, err := f.open().Export(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	exported, err := io.ReadAll(r)
	err = errors.Join(err, r.Close())
	if err != nil {
		t.Fatal(err)
	}
	want := text.Seal([]byte("z\t7\t9.0.st-1"), 0)
	if !bytes.Contains(exported, want) {
		t.Errorf("the archive does not contain %q", want)
	}
}
