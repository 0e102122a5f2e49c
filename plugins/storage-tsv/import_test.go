package storagetsv

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// exportedWorkload runs a random workload and returns its history and an archive of object "o1".
func exportedWorkload(t testing.TB) (*history, []byte) {
	t.Helper()
	h, m := newHistory(), newMemFS()
	s := h.start(t, m)
	h.work(t, s, rand.New(rand.NewPCG(5, 5)), m, 40)
	r, err := s.Export(t.Context(), "o1")
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return h, b
}

// deleteFirst creates and deletes the object that an import will replace. It returns the archive prefix needed for that
// import, and updates the given commits to the incarnation number that they will have after the import.
func deleteFirst(t testing.TB, s *Store, commits []storage.Commit) []byte {
	c := numberedCommit("o1", 1)
	c.Version = &storage.Version{Number: 1, Time: c.Entries[0].Time, Hash: storage.Hash(nil)}
	for _, c := range []storage.Commit{c, {Object: "o1", Incarnation: 2, Sequence: 2, Stamp: c.Stamp}} {
		if err := errors.Join(s.Commit(t.Context(), []storage.Commit{c})[0], s.round(c.Sequence == 1)); err != nil {
			t.Fatal(err)
		}
	}
	last := commits[len(commits)-1].Incarnation
	after := archive.After{Incarnation: last + 2, Sequence: 2}
	for i, c := range commits {
		if c.Incarnation == last {
			commits[i].Incarnation += 2
		} else if c.Version != nil {
			after.Head = c.Version.Number // the imported versions then keep their numbers
		}
	}
	var b bytes.Buffer
	if err := archive.WriteAfter(&b, after); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// importCrash crashes an import at the given operation. It reports whether the import reached the crash point.
func importCrash(t testing.TB, from *history, archive []byte, replace bool, f crashMode, at int, there, gone *int) bool {
	commits := slices.Clone(from.acked["o1"])
	for i := range commits {
		commits[i].Due = storage.Held // imported jobs are paused
	}
	rnd := rand.New(rand.NewPCG(uint64(at), uint64(f)))
	m := newMemFS()
	h := newHistory()
	h.bytes = from.bytes
	s := h.start(t, m)
	other := numberedCommit("other", 1)
	if err := s.Commit(t.Context(), []storage.Commit{other})[0]; err != nil {
		t.Fatal(err)
	}
	nothing := uint64(0) // the expected sequence number if the import is rolled back
	if replace {
		archive, nothing = append(deleteFirst(t, s, commits), archive...), 2
	}
	m.crashAt = m.ops + at
	_, err := s.Import(context.Background(), "o1", bytes.NewReader(archive))
	done := err == nil
	if !done && !errs.Is(err, errs.Unavailable) && !errs.Is(err, errs.Unknown) {
		t.Fatalf("crash at %d: %v", at, err)
	}
	crashed := m.crashed()
	for _, again := range []int{1 + rnd.IntN(30), 0} {
		m = m.after(f, rnd)
		m.crashAt = again
		if s = h.start(t, m); s == nil {
			continue
		}
		m.crashAt = 0
		got, err := s.Load(t.Context(), "o1")
		if err != nil {
			t.Fatal(err)
		}
		switch {
		case got.Sequence != nothing:
			h.acked["o1"] = commits
			checkObject(t, "o1", s, got, commits)
			h.checkFiles(t, "o1", s, commits)
			done = true
			*there++
		case done:
			t.Fatalf("mode %d, crash at %d: the import was acknowledged but the object is missing", f, at)
		case len(got.State) > 0 || got.Hash != "":
			t.Fatalf("mode %d, crash at %d: the deleted object has %+v", f, at, got)
		default:
			*gone++
		}
		if o, err := s.Load(t.Context(), "other"); err != nil || o.Sequence != 1 || len(o.State) != 2 {
			t.Fatalf("mode %d, crash at %d: the other object is %+v, %v", f, at, o, err)
		}
		if names := m.find("incoming").list(); len(names) != 0 {
			t.Fatalf("mode %d, crash at %d: incoming/ holds %v", f, at, names)
		}
		for kind := range allKinds {
			if m.find(kind.importDir("o1")) != nil {
				t.Fatalf("mode %d, crash at %d: %s was not removed", f, at, kind.importDir("o1"))
			}
		}
		m.crashAt = again
	}
	return crashed
}

// TestExportWhileChanging exports an object while it is being changed, flushed and checkpointed. Each archive must be
// a consistent snapshot as of some commit.
func TestExportWhileChanging(t *testing.T) {
	f := newFolder(t)
	s := openStore(t, f.config, func(s *Store) { s.segmentSize, s.flushDelay, s.logSize = 16<<10, 0, 600 })
	commitRange(t, s, "a", 1, 3)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for n := uint64(4); n < 400; n++ {
			if err := s.Commit(context.Background(), []storage.Commit{numberedCommit("a", n)})[0]; err != nil {
				t.Errorf("commit %d: %v", n, err)
				return
			}
		}
	}()
	target := newFolder(t)
	to := openStore(t, target.config)
	for n := 0; ; n++ {
		r, err := s.Export(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		name := numberedCommit("a", 1).Object + "-" + "x"
		for range n {
			name += "x"
		}
		i, err := to.Import(t.Context(), name[:min(len(name), 100)], r)
		if err != nil {
			t.Fatal(err)
		}
		var all []uint64
		for k := range i.Sequence {
			all = append(all, k+1)
		}
		if len(all) <= 1000 {
			wantCommits(t, to, i.Object, all...)
		}
		select {
		case <-done:
			t.Logf("%d exports", n+1)
			return
		default:
		}
		if n > 90 {
			<-done
			return
		}
	}
}
