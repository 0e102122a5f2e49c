package storagetsv

import (
	"context"
	"log/slog"
	"testing"

	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

// cheap is for all but one of the variants: no fsync, and small segments to fill.
func cheap(s *Store) { s.openFS, s.segmentSize = openUnsynced, smallSegment }

// flushed flushes each batch before it returns the results.
type flushed struct{ *Store }

func (s flushed) Commit(ctx context.Context, c []storage.Commit) []error {
	r := s.Store.Commit(ctx, c)
	if err := s.enter(); err == nil {
		defer s.leave()
		if err := s.round(false); err != nil {
			panic(err)
		}
	}
	return r
}

// mortal ends as a process does that is killed.
type mortal struct{ *Store }

func (s mortal) Close(context.Context) error { return s.abandon() }

// abandon releases what a dead process would, and writes nothing.
func (s *Store) abandon() error {
	s.stopFlusher()
	s.lifecycle.Lock()
	defer s.lifecycle.Unlock()
	if !s.open {
		return nil
	}
	s.open = false
	s.journal.Close()
	return s.fs.Close()
}

// newStore gives a store that waits for Configure.
func newStore(t testing.TB, with ...func(*Store)) *Store {
	s := New(slog.New(slog.NewTextHandler(t.Output(), nil)), "test")
	s.fatal = func(err error) { t.Errorf("the store ended itself: %v", err) }
	for _, f := range with {
		f(s)
	}
	return s
}

// openStore gives a configured store that ends with the test.
func openStore(t testing.TB, c plugin.Config, with ...func(*Store)) *Store {
	t.Helper()
	s := newStore(t, with...)
	if err := s.Configure(t.Context(), c); err != nil {
		t.Fatalf("Configure: %v", err)
	}
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	return s
}
