package kv_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

var errPower = errors.New("power failure")

// workload makes every kind of change to a store. The workload stops at the first error, and records which changes were
// acknowledged up to that point.
type workload struct {
	f        *fixture
	archive  []byte
	acked    []string
	sequence map[id.Object]uint64 // last acknowledged sequence number per object
}

// stored submits the commits and reports whether all of them were acknowledged.
func (s *workload) stored(commits ...storage.Commit) bool {
	for i, err := range s.f.Commit(s.f.t.Context(), commits) {
		if err != nil {
			return false
		}
		s.sequence[commits[i].Object] = commits[i].Sequence
	}
	return true
}

func (s *workload) run() bool {
	f, ctx := s.f, s.f.t.Context()
	if !s.stored(commit("a", 1, 1), commit("b", 1, 1)) {
		return false
	}
	u, err := f.WriteFile(ctx, "a", bytes.NewReader(bytes.Repeat([]byte("one "), 1000)))
	if err != nil || !s.stored(withFile(commit("a", 1, 2), "f", u)) {
		return false
	}
	s.acked = append(s.acked, "one ")
	left, err := f.WriteFile(ctx, "a", bytes.NewReader(bytes.Repeat([]byte("x"), 2000)))
	if err != nil || f.DropUpload(ctx, "a", left.ID) != nil {
		return false
	}
	if _, err := f.WriteFile(ctx, "a", bytes.NewReader(bytes.Repeat([]byte("y"), 2000))); err != nil {
		return false
	}
	u, err = f.WriteFile(ctx, "a", bytes.NewReader(bytes.Repeat([]byte("two "), 1000)))
	if err != nil || !s.stored(withFile(commit("a", 1, 3), "f", u)) {
		return false
	}
	s.acked = append(s.acked, "two ")
	if _, err := f.Import(ctx, "i", bytes.NewReader(s.archive)); err != nil {
		return false
	}
	s.sequence["i"] = 12
	return s.stored(commit("b", 2, 2), commit("b", 2, 3)) && s.stored(commit("i", 1, 13))
}

// TestCrash simulates a crash at every transaction of a workload, once keeping the transaction and once losing it.
// Acknowledged changes must survive, other changes must be atomic, and no rows may leak.
func TestCrash(t *testing.T) {
	from := newFixture(t)
	from.fill("o", 1, 1, 10)
	from.must(withFile(commit("a", 1, 1), "g", from.upload([]byte("for a"))))
	u, err := from.WriteFile(t.Context(), "o", bytes.NewReader(bytes.Repeat([]byte("0123456789"), 300)))
	if err != nil {
		t.Fatal(err)
	}
	from.must(withFile(commit("o", 1, 11), "f", u), commit("o", 1, 12))
	archive := from.export("o")

	points := 0
	for _, keep := range []bool{false, true} {
		for n := 1; ; n++ {
			f := newFixture(t)
			s := &workload{f: f, archive: archive, sequence: map[id.Object]uint64{}}
			updates := 0
			var reached atomic.Bool
			f.disk.OnUpdate(func() (bool, error) { // Updates never run concurrently
				updates++
				if updates < n {
					return true, nil
				}
				f.disk.OnUpdate(nil)
				reached.Store(true)
				return keep, errPower
			})
			completed := s.run()
			f.disk.Crash()
			if !reached.Load() {
				if !completed {
					t.Fatalf("point %d: the workload failed without an injected fault", n)
				}
				break
			}
			points++
			// The store starts rejecting calls just before calling End, and End may run on the sweeper's goroutine.
			testenv.Until(f.t, fmt.Sprintf("point %d: End is called", n), func() bool { return f.ended.Load() > 0 })
			if f.ended.Load() != 1 {
				t.Fatalf("point %d: End was called %d times, want 1", n, f.ended.Load())
			}
			f.open()
			s.check(fmt.Sprintf("point %d, kept %v", n, keep))
		}
	}
	if points < 40 {
		t.Errorf("got %d crash points, want at least 40", points)
	}
}

