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
)

// ahead begins calls of a counter: one whose commit hangs in storage, as many more as are
// worth a batch that goes ahead of the answer, and two that wait behind these.
func ahead(t *testing.T, s *station, g *serviceState) (calls []<-chan outcome) {
	t.Helper()
	s.put(t, "c", counter)
	for n := range 1 + kernel.MinSecondBatch + 2 {
		calls = append(calls, s.start("c", "GET"))
		until(t, "the call has run", func() bool { return s.Inflight("c") == n+1 })
	}
	if n := len(await(t, g.entered)); n != 1 {
		t.Fatalf("The first batch has %d commits.", n)
	}
	return calls
}

// While storage has a batch the next one is on its way already, so that storage need not
// wait for it; what is worth none waits for the answer.
func TestBatchGoesAhead(t *testing.T) {
	g := newGate()
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	calls := ahead(t, s, g)
	var sizes []int
	g.verdict <- nil
	for range 2 {
		sizes = append(sizes, len(await(t, g.entered)))
		g.verdict <- nil
	}
	if want := []int{kernel.MinSecondBatch, 2}; !slices.Equal(sizes, want) {
		t.Errorf("Batches of %v commits follow the first, want %v", sizes, want)
	}
	for n, c := range calls {
		if o := await(t, c); o.err != nil || count(t, o.result) != n+1 {
			t.Errorf("Call %d: %s, %v", n+1, o.result.Body, o.err)
		}
	}
}

// A batch that fails takes with it what went ahead on top of it, and what waits.
func TestBatchAheadOfAFailure(t *testing.T) {
	g := newGate()
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
	calls := ahead(t, s, g)
	g.verdict <- errs.New(errs.Unavailable, "", "The disk is full.")
	await(t, g.entered)
	g.verdict <- nil // storage itself refuses them, since they leave out a sequence
	for n, c := range calls {
		o := await(t, c)
		if !errs.Is(o.err, errs.Unavailable) || n > 0 && !strings.Contains(o.err.Error(), "this one builds on it; it was not stored") {
			t.Errorf("Call %d: %v", n+1, o.err)
		}
	}
	g.verdict <- nil
	if n := s.mustCount(t, "c", "GET"); n != 1 {
		t.Errorf("The next call counts to %d", n)
	}
}

// An object whose commit is in doubt is not read again before all that went ahead is
// decided: it may have been stored.
func TestReloadWaitsForWhatWentAhead(t *testing.T) {
	g := newGate()
	first := true
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) {
		m.OnCommit = g.hook
		m.AfterCommit = func(context.Context, []storage.Commit) error {
			if first {
				first = false
				return errs.New(errs.Unknown, "", "The answer is lost.")
			}
			return nil
		}
	})
	calls := ahead(t, s, g)
	g.verdict <- nil
	if o := await(t, calls[0]); !errs.Is(o.err, errs.Unknown) {
		t.Fatalf("The call whose answer is lost: %v", o.err)
	}
	await(t, g.entered) // what went ahead has not been stored yet
	next := s.start("c", "GET")
	until(t, "the next call has begun", func() bool { return s.Busy("c") || s.Inflight("c") > kernel.MinSecondBatch })
	g.verdict <- nil
	g.verdict <- nil
	if o := await(t, next); o.err != nil || count(t, o.result) != 1+kernel.MinSecondBatch+1 {
		t.Errorf("The next call: %s, %v", o.result.Body, o.err)
	}
}
