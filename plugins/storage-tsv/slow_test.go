//go:build slow || soak

package storagetsv

import (
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestContract runs the conformance suite on stores with unusual settings. TestConformanceThroughGRPC covers the defaults.
func TestContract(t *testing.T) {
	for name, open := range map[string]func(*testing.T) storage.Storage{
		// The flusher never pauses, segments and log files are small, and merges run nonstop. Reads therefore overlap
		// with rounds and checkpoints, and pages, cursors and time searches cross file boundaries.
		"Eager": func(t *testing.T) storage.Storage {
			return newStore(t, cheap, func(s *Store) {
				s.segmentSize, s.logSize, s.levels, s.flushDelay = 4<<10, 300, levelSizes{recent: 300, middle: 500}, 0
			})
		},
		// Nothing is ever pending, so reads use only the files.
		"FilesOnly": func(t *testing.T) storage.Storage {
			return flushingStore{newStore(t, cheap, func(s *Store) {
				s.manual, s.logSize, s.levels = true, 1000, levelSizes{recent: 1 << 10, middle: 4 << 10}
			})}
		},
		// Each store is killed instead of closed, so reads after reopening depend on journal replay.
		"Killed": func(t *testing.T) storage.Storage {
			return killedStore{newStore(t, cheap, func(s *Store) {
				s.segmentSize, s.logSize, s.flushDelay = 64<<10, 500, time.Millisecond
			})}
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "Eager" { // Eager has the most concurrency
				testenv.SkipIfRace(t)
			}
			storagetest.Run(t, open)
		})
	}
}

// TestCrashWhileTrimming crashes at every file system operation. The log must keep its newest entries, without gaps or duplicates.
func TestCrashWhileTrimming(t *testing.T) {
	for seed, f := range []crashMode{lost, killed, mixed, mixed} {
		at := 1
		for trimCrash(t, uint64(seed), f, at) {
			at++
		}
	}
}
