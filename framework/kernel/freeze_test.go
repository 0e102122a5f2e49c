package kernel_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// freeze starts to freeze objects until ctx is done.
func (s *station) freeze(ctx context.Context, objects ...id.Object) <-chan outcome {
	return background(func() error { return s.Freeze(ctx, objects) })
}

func wantRestoring(t *testing.T, what string, err error) {
	t.Helper()
	if !errs.Is(err, errs.Unavailable) || errs.From(err).Code != model.Restoring {
		t.Fatalf("%s: got %v, want %s", what, err, model.Restoring)
	}
}

func TestFreezeRefusesChanges(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
		succeed(t, s.start("shop", "PUT"))
		succeed(t, s.freeze(t.Context(), "shop", "later"))
		s.put(t, "later", checkout)
		for _, object := range []id.Object{"shop", "later"} {
			for _, method := range []string{"PUT", "POST", "DELETE"} {
				_, err := s.call(object, method, model.Field{Name: "method", Value: "POST"})
				wantRestoring(t, method, err)
			}
			wantRestoring(t, "SetState", s.SetState(t.Context(), model.StateChange{Object: object, Key: "count", Value: []byte("1")}))
			set := func(_ context.Context, tx kernel.Tx) error { return tx.Set("count", []byte("1")) }
			wantRestoring(t, "UpdateLarge", s.UpdateLarge(t.Context(), object, "", model.Normal, set))
		}
		p.wantRequests(t)
		if got := s.mustCount(t, "shop", "GET"); got != 100 {
			t.Errorf("a read got %d, want 100", got)
		}
		succeed(t, s.start("front", "PUT"))
	})
}

func TestFreezeEnds(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, _ *fakeServer) {
		first, endFirst := context.WithCancel(t.Context())
		second, endSecond := context.WithCancel(t.Context())
		succeed(t, s.freeze(first, "shop", "front"), s.freeze(second, "shop", "front"))
		s.Thaw("front")
		succeed(t, s.start("front", "PUT"))

		endFirst()
		synctest.Wait()
		wantRestoring(t, "during the second freeze", (<-s.start("shop", "PUT")).err)
		endSecond()
		synctest.Wait()
		succeed(t, s.start("shop", "PUT"))
	})
}

// TestFreezeWaitsForSideEffects checks that a call that has sent a POST still commits, because its client must not repeat it.
func TestFreezeWaitsForSideEffects(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
		call := s.start("shop", "POST", model.Field{Name: "method", Value: "POST"}, how("twice"))
		p.wantRequests(t, "order 1")
		frozen := s.freeze(t.Context(), "shop")
		p.responses <- "ok"
		p.wantRequests(t, "receipt 1")
		if len(frozen) > 0 {
			t.Fatal("Freeze returned while a call held the write lock")
		}
		p.responses <- "ok"
		succeed(t, frozen)
		if got := s.mustCount(t, "shop", "GET"); got != 1 {
			t.Errorf("got the count %d, want 1", got)
		}
		succeed(t, call)
	})
}

// TestFreezeRefusesAWaitingCall checks a call that started before the freeze, but has had no side effects.
func TestFreezeRefusesAWaitingCall(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
		call := s.start("shop", "POST", model.Field{Name: "method", Value: "GET"})
		synctest.Wait()
		frozen := s.freeze(t.Context(), "shop")
		p.responses <- "ok"
		succeed(t, frozen)
		wantRestoring(t, "the call", (<-call).err)
	})
}

// TestFreezeRefusesALateLock checks a call that takes the write lock after the freeze, because it has changed another object.
func TestFreezeRefusesALateLock(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
		s.put(t, "late", `function POST() objects.call("shop", "PUT") http.fetch{ url = "https://a.example" } state.incr("count") end`)
		succeed(t, s.freeze(t.Context(), "late"))
		call := s.start("late", "POST")
		p.wantRequests(t, "")
		p.responses <- "ok"
		if err := (<-call).err; err == nil || !strings.Contains(err.Error(), "is being restored") {
			t.Errorf("got %v, want the commit to be refused", err)
		}
	})
}

func TestFreezeWaitsForStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate()
		s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
		s.put(t, "shop", checkout)
		call := s.start("shop", "PUT")
		<-g.entered
		frozen := s.freeze(t.Context(), "shop")
		if len(frozen) > 0 {
			t.Error("Freeze returned before a commit was durable")
		}
		g.verdict <- nil
		succeed(t, frozen, call)
	})
}

// withInstances is a program whose instances are created by their first write.
type withInstances struct {
	kernel.Program
	policy instance.Policy
}

func (p *withInstances) Instances() (*instance.Policy, error) { return &p.policy, nil }

func TestFencedInstanceRefusesChanges(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	s.Serve("c", kernel.Source{Version: 1, Program: &withInstances{Program: compile(t, counter)}})
	s.mustCount(t, "c:a", "GET")
	err := s.Maintain(t.Context(), "c:a", model.Normal, func(_ context.Context, tx kernel.Tx) error {
		tx.SetReserved(keyspace.Fenced, []byte("true"))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = s.call("c:a", "DELETE")
	wantRestoring(t, "a call", err)
	wantRestoring(t, "SetState", s.SetState(t.Context(), stateChange("c:a", "other")))
	if got := s.mustCount(t, "c:a", "PUT"); got != 1 {
		t.Errorf("a read got %d, want 1", got)
	}
}
