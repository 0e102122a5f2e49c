//go:build slow || soak

package storagetsv

import (
	"testing"
	"time"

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

// TestCrashWhileTrimming crashes at every file system operation. The log must keep its newest entries, without gaps or duplicates.
func TestCrashWhileTrimming(t *testing.T) {
	for seed, f := range []fate{lost, killed, mixed, mixed} {
		at := 1
		for trimCrash(t, uint64(seed), f, at) {
			at++
		}
	}
}