// check verifies the store's contents after a crash.
func (s *workload) check(when string) {
	f := s.f
	f.t.Helper()
	imported := false
	for _, name := range []id.Object{"a", "b", "i"} {
		o, err := f.Load(f.t.Context(), name)
		if err != nil {
			f.t.Fatalf("%s: Load %s: %v", when, name, err)
		}
		log := f.logs(storage.LogsQuery{Object: name, Limit: 100, Oldest: true})
		want := int(o.Sequence)
		if o.Incarnation == 2 {
			want--
		}
		if o.Sequence < s.sequence[name] || len(o.State) != want || len(log) != want {
			f.t.Errorf("%s: object %s is at sequence %d with %d keys and %d entries; sequence %d was acknowledged",
				when, name, o.Sequence, len(o.State), len(log), s.sequence[name])
		}
		imported = name == "i" && o.Sequence > 0
	}
	s.checkFile(when)
	f.swept()
	if imported {
		f.export("i")
	} else if _, err := f.Import(f.t.Context(), "i", bytes.NewReader(s.archive)); err != nil {
		f.t.Errorf("%s: retrying the import: %v", when, err)
	}
	f.swept()
}

func (s *workload) checkFile(when string) {
	f := s.f
	_, r, err := f.ReadFile(f.t.Context(), "a", "f", 0)
	if errs.Is(err, errs.NotFound) && len(s.acked) == 0 {
		return
	}
	if err != nil {
		f.t.Errorf("%s: ReadFile: %v", when, err)
		return
	}
	defer func() { _ = r.Close() }()
	b, err := io.ReadAll(r)
	allowed := append([]string{"two "}, s.acked...)
	if len(s.acked) == 0 {
		allowed = []string{"one "}
	} else if len(s.acked) == 2 {
		allowed = []string{"two "}
	}
	if err != nil || len(b) != 4000 || !slices.Contains(allowed, string(b[:4])) {
		f.t.Errorf("%s: the file has %d bytes, %.4q…, %v; want one of %q", when, len(b), b, err, allowed)
	}
}

// TestUnknownOutcomeStopsStore checks that a database error with an unknown outcome stops the store.
func TestUnknownOutcomeStopsStore(t *testing.T) {
	f := newFixture(t)
	f.must(commit("a", 1, 1))
	f.disk.OnUpdate(func() (bool, error) { return true, errPower })
	bad := commit("a", 1, 3)
	got := f.Commit(t.Context(), []storage.Commit{commit("a", 1, 2), commit("b", 1, 1), bad, bad})
	for i, want := range []errs.Kind{errs.Unknown, errs.Unknown, errs.Unknown, errs.OutOfSequence} {
		if !errs.Is(got[i], want) {
			t.Errorf("result %d = %v, want %v", i, got[i], want)
		}
	}
	f.disk.OnUpdate(nil)
	if f.ended.Load() != 1 {
		t.Errorf("End was called %d times, want 1", f.ended.Load())
	}
	if h := f.Health(t.Context()); h.OK || h.Problem == "" {
		t.Errorf("Health = %+v, want a problem", h)
	}
	_, err := f.Load(t.Context(), "a")
	got = f.Commit(t.Context(), []storage.Commit{commit("a", 1, 2)})
	if !errs.Is(err, errs.Unavailable) || !errs.Is(got[0], errs.Unavailable) {
		t.Errorf("after the store stopped: Load returned %v and Commit returned %v, want errs.Unavailable", err, got[0])
	}
}

// TestRecoversFromFullDisk checks that the store keeps running, and keeps its uploads, after errs.Unavailable.
func TestRecoversFromFullDisk(t *testing.T) {
	f := newFixture(t)
	u := f.upload([]byte("content"))
	f.disk.OnUpdate(func() (bool, error) { return false, errs.New(errs.Unavailable, "", "The disk is full.") })
	c := withFile(commit("a", 1, 1), "f", u)
	if got := f.Commit(t.Context(), []storage.Commit{c})[0]; !errs.Is(got, errs.Unavailable) {
		t.Errorf("Commit: got %v, want errs.Unavailable", got)
	}
	if _, err := f.WriteFile(t.Context(), "a", bytes.NewReader([]byte("x"))); !errs.Is(err, errs.Unavailable) {
		t.Errorf("WriteFile: got %v, want errs.Unavailable", err)
	}
	if h := f.Health(t.Context()); h.OK || h.Problem != "The disk is full." {
		t.Errorf("Health with a full disk = %+v, want the database's message", h)
	}
	f.Sweep()
	if f.Health(t.Context()).OK {
		t.Error("Health is OK although the disk is still full")
	}
	f.disk.OnUpdate(nil)
	f.Sweep() // the store must recover without a commit, because a station that is not ready receives no commits
	if f.ended.Load() != 0 || !f.Health(t.Context()).OK {
		t.Errorf("End was called %d times and Health = %+v, want 0 and OK", f.ended.Load(), f.Health(t.Context()))
	}
	f.must(c)
	f.swept()
}
