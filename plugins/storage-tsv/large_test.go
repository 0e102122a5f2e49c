package storagetsv

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// largeObject stores n keys of object "a" in base.tsv, with values of about 1 KiB.
func largeObject(t *testing.T, s *Store, n int) {
	t.Helper()
	c := smallCommit("a", 1)
	c.State = nil
	value := []byte(`"` + strings.Repeat("x", 1000) + `"`)
	for i := range n {
		c.State = append(c.State, storage.StateChange{Key: fmt.Sprintf("k%06d", i), Value: value, Stamp: c.Stamp})
	}
	if err := errors.Join(s.Commit(t.Context(), []storage.Commit{c})[0], s.round(true)); err != nil {
		t.Fatal(err)
	}
}

// TestLargeReadsStartOver checks that a read restarts if it finds that base.tsv is unsorted. The test swaps the last two keys so that the
// read detects the problem only after sending most of the state.
func TestLargeReadsStartOver(t *testing.T) {
	const keys = 3000
	for _, export := range []bool{false, true} {
		f := newFolder(t)
		s := f.open()
		largeObject(t, s, keys)
		lines := bytes.SplitAfter(f.read("state/a/base.tsv"), []byte("\n"))
		slices.Reverse(lines[keys-1 : keys+1])
		f.write("state/a/base.tsv", bytes.Join(lines, nil))
		name := smallCommit("a", 1).Object
		if export {
			r, err := s.Export(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			name = "copy"
			if _, err := s.Import(t.Context(), name, r); errors.Join(err, r.Close()) != nil {
				t.Fatal(err)
			}
		}
		o, err := storagetest.Connect(t, s).Load(t.Context(), name)
		sorted := slices.IsSortedFunc(o.State, func(a, b storage.StateChange) int { return strings.Compare(a.Key, b.Key) })
		if err != nil || len(o.State) != keys || !sorted || o.Sequence != 1 {
			t.Errorf("%s: %d keys at sequence %d, sorted = %v, error: %v", name, len(o.State), o.Sequence, sorted, err)
		}
	}
}

// beforeLongMerge returns a store in which object "a" is due for a merge into base.tsv, while full segments hold commits to "a"
// and "b". The result n is the number of commits to "b"; "a" has 12.
func beforeLongMerge(t *testing.T, m *memFS) (s *Store, n uint64) {
	t.Helper()
	s, _ = memStart(t, m, fsyncAlways)
	s.levels, s.mergeStep = levelSizes{recent: 1, middle: 1 << 20}, 1
	commitRange(t, s, "a", 1, 10)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	s.levels = levelSizes{}
	s.wantMerge(s.objects.get("a"))
	commitRange(t, s, "a", 11, 12)
	for len(s.journal.Sealed) < 2 {
		n++
		commitRange(t, s, "b", n, n)
	}
	return s, n
}

func upTo(n uint64) (all []uint64) {
	for i := range n {
		all = append(all, i+1)
	}
	return all
}

// TestLongMergeOfDeletedObject checks that a merge does not restore the keys of an object that was deleted in the meantime.
func TestLongMergeOfDeletedObject(t *testing.T) {
	m := newMemFS()
	s, _ := beforeLongMerge(t, m)
	o := s.objects.get("a")
	v, err := s.openState(o)
	if err != nil {
		t.Fatal(err)
	}
	defer v.close()
	deletion := storage.Commit{Object: "a", Incarnation: 2, Sequence: 13, Stamp: smallCommit("a", 13).Stamp}
	if err := s.Commit(t.Context(), []storage.Commit{deletion})[0]; err != nil {
		t.Fatal(err)
	}
	if err := s.mergeInto(o, v, base); !errors.Is(err, errDeleted) {
		t.Errorf("the merge returned %v, want %v", err, errDeleted)
	}
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	if names, err := m.ReadDir("state/a"); err != nil || len(names) > 0 {
		t.Errorf("files left: %q, error: %v", names, err)
	}
}
