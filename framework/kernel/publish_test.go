package kernel_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestPublish checks that a repeatedly published version is stored only once, and that the newest version is in service.
func TestPublish(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	for i, number := range []uint64{1, 1, 4, 1} { // versions 2 and 3 existed only on other stations
		s.publish(t, number, fmt.Sprintf(`function GET() return { count = %d } end`, number))
		if got, want := s.mustCount(t, "c", "GET"), []int{1, 1, 4, 4}[i]; got != want {
			t.Errorf("after publishing version %d, version %d is in service, want %d", number, got, want)
		}
	}
	list, err := s.disk.Versions(t.Context(), storage.VersionsQuery{Object: "c", Limit: 9})
	if err != nil || len(list) != 2 || list[0].Number != 4 || list[1].Number != 1 {
		t.Errorf("stored versions = %v, %v; want 4 and 1", list, err)
	}
}

// TestInternalWorkGoesFirst checks that internal work, such as publishing a fix for a busy object, overtakes queued
// calls. A deletion waits its turn, so earlier calls still finish.
func TestInternalWorkGoesFirst(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.Waiting = 3
	s := newStation(t, limits, nil)
	s.publish(t, 1, "function GET() return { count = 1 } end")
	release, held := s.holdMailbox(t, "c"), make(chan error, 2)
	queued := 0
	waits := func() {
		t.Helper()
		queued++
		testenv.Until(t, "the task is queued", func() bool { return s.Queued("c") == queued })
	}
	calls := []<-chan outcome{s.start("c", "GET")}
	waits()
	calls = append(calls, s.start("c", "GET"))
	waits()
	go func() { held <- s.Delete(context.Background(), "c") }()
	waits()
	_, err := s.call("c", "GET")
	wantKind(t, err, errs.Busy)
	go func() {
		held <- s.Hold(context.Background(), "c", func() {
			if n := s.Queued("c"); n != 3 {
				t.Errorf("the internal work started with %d tasks queued, want 3", n)
			}
		})
	}()
	waits()
	if err := await(t, release()); err != nil {
		t.Error(err)
	}
	for range cap(held) {
		if err := await(t, held); err != nil {
			t.Error(err)
		}
	}
	for _, c := range calls {
		if o := await(t, c); o.err != nil || count(t, o.result) != 1 {
			t.Errorf("a queued call returned %s, %v", o.result.Body, o.err)
		}
	}
	_, err = s.call("c", "GET")
	wantKind(t, err, errs.NotFound)
}

// TestOlderVersionDoesNotReplaceANewerOne checks that the newest version stays in service if publications finish out of order.
func TestOlderVersionDoesNotReplaceANewerOne(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	for _, version := range []uint64{2, 1} {
		s.Serve("c", kernel.Source{Version: version, Program: compile(t, fmt.Sprintf("function GET() return { count = %d } end", version))})
	}
	if got := s.mustCount(t, "c", "GET"); got != 2 {
		t.Errorf("version %d is in service, want 2", got)
	}
}

// TestPublishTwice checks that a version that is already stored needs no further commit.
func TestPublishTwice(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	for range 2 {
		s.publish(t, 1, "function GET() end")
	}
	if o, err := s.disk.Load(t.Context(), "c"); err != nil || o.Sequence != 1 || o.Head != 1 {
		t.Errorf("got version %d after %d commits, %v; want version 1 after one commit", o.Head, o.Sequence, err)
	}
}
