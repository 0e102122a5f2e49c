//go:build slow || soak

package storagetsv

import (
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestContract runs the conformance suite on stores with unusual settings. TestConformanceThroughGRPC covers the defaults.
func TestContract(t *testing.T) {
	for name, open := range map[string]func(*testing.T) storage.Storage{
		// The flusher never pauses, segments and log files are small, and merges run nonstop. Reads therefore overlap
		// with rounds and checkpoints, and pages, cursors and time searches cross file boundaries.
		"Eager": func(t *testing.T) storage.Storage {
			return newStore(t, cheap, func(s *Store) {
				s.segmentSize, s.logSize, s.levels, s.flushDelay = 4<<10, 300, levelSizes{recent: 300, middle: 500}, 0
			})
		},
		// Nothing is ever pending, so reads use only the files.
		"FilesOnly": func(t *testing.T) storage.Storage {
			return flushingStore{newStore(t, cheap, func(s *Store) {
				s.manual, s.logSize, s.levels = true, 1000, levelSizes{recent: 1 << 10, middle: 4 << 10}
			})}
		},
		// Each store is killed instead of closed, so reads after reopening depend on journal replay.
		"Killed": func(t *testing.T) storage.Storage {
			return killedStore{newStore(t, cheap, func(s *Store) {
				s.segmentSize, s.logSize, s.flushDelay = 64<<10, 500, time.Millisecond
			})}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "Eager" { // Eager has the most concurrency
				testenv.SkipIfRace(t)
			}
			storagetest.Run(t, open)
		})
	}
}

// TestCrashWhileTrimming crashes at every file system operation. The log must keep its newest entries, without gaps or duplicates.
func TestCrashWhileTrimming(t *testing.T) {
	for seed, f := range []crashMode{lost, killed, mixed, mixed} {
		at := 1
		for trimCrash(t, uint64(seed), f, at) {
			at++
		}
	}
}

// TestLargeReadsStream pauses a load and an export halfway through and checks that neither holds the state in memory or blocks commits and
// flushes.
func TestLargeReadsStream(t *testing.T) {
	const keys = 16 << 10
	s := newFolder(t).open()
	largeObject(t, s, keys)
	before, sequence := testenv.LiveHeap(), uint64(1)
	halfway := func(what string) {
		if grown := testenv.LiveHeap() - before; grown > 4<<20 {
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

// TestLongMergeFlushes checks that a merge into base.tsv flushes full segments as it runs, so that commits do not have to wait for the
// merge. The test simulates a power failure at every operation.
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

// TestImportCrashes crashes at every operation of an import, and again during the next startup. The object must be
// either complete or absent, and must exist if Import succeeded. Other objects must be unaffected. The same applies
// if the import replaces a deleted object.
func TestImportCrashes(t *testing.T) {
	from, archive := exportedWorkload(t)
	for _, replace := range []bool{false, true} {
		there, gone := 0, 0
		for _, f := range []crashMode{lost, killed, mixed} {
			for at := 1; importCrash(t, from, archive, replace, f, at, &there, &gone); at++ {
			}
		}
		t.Logf("%d restarts found the object, %d did not", there, gone)
		if there < 20 || gone < 20 {
			t.Error("too few crashes on one side of the import's commit point")
		}
	}
}
