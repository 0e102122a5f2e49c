package storagetsv

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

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

// commitAllKinds commits a key, a log entry and a file to object "a", and a version if withVersion is set.
func commitAllKinds(t *testing.T, s *Store, withVersion bool) {
	t.Helper()
	v := s.object("a").snapshot()
	u, err := s.WriteFile(t.Context(), "a", strings.NewReader("x"))
	noError(t, err)
	c := smallCommit("a", v.Sequence+1)
	c.Incarnation, c.Entries[0].ID.Boot = max(v.Incarnation, 1), s.boot
	file := storage.File{Name: "f", Size: u.Size, Hash: u.Hash, Time: time.Unix(1, 0), Stamp: c.Stamp}
	c.Files = []storage.FileChange{{Upload: u.ID, File: file}}
	if withVersion {
		c.Version = &storage.Version{Number: v.Head + 1, Time: file.Time, Hash: storage.Hash(nil)}
	}
	mustCommit(t, s, c)
	noError(t, s.round(true))
}

// stateOnlyArchive returns an archive with two keys and nothing else. The imported object has incarnation 3.
func stateOnlyArchive(t *testing.T) []byte {
	t.Helper()
	s, _ := memStart(t, newMemFS(), fsyncAlways)
	c := numberedCommit("a", 1)
	c.Entries = nil
	mustCommit(t, s, c)
	var b bytes.Buffer
	r, err := s.Export(t.Context(), "a")
	noError(t, err, archive.WriteAfter(&b, archive.After{Incarnation: 3, Sequence: 2}))
	_, err = b.ReadFrom(r)
	noError(t, err, r.Close())
	return b.Bytes()
}

// TestImportCreatesNoEmptyTables crashes at every operation while importing an object that has only keys. The imported object must have
// no other folder, not even one of the object that it replaced, and must accept every kind of change.
func TestImportCreatesNoEmptyTables(t *testing.T) {
	stateOnly := stateOnlyArchive(t)
	for name, prepare := range map[string]func(*testing.T, *Store){
		"new":      func(*testing.T, *Store) {},
		"instance": func(t *testing.T, s *Store) { commitAllKinds(t, s, false) },
		"deleted": func(t *testing.T, s *Store) {
			commitAllKinds(t, s, true)
			mustCommit(t, s, storage.Commit{Object: "a", Incarnation: 2, Sequence: 2, Stamp: smallCommit("a", 2).Stamp})
		},
		"removed": func(t *testing.T, s *Store) {
			commitAllKinds(t, s, false)
			mustCommit(t, s, removal(s, "a"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			for at := 1; ; at++ {
				m := newMemFS()
				s, _ := memStart(t, m, fsyncAlways)
				prepare(t, s)
				noError(t, s.flushAll())
				m.crashAt = m.ops + at
				_, err := s.Import(t.Context(), "a", bytes.NewReader(stateOnly))
				for _, f := range []crashMode{lost, mixed} {
					disk := m.after(f, rand.New(rand.NewPCG(uint64(at), 0)))
					restarted, _ := memStart(t, disk, fsyncAlways)
					if err == nil || restarted.object("a").snapshot().Incarnation == 3 {
						checkStateOnly(t, restarted, disk)
					}
				}
				if !m.crashed() {
					m.crashAt = 0
					noError(t, err)
					checkStateOnly(t, s, m)
					return
				}
			}
		})
	}
}

func checkStateOnly(t *testing.T, s *Store, m *memFS) {
	t.Helper()
	noError(t, s.round(true))
	for k := range allKinds {
		if names := m.find(k.folder()).list(); k != stateKind && len(names) > 0 {
			t.Fatalf("%s/ holds %q", k.folder(), names)
		}
	}
	commitAllKinds(t, s, true)
	m = m.after(lost, nil)
	s, _ = memStart(t, m, fsyncAlways)
	o, err := s.Load(t.Context(), "a")
	noError(t, err)
	if len(o.State) != 3 || m.find("files/a/f") == nil || m.find("logs/a/log.tsv") == nil || m.find("versions/a/metadata.tsv") == nil {
		t.Fatalf("the commit after the import is incomplete: %+v", o)
	}
	wantLoss(t, s, "")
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
