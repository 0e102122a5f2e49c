package kernel_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// fillPipeline starts calls to a counter: one call whose commit blocks in storage, enough calls to put a second batch
// in flight, and two more calls that wait behind both batches.
func fillPipeline(t *testing.T, s *station, g *commitGate) (calls []<-chan outcome) {
	t.Helper()
	s.put(t, "c", counter)
	for n := range 1 + kernel.MinSecondBatch + 2 {
		calls = append(calls, s.start("c", "GET"))
		testenv.Until(t, "the call has run", func() bool { return s.Inflight("c") == n+1 })
	}
	if n := len(await(t, g.entered)); n != 1 {
		t.Fatalf("the first batch has %d commits, want 1", n)
	}
	return calls
}

// TestSecondBatchInFlight checks that a second batch is sent while storage is processing the first, but only if enough
// commits are waiting.
func TestSecondBatchInFlight(t *testing.T) {
	g := newGate()
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	calls := fillPipeline(t, s, g)
	var sizes []int
	g.verdict <- nil
	for range 2 {
		sizes = append(sizes, len(await(t, g.entered)))
		g.verdict <- nil
	}
	if want := []int{kernel.MinSecondBatch, 2}; !slices.Equal(sizes, want) {
		t.Errorf("later batch sizes = %v, want %v", sizes, want)
	}
	for n, c := range calls {
		if o := await(t, c); o.err != nil || count(t, o.result) != n+1 {
			t.Errorf("call %d returned %s, %v", n+1, o.result.Body, o.err)
		}
	}
}

// TestFailedBatchFailsLaterCommits checks that when a batch fails, all commits that build on it also fail, both
// in-flight and waiting.
func TestFailedBatchFailsLaterCommits(t *testing.T) {
	g := newGate()
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	calls := fillPipeline(t, s, g)
	g.verdict <- errs.New(errs.Unavailable, "", "The disk is full.")
	await(t, g.entered)
	g.verdict <- nil // storage itself rejects these commits because of the gap in sequence numbers
	for n, c := range calls {
		o := await(t, c)
		if !errs.Is(o.err, errs.Unavailable) ||
			n > 0 && !strings.Contains(o.err.Error(), "depends on an earlier change that could not be saved") {
			t.Errorf("call %d: unexpected error %v", n+1, o.err)
		}
	}
	g.verdict <- nil
	if n := s.mustCount(t, "c", "GET"); n != 1 {
		t.Errorf("count = %d, want 1", n)
	}
}

// TestReloadWaitsForCommitsInFlight checks that after a commit with an unknown outcome, an object is not reloaded while
// later commits are in flight, because those commits may still be stored.
func TestReloadWaitsForCommitsInFlight(t *testing.T) {
	g := newGate()
	first := true
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) {
		m.OnCommit = g.hook
		m.AfterCommit = func(context.Context, []storage.Commit) error {
			if first {
				first = false
				return errs.New(errs.Unknown, "", "acknowledgment lost")
			}
			return nil
		}
	})
	calls := fillPipeline(t, s, g)
	g.verdict <- nil
	if o := await(t, calls[0]); !errs.Is(o.err, errs.Unknown) {
		t.Fatalf("first call: got %v, want an unknown outcome", o.err)
	}
	await(t, g.entered) // the second batch is not stored yet
	next := s.start("c", "GET")
	testenv.Until(t, "the next call has started", func() bool { return s.Busy("c") || s.Inflight("c") > kernel.MinSecondBatch })
	g.verdict <- nil
	g.verdict <- nil
	if o := await(t, next); o.err != nil || count(t, o.result) != 1+kernel.MinSecondBatch+1 {
		t.Errorf("the next call returned %s, %v", o.result.Body, o.err)
	}
}
