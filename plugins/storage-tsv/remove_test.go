package storagetsv

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// checkForgotten checks that a removed object has left no trace. Its files folder may hold uploads that were never committed.
func checkForgotten(t testing.TB, s *Store, m *memFS, name id.Object) {
	t.Helper()
	if s.objects.get(name) != nil {
		t.Fatalf("%s is still in memory", name)
	}
	for k := range fileKind {
		if n := m.find(k.dir(name)); n != nil {
			t.Fatalf("%s still exists, and holds %q", k.dir(name), n.list())
		}
	}
	for _, file := range []string{objectsFile, lossesTable.name} {
		content, err := vfs.ReadAll(m, file)
		if err != nil || bytes.Contains(content, []byte("\n"+name+"\t")) {
			t.Fatalf("%s still lists %s (error: %v):\n%s", file, name, err, content)
		}
	}
}

// removal returns the commit that removes an object.
func removal(s *Store, name id.Object) storage.Commit {
	v := s.object(name).snapshot()
	c := smallCommit(name, v.Sequence+1)
	c.Incarnation, c.Position = v.Incarnation, v.Position
	c.Remove, c.State, c.Entries = true, nil, nil
	return c
}

func mustCommit(t testing.TB, s *Store, batch ...storage.Commit) {
	t.Helper()
	noError(t, s.Commit(t.Context(), batch)...)
}

func noError(t testing.TB, results ...error) {
	t.Helper()
	if err := errors.Join(results...); err != nil {
		t.Fatal(err)
	}
}

// TestRemovedStaysAway checks that a segment that reappears cannot bring back a forgotten object.
func TestRemovedStaysAway(t *testing.T) { removedStaysAway(t) }

func removedStaysAway(t testing.TB) {
	m := newMemFS()
	s, _ := memStart(t, m, fsyncAlways)
	mustCommit(t, s, numberedCommit("a", 1))
	noError(t, s.journal.Seal())
	mustCommit(t, s, removal(s, "a"))
	noError(t, s.round(true))
	eachPowerCut(m, func(m *memFS) {
		s, _ := memStart(t, m, fsyncAlways)
		checkForgotten(t, s, m, "a")
	})
}

// TestRemoveEndsLosses checks that a loss neither outlives its object nor attaches to the next one with the same ID.
func TestRemoveEndsLosses(t *testing.T) {
	l := newLossy(t, t, removing("state/a/base.tsv"))
	l.want("state/a/base.tsv was missing")
	l.must(l.round(true))
	mustCommit(t, l.Store, removal(l.Store, "a"))
	wantLoss(t, l.Store, "")
	l.must(l.round(true))
	checkForgotten(t, l.Store, l.m, "a")
	mustCommit(t, l.Store, numberedCommit("a", 1))
	l.powerCut()
	wantLoss(t, l.Store, "")
	wantCommits(t, l.Store, "a", 1)
}

// TestRemoveWithUpload checks that the files folder lasts exactly as long as a staged upload needs it.
func TestRemoveWithUpload(t *testing.T) {
	m := newMemFS()
	s, _ := memStart(t, m, fsyncAlways)
	mustCommit(t, s, numberedCommit("a", 1))
	u, err := s.WriteFile(t.Context(), "a", strings.NewReader("x"))
	noError(t, err)
	mustCommit(t, s, removal(s, "a"))
	noError(t, s.round(true))
	checkForgotten(t, s, m, "a")
	diff(t, "files folder", m.find("files/a").list(), []string{uploadPrefix + u.ID})
	noError(t, s.DropUpload(t.Context(), "a", u.ID))
	if m.find("files/a") != nil || len(s.uploads.ready) > 0 {
		t.Errorf("the files folder remains, or is still tracked in %v", s.uploads.ready)
	}
}

