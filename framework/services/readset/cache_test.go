package readset

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/storage"
)

// fakeVM reads the key "a". A POST changes the VM.
type fakeVM struct {
	kernel.VM
	changed bool
	during  func(tx model.Object) // if not nil, runs after the read
}

func (vm *fakeVM) Unchanged() bool { return !vm.changed }
func (*fakeVM) Spent() bool        { return false }

func (vm *fakeVM) Call(_ context.Context, o model.Object, r model.Request) (model.Result, error) {
	o.Get("a")
	if vm.during != nil {
		vm.during(o)
	}
	vm.changed = vm.changed || r.Call.Method == "POST"
	return model.Result{Status: 200, Reuse: model.Cacheable}, nil
}

type fakeTx struct{ kernel.CallTx }

func (fakeTx) Get(string) ([]byte, bool)             { return nil, false }
func (fakeTx) Discard() bool                         { return false }
func (fakeTx) Now() time.Time                        { return time.Now() }
func (fakeTx) Expiring(func(string, time.Time) bool) {}

// hits reports whether the last of n calls receives a cached response.
func hits(t *testing.T, c kernel.Cache, vm kernel.VM, call model.Call, n int) (cached bool) {
	t.Helper()
	for range n {
		r, err := c.Call(t.Context(), vm, fakeTx{}, model.Request{Call: call, Redact: new([]string)})
		if err != nil {
			t.Fatal(err)
		}
		cached = r.Cached
	}
	return cached
}

func TestCommitInvalidatesOnlyReaders(t *testing.T) {
	for key, kept := range map[string]bool{
		"a": false, "ab": true, keyspace.Expiry + "a": false, keyspace.Migration + "first": false, keyspace.History + "a": true,
	} {
		c, get := New().NewCache(), model.Call{Method: "GET"}
		hits(t, c, &fakeVM{}, get, 2)
		c.Changed(&storage.Commit{State: []storage.StateChange{{Key: key}}})
		if got := hits(t, c, &fakeVM{}, get, 1); got != kept {
			t.Errorf("after a change to %q: cached is %t", key, got)
		}
	}
}

// TestMissedCommits checks a call that is overtaken after its read.
func TestMissedCommits(t *testing.T) {
	write := func(key string) *storage.Commit { return &storage.Commit{State: []storage.StateChange{{Key: key}}} }
	for name, test := range map[string]struct {
		commits []*storage.Commit
		stale   bool
	}{
		"another key":    {[]*storage.Commit{write("b")}, false},
		"its key first":  {[]*storage.Commit{write("a"), write("b")}, true},
		"its key last":   {[]*storage.Commit{write("b"), write("a")}, true},
		"discarded data": {[]*storage.Commit{nil}, true},
	} {
		c, get := New().NewCache(), model.Call{Method: "GET", Listener: &events.Listener{}}
		w := NewWatch(&get, nil)
		hits(t, c, &fakeVM{during: func(model.Object) {
			for _, commit := range test.commits {
				c.Changed(commit)
			}
		}}, get, 1)
		if w.set.isStale() != test.stale || hits(t, c, &fakeVM{}, get, 1) == test.stale {
			t.Errorf("%s: want stale = %t for the watcher and the response", name, test.stale)
		}
		if !hits(t, c, &fakeVM{}, get, 1) {
			t.Errorf("%s: the commits have invalidated a later call", name)
		}
	}
}

// TestTwoVMs checks an object that uses a fresh VM while a detached call has its changed one.
func TestTwoVMs(t *testing.T) {
	c, changed, get := New().NewCache(), &fakeVM{}, model.Call{Method: "GET", Listener: &events.Listener{}}
	hits(t, c, changed, model.Call{Method: "POST"}, 1)
	if !hits(t, c, &fakeVM{}, get, 3) || hits(t, c, changed, get, 1) {
		t.Error("want a cached response for the fresh VM only")
	}
	w := NewWatch(&get, nil)
	hits(t, c, &fakeVM{}, get, 1)
	if w.set.until.IsZero() {
		t.Error("the watcher would never see the changed VM")
	}
	w.Close()
	c.Changed(nil)
	if n := c.(*cache).index.readers.Len(); n > 0 || c.Size() > 0 {
		t.Errorf("%d reads and %d bytes are left", n, c.Size())
	}
}

// TestSlowWatchersDelayOnlyEachOther refreshes 40 watchers of one result, while four other objects keep rerunning for 100 ms.
func TestSlowWatchersDelayOnlyEachOther(t *testing.T) {
	for cost, most := range map[time.Duration]int64{0: 0, slowTime: 5} {
		synctest.Test(t, func(t *testing.T) {
			s := &Station{cores: 1}
			watch := func(c kernel.Cache, client int, cost time.Duration) *Watch {
				invoke := func(ctx context.Context, call model.Call) (model.Result, error) {
					yield := func() { time.Sleep(cost) }
					return c.Call(ctx, yieldingVM{&fakeVM{}}, fakeTx{}, model.Request{Call: call, Redact: new([]string), Yield: yield})
				}
				get := model.Call{Method: "GET", IP: address(client), Listener: &events.Listener{}}
				w := NewWatch(&get, invoke)
				if _, err := invoke(t.Context(), get); err != nil {
					t.Error(err)
				}
				return w
			}
			var reports atomic.Int64
			var reporters, fans sync.WaitGroup
			ctx, stop := context.WithCancel(t.Context())
			for i := range 4 {
				w := watch(s.NewCache(), 100+i, 100*time.Millisecond)
				reporters.Go(func() {
					for err := error(nil); err == nil; reports.Add(1) {
						w.cache.Changed(nil)
						_, err = w.Refresh(ctx)
					}
				})
			}
			score, goal := s.NewCache(), make(chan struct{})
			for i := range 40 {
				w := watch(score, i, cost)
				fans.Go(func() {
					<-goal
					if _, err := w.Refresh(ctx); err != nil {
						t.Error(err)
					}
				})
			}
			time.Sleep(slowTime) // into the middle of a report
			score.Changed(nil)
			reports.Store(0)
			close(goal)
			fans.Wait()
			if n := reports.Load(); n > most {
				t.Errorf("a result that takes %v waited for %d slow reruns, want at most %d", cost, n, most)
			}
			stop()
			reporters.Wait()
		})
	}
}

// yieldingVM yields once per call.
type yieldingVM struct{ *fakeVM }

func (vm yieldingVM) Call(ctx context.Context, o model.Object, r model.Request) (model.Result, error) {
	r.Yield()
	return vm.fakeVM.Call(ctx, o, r)
}
