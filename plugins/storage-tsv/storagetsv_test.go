package storagetsv

import (
	"context"
	"log/slog"
	"testing"

	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

// cheap speeds up a store by disabling fsync and using small segments.
func cheap(s *Store) { s.openFS, s.segmentSize = openUnsynced, smallSegment }

// flushingStore is a store whose Commit method flushes each batch before returning.
type flushingStore struct{ *Store }

func (s flushingStore) Commit(ctx context.Context, c []storage.Commit) []error {
	r := s.Store.Commit(ctx, c)
	if err := s.enter(); err == nil {
		defer s.leave()
		if err := s.round(false); err != nil {
			panic(err)
		}
	}
	return r
}

// killedStore is a store whose Close simulates a killed process.
type killedStore struct{ *Store }

func (s killedStore) Close(context.Context) error { return s.abandon() }

// abandon releases the store's resources without writing anything, as if the process had died.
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

// newStore returns an unconfigured store.
func newStore(t testing.TB, with ...func(*Store)) *Store {
	s := New(slog.New(slog.NewTextHandler(t.Output(), nil)), "test")
	s.fatal = func(err error) { t.Errorf("the store stopped: %v", err) }
	for _, f := range with {
		f(s)
	}
	return s
}

// openStore returns a configured store that is closed when the test ends.
func openStore(t testing.TB, c plugin.Config, with ...func(*Store)) *Store {
	t.Helper()
	s := newStore(t, with...)
	if err := s.Configure(t.Context(), c); err != nil {
		t.Fatalf("Configure: %v", err)
	}
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	return s
}
