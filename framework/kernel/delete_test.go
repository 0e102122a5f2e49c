package kernel_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

const statefulScript = `
local calls = 0
function GET()
  calls = calls + 1
  local n = state.incr("count")
  log.info("up")
  files.put("f" .. n, "text")
  return { count = n }
end
function PUT() return { count = calls } end
function DELETE() return { count = #files.list() } end`

// publish publishes a version of the object "c".
func (s *station) publish(t *testing.T, number uint64, text string) {
	t.Helper()
	v := storage.Version{Number: number, Time: time.Now(), Hash: storage.Hash([]byte(text)), Text: []byte(text)}
	if err := s.Publish(t.Context(), "c", v); err != nil {
		t.Fatalf("version %d: %v", number, err)
	}
	s.Serve("c", kernel.Source{Version: v.Number, Program: compile(t, text)})
}

// TestDelete checks that a new incarnation keeps only the version numbers, both in memory and in storage.
func TestDelete(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.publish(t, 1, statefulScript)
	s.publish(t, 2, statefulScript+"\n")
	for range 3 {
		s.mustCount(t, "c", "GET")
	}
	if err := s.Delete(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}
	_, err := s.call("c", "GET")
	wantKind(t, err, errs.NotFound)
	if _, _, err := s.State(t.Context(), model.StateQuery{Object: "c"}); !errs.Is(err, errs.NotFound) {
		t.Errorf("State: got %v, want NotFound", err)
	}
	warm, err := s.Info(t.Context(), "c")
	if err != nil {
		t.Fatal(err)
	}
	stored, err := s.disk.Load(t.Context(), "c")
	if err != nil || stored.ObjectInfo != warm || stored.Incarnation != 2 || stored.Head != 2 ||
		stored.Hash != "" || len(stored.State) > 0 {
		t.Errorf("storage has %+v, %v; memory has %+v", stored, err, warm)
	}
	if n := len(s.logs(t, "c")); n > 0 {
		t.Errorf("%d log entries are left", n)
	}
	s.publish(t, 3, statefulScript)
	for method, want := range map[string]int{"PUT": 0, "DELETE": 0} {
		if got := s.mustCount(t, "c", method); got != want {
			t.Errorf("%s on the new incarnation returned %d, want %d", method, got, want)
		}
	}
	if got := s.mustCount(t, "c", "GET"); got != 1 {
		t.Errorf("count in the new incarnation = %d, want 1", got)
	}
	if err := s.Delete(t.Context(), "never"); err != nil { // callers, not the kernel, check that the object exists
		t.Error(err)
	}
}

// TestDeleteBetweenCalls checks that calls before a deletion finish normally, and that later calls return NotFound only once
// the deletion is durable.
func TestDeleteBetweenCalls(t *testing.T) {
	for _, c := range []struct {
		name    string
		verdict error
		deleted errs.Kind
		behind  errs.Kind
	}{
		{"stored", nil, 0, errs.NotFound},
		{"not stored", errs.New(errs.Unavailable, "", "no"), errs.Unavailable, errs.Unavailable},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newGate()
			s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
			s.put(t, "c", counter)
			g.verdict <- nil
			s.mustCount(t, "c", "GET")
			await(t, g.entered)
			release := s.holdMailbox(t, "c")
			queued := func(n int) {
				t.Helper()
				testenv.Until(t, "the next task is queued", func() bool { return s.Queued("c") == n })
			}
			queued(0)
			before := s.start("c", "PUT")
			queued(1)
			deleted := make(chan error, 1)
			go func() { deleted <- s.Delete(context.Background(), "c") }()
			queued(2)
			behind := s.start("c", "GET")
			queued(3)
			release()
			testenv.Until(t, "all three have run", func() bool { return !s.Busy("c") })
			if o := await(t, before); o.err != nil || count(t, o.result) != 1 {
				t.Errorf("the earlier call returned %s, %v; want count 1", o.result.Body, o.err)
			}
			if batch := await(t, g.entered); len(batch) != 1 || batch[0].Incarnation != 2 || batch[0].Sequence != 2 {
				t.Fatalf("unexpected batch for the deletion: %+v", batch)
			}
			if len(behind) > 0 || len(deleted) > 0 {
				t.Error("a result was returned before the deletion was stored")
			}
			g.verdict <- c.verdict
			if err := await(t, deleted); c.deleted == 0 && err != nil || c.deleted != 0 && !errs.Is(err, c.deleted) {
				t.Errorf("Delete: unexpected result %v", err)
			}
			if o := await(t, behind); !errs.Is(o.err, c.behind) {
				t.Errorf("the later call returned %v, want kind %v", o.err, c.behind)
			}
			if c.verdict == nil {
				return
			}
			next := s.start("c", "GET")
			await(t, g.entered)
			g.verdict <- nil
			if o := await(t, next); o.err != nil || count(t, o.result) != 2 {
				t.Errorf("after the failed deletion: got %s, %v; want count 2", o.result.Body, o.err)
			}
		})
	}
}

// TestUnacknowledgedDelete checks that an object is out of service if the outcome of its deletion is unknown.
func TestUnacknowledgedDelete(t *testing.T) {
	lost := false
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) {
		m.AfterCommit = func(context.Context, []storage.Commit) error {
			if lost {
				return errors.New("acknowledgment lost")
			}
			return nil
		}
	})
	s.put(t, "c", counter)
	s.mustCount(t, "c", "GET")
	lost = true
	wantKind(t, s.Delete(t.Context(), "c"), errs.Unknown)
	lost = false
	_, err := s.call("c", "GET")
	wantKind(t, err, errs.NotFound)
	if info, err := s.Info(t.Context(), "c"); err != nil || info.Incarnation != 2 {
		t.Errorf("Info = %+v, %v; want incarnation 2", info, err)
	}
}

// TestDrop checks that deleted objects keep no mailbox, and that a concurrent user of a dropped mailbox gets a new mailbox.
func TestDrop(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.publish(t, 1, statefulScript)
	had := s.Mailboxes()
	text := []byte(statefulScript)
	for n := range 100 {
		name := id.Object(fmt.Sprint("gone", n))
		v := storage.Version{Number: 1, Time: time.Now(), Hash: storage.Hash(text), Text: text}
		err := s.Publish(t.Context(), name, v)
		s.Serve(name, kernel.Source{Version: v.Number, Program: compile(t, statefulScript)})
		if err == nil {
			err = s.Delete(t.Context(), name)
		}
		if err != nil {
			t.Fatal(err)
		}
		s.Drop(name)
	}
	if n := s.Mailboxes(); n != had {
		t.Errorf("the number of mailboxes changed from %d to %d", had, n)
	}
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for range 200 {
				if err := s.AppendLog(t.Context(), "c", storage.Info, "note", nil); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for range 200 {
		if err := s.Delete(t.Context(), "c"); err != nil {
			t.Error(err)
		}
		s.Drop("c")
	}
	writers.Wait()
	s.publish(t, 2, statefulScript)
	s.mustCount(t, "c", "GET")
}
