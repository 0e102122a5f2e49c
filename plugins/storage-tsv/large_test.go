package storagetsv

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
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

func liveHeap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestLargeReadsStream stops a load and an export halfway. Neither may hold the state in memory, or block commits and flushes.
func TestLargeReadsStream(t *testing.T) {
	const keys = 16 << 10
	s := newFolder(t).open()
	largeObject(t, s, keys)
	before, sequence := liveHeap(), uint64(1)
	halfway := func(what string) {
		if grown := liveHeap() - before; grown > 4<<20 {
			t.Errorf("halfway through %s of 16 MiB, the heap has grown by %d bytes", what, grown)
		}
		sequence++
		commitRange(t, s, "a", sequence, sequence)
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
	}

	loaded := 0
	err := s.LoadStream(t.Context(), "a", func(storage.Object) error { return nil }, func(storage.StateChange) error {
		if loaded++; loaded == keys/2 {
			halfway("a load")
		}
		return nil
	})
	if err != nil || loaded != keys {
		t.Fatalf("loaded %d keys, want %d; error: %v", loaded, keys, err)
	}

	r, err := s.Export(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(io.Discard, r, 8<<20); err != nil {
		t.Fatal(err)
	}
	halfway("an export")
	if _, err := io.Copy(io.Discard, r); errors.Join(err, r.Close()) != nil {
		t.Fatal(err)
	}
}

// TestLargeReadsStartOver swaps the last two keys of base.tsv, so that a read notices only after it has sent most of the state.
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

// TestLongMergeFlushes checks that a merge into base.tsv flushes full segments before it ends, so that commits do not have to
// wait for it. It cuts the power at every operation.
func TestLongMergeFlushes(t *testing.T) {
	for at := 1; ; at++ {
		m := newMemFS()
		s, n := beforeLongMerge(t, m)
		m.crashAt = m.ops + at
		var order []string
		m.fail = func(op, name string) error {
			order = append(order, op+" "+name)
			return nil
		}
		s.mergeAll(false)
		for seed := range uint64(4) {
			restarted, _ := memStart(t, m.after(mixed, rand.New(rand.NewPCG(seed, 0))), fsyncAlways)
			wantCommits(t, restarted, "a", upTo(12)...)
			wantCommits(t, restarted, "b", upTo(n)...)
		}
		if m.crashed() {
			continue
		}
		flushed := slices.IndexFunc(order, func(op string) bool { return strings.HasPrefix(op, "remove journal/") })
		if flushed < 0 || flushed > slices.Index(order, "rename state/a/base.tsv") {
			t.Errorf("no segment was removed during the merge: %q", order)
		}
		return
	}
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
