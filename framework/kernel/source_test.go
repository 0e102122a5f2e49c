package kernel_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestWithdraw checks that a withdrawn object rejects all calls, including queued ones, and keeps its state.
func TestWithdraw(t *testing.T) {
	entered := make(chan struct{}, 1)
	release := make(chan struct{})
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "c", counter)
	if n := s.mustCount(t, "c", "GET"); n != 1 {
		t.Fatalf("count = %d, want 1", n)
	}
	running := make(chan error, 1)
	go func() { // holds the mailbox
		running <- s.Hold(t.Context(), "c", func() { entered <- struct{}{}; <-release })
	}()
	await(t, entered)
	waiting := s.start("c", "GET")
	testenv.Until(t, "the call waits", func() bool { return s.Queued("c") == 1 })
	s.Withdraw("c")
	_, err := s.call("c", "GET")
	wantKind(t, err, errs.NotFound)
	close(release)
	wantKind(t, await(t, waiting).err, errs.NotFound)
	if err := await(t, running); err != nil {
		t.Error(err)
	}
	s.put(t, "c", counter)
	if n := s.mustCount(t, "c", "GET"); n != 2 {
		t.Errorf("count after returning to service = %d, want 2", n)
	}
}

// TestAppendLogAndInfo checks that AppendLog creates a commit, and that Info reflects that commit.
func TestAppendLogAndInfo(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	if err := s.AppendLog(t.Context(), "c", storage.Error, "broken", []byte(`{"line":2}`)); err != nil {
		t.Fatal(err)
	}
	logs := s.logs(t, "c")
	if len(logs) != 1 || logs[0].Level != storage.Error || logs[0].Message != "broken" ||
		!strings.Contains(string(logs[0].Fields), `"line":2`) {
		t.Errorf("the log is %+v", logs)
	}
	info, err := s.Info(t.Context(), "c")
	if err != nil || info.Sequence != 1 || info.Head != 0 {
		t.Errorf("Info = %+v, %v; want sequence 1 and no version", info, err)
	}
}

// TestInfoOfABusyObject checks that Info does not wait for a busy object.
func TestInfoOfABusyObject(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	if err := s.AppendLog(t.Context(), "c", storage.Info, "one", nil); err != nil {
		t.Fatal(err)
	}
	if err := s.Hold(t.Context(), "c", func() {
		if info, err := s.Info(t.Context(), "c"); err != nil || info.Sequence != 1 {
			t.Errorf("Info = %+v, %v; want sequence 1", info, err)
		}
	}); err != nil {
		t.Error(err)
	}
}

// TestInfoMakesNoMailbox checks that Info creates no mailbox for an unknown ID, and finds a stored object that has no mailbox
// yet.
func TestInfoMakesNoMailbox(t *testing.T) {
	m := storagetest.NewMemory()
	s := newStationOver(t, m, kernel.DefaultLimits())
	if err := s.AppendLog(t.Context(), "c", storage.Info, "one", nil); err != nil {
		t.Fatal(err)
	}
	had := s.Mailboxes()
	for n := range 100 {
		if info, err := s.Info(t.Context(), id.Object(fmt.Sprintf("none%d", n))); err != nil || info.Sequence != 0 || info.Hash != "" {
			t.Errorf("Info of an unknown object = %+v, %v; want the zero value", info, err)
		}
	}
	if n := s.Mailboxes(); n != had {
		t.Errorf("the number of mailboxes changed from %d to %d", had, n)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.Crash()
	again := newStationOver(t, m, kernel.DefaultLimits())
	if info, err := again.Info(t.Context(), "c"); err != nil || info.Sequence != 1 {
		t.Errorf("Info of a stored object = %+v, %v; want sequence 1", info, err)
	}
}
