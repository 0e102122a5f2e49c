package registry_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// TestRestore checks that changes found only in the station's cache are written back to the store during a recovery.
func TestRestore(t *testing.T) {
	edit := func(r *registry.Registry, object id.Object, base uint64, text string) {
		t.Helper()
		e := registry.Edit{Object: object, Path: string(object) + ".lua", Base: base, Version: version(text)}
		if _, err := r.Publish(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	behind, before := bootstrapped(t)
	_, ahead := bootstrapped(t)
	for _, r := range []*registry.Registry{before, ahead} {
		edit(r, "changed", 0, "one")
		edit(r, "deleted", 0, "one")
		edit(r, "lost", 0, "one")
	}
	edit(ahead, "changed", 1, "two")
	edit(ahead, "new", 0, "one")
	edit(ahead, "lost", 1, "two")
	edit(ahead, "lost as a whole", 0, "two")
	if _, err := ahead.AddStation(t.Context(), registry.Station{ID: "s2", Key: []byte("b")}, ""); err != nil {
		t.Fatal(err)
	}
	if err := ahead.Delete(t.Context(), "deleted", 1); err != nil {
		t.Fatal(err)
	}
	o := options(t, behind, "s1")
	if err := registry.WriteCache(o.File, ahead.Snapshot(), cluster.Delta{}); err != nil {
		t.Fatal(err)
	}
	o.Generation = 7
	o.Version = func(_ context.Context, object id.Object, number uint64) (storage.Version, error) {
		if object == "lost" || object == "lost as a whole" {
			return storage.Version{}, errs.New(errs.NotFound, "", "There is no such version.")
		}
		return version(map[uint64]string{1: "one", 2: "two"}[number]), nil
	}
	recovered := openWith(t, o)
	edit(recovered, "changed", 2, "three")
	edit(recovered, "lost", 1, "three")

	other := open(t, behind, "s2") // starts without a cache
	if err := other.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, r := range []*registry.Registry{recovered, other} {
		for object, want := range map[id.Object]uint64{"changed": 3, "new": 1, "lost": 2, "lost as a whole": 0} {
			if s, _ := r.Source(object); s.Version.Number != want {
				t.Errorf("%q has version %d, want %d", object, s.Version.Number, want)
			}
		}
		if s, _ := r.Source("deleted"); !s.Deleted || r.Home("deleted") != "" || r.Home("lost as a whole") != "" || len(r.Stations()) != 2 {
			t.Errorf("deleted source = %+v with home %q; %d stations", s, r.Home("deleted"), len(r.Stations()))
		}
		was, _ := ahead.Ownership("new")
		if l, _ := r.Ownership("new"); l.IsOpen() || l.Home != "s1" || l.Epoch != was.Epoch+1<<10 {
			t.Errorf("ownership = %+v, was %+v; want a later epoch that has not started", l, was)
		}
	}
	all, err := other.Changed(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		if !s.Deleted && storage.Hash(s.Version.Text) != s.Version.Hash {
			t.Errorf("%q has the wrong source %q", s.Object, s.Version.Text)
		}
	}

	was, _ := recovered.Ownership("new")
	o.File = t.TempDir() + "/registry.json" // losing the cache must not raise the epochs again
	if l, _ := openSynced(t, o).Ownership("new"); l.Epoch != was.Epoch {
		t.Errorf("epoch after another start = %d, want %d", l.Epoch, was.Epoch)
	}
}

func openSynced(t *testing.T, o registry.Options) *registry.Registry {
	t.Helper()
	r := openWith(t, o)
	if err := r.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	return r
}

// rejectingStore is a store that rejects every conditional change.
type rejectingStore struct {
	cluster.Store
	attempts int
}

func (s *rejectingStore) Change(ctx context.Context, c cluster.Change) (cluster.Changed, error) {
	s.attempts++
	c.Put, c.If = nil, nil
	done, err := s.Store.Change(ctx, c)
	done.Applied = false
	return done, err
}

// TestRefusedChanges checks that if the store keeps rejecting a change, the change fails after a bounded number of attempts or when
// ctx is done.
func TestRefusedChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options(t, clustertest.NewMemory(), "s1")
		s := &rejectingStore{Store: o.Store}
		o.Store = s
		r := openWith(t, o)
		if err := r.Bootstrap(t.Context(), registry.Station{ID: "s1"}, "token"); !errs.Is(err, errs.Unavailable) || s.attempts > 1000 {
			t.Errorf("after %d attempts: got %v, want Unavailable", s.attempts, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		if err := r.Bootstrap(ctx, registry.Station{ID: "s1"}, "token"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with a deadline: got %v, want DeadlineExceeded", err)
		}
	})
}
