package storagetsv

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestContract holds unusual stores to the contract; TestConformanceThroughGRPC does one with the usual settings.
func TestContract(t *testing.T) {
	for name, open := range map[string]func(*testing.T) storage.Storage{
		// A flusher that never rests, small segments, logs of many files, and merges all the time: reads meet
		// rounds and checkpoints, and pages, cursors and times meet the ends of files.
		"Eager": func(t *testing.T) storage.Storage {
			return newStore(t, cheap, func(s *Store) {
				s.segmentSize, s.logSize, s.levels, s.flushDelay = 4<<10, 300, levelSizes{recent: 300, middle: 500}, 0
			})
		},
		// Reads come from the files alone, nothing being pending.
		"FilesOnly": func(t *testing.T) storage.Storage {
			return flushed{newStore(t, cheap, func(s *Store) {
				s.manual, s.logSize, s.levels = true, 1000, levelSizes{recent: 1 << 10, middle: 4 << 10}
			})}
		},
		// Each store is killed, never closed: reads after opening come from a replay.
		"Killed": func(t *testing.T) storage.Storage {
			return mortal{newStore(t, cheap, func(s *Store) { s.segmentSize, s.logSize, s.flushDelay = 64<<10, 500, time.Millisecond })}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "Eager" { // which does the most at once
				testenv.SkipIfRace(t)
			}
			storagetest.Run(t, open)
		})
	}
}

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