// TestImportOverRemovedCrashes crashes an import while objects.tsv still has the row of the removed object.
func TestImportOverRemovedCrashes(t *testing.T) {
	from, archive := exportedWorkload(t)
	commits := from.acked["o1"]
	commits[len(commits)-1].Due = storage.Held
	for at, crashed := 1, true; crashed; at++ {
		rnd := rand.New(rand.NewPCG(uint64(at), 0))
		h, m := newHistory(), newMemFS()
		s := h.start(t, m)
		mustCommit(t, s, numberedCommit("o1", 1))
		noError(t, s.round(true))
		mustCommit(t, s, removal(s, "o1"))
		noError(t, s.flushAll())
		m.crashAt = m.ops + at
		_, importErr := s.Import(t.Context(), "o1", bytes.NewReader(archive))
		crashed = m.crashed()
		for _, f := range []crashMode{lost, mixed} {
			s := h.start(t, m.after(f, rnd))
			h.boot = 0 // both runs continue from the same disk
			noError(t, s.round(true))
			got, err := s.Load(t.Context(), "o1")
			noError(t, err)
			want := commits
			if importErr != nil && got.Sequence == 0 {
				want = nil
			}
			checkObject(t, "o1", s, got, want)
			from.checkFiles(t, "o1", s, want)
		}
	}
}

// TestRemoveWhileFlushing reuses an ID while checkpoints forget it and a reader loads it.
func TestRemoveWhileFlushing(t *testing.T) {
	m := newMemFS()
	s, _ := memStart(t, m, fsyncAlways)
	done := make(chan struct{})
	var background sync.WaitGroup
	defer background.Wait()
	defer close(done)
	for _, step := range []func() error{
		func() error { return s.round(true) },
		func() error {
			o, err := s.Load(t.Context(), "a:1")
			if err == nil && o.Sequence == 0 && len(o.State) > 0 {
				return fmt.Errorf("a removed object has the state %v", o.State)
			}
			return err
		},
	} {
		background.Go(func() {
			for {
				select {
				case <-done:
					return
				case <-time.After(50 * time.Microsecond):
				}
				if err := step(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for range 300 {
		mustCommit(t, s, numberedCommit("a:1", 1))
		wantCommits(t, s, "a:1", 1)
		mustCommit(t, s, removal(s, "a:1"))
		runtime.Gosched()
	}
	wantLoss(t, s, "")
}

// cpuTime returns the CPU time that the process has used.
func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	noError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkInstances creates, updates, reopens and removes 20,000 instances with one key each. It reports the CPU time per instance,
// including flushes and checkpoints.
func BenchmarkInstances(b *testing.B) {
	const n, perBatch = 20_000, 50
	for b.Loop() {
		config := plugin.Config{Station: testStation, DataDir: b.TempDir()}
		open := func() *Store {
			s := New(slog.New(slog.DiscardHandler), "test")
			s.manual = true
			noError(b, s.Configure(b.Context(), config))
			return s
		}
		s := open()
		phase := func(unit string, commit func(id.Object) storage.Commit) {
			began := cpuTime(b)
			for i := 0; i < n; i += perBatch {
				var batch []storage.Commit
				for k := range perBatch {
					c := commit(id.Object(fmt.Sprintf("cart:%08x", uint32(i+k)*2654435761)))
					c.Entries = nil
					batch = append(batch, c)
				}
				mustCommit(b, s, batch...)
				_, err := s.Objects(b.Context(), storage.ObjectsQuery{Prefix: "cart:", Limit: 1})
				noError(b, err)
				if i%1000 == 0 {
					noError(b, s.round(false))
				}
			}
			noError(b, s.round(true))
			b.ReportMetric(float64((cpuTime(b)-began).Microseconds())/n, unit)
		}
		phase("µs/create", func(name id.Object) storage.Commit { return smallCommit(name, 1) })
		phase("µs/write", func(name id.Object) storage.Commit { return smallCommit(name, 2) })
		noError(b, s.Close(b.Context()))
		s = nil
		empty, began := testenv.LiveHeap(), cpuTime(b)
		s = open()
		b.ReportMetric(float64((cpuTime(b) - began).Milliseconds()), "ms/start")
		b.ReportMetric(float64(testenv.LiveHeap()-empty)/n, "B/instance")
		for len(s.queues.unchecked.list) > 0 { // background work that belongs to the startup
			s.checkLogs()
		}
		phase("µs/remove", func(name id.Object) storage.Commit { return removal(s, name) })
		b.ReportMetric(float64(testenv.LiveHeap()-empty)/n, "B/removed")
		noError(b, s.Close(b.Context()))
	}
}
