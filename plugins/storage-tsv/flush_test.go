package storagetsv

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/plugin"
)

// TestFlusherPauses checks that a constantly updated key is flushed once per round, and that slow rounds lengthen the
// flusher's pause, up to a limit.
func TestFlusherPauses(t *testing.T) {
	const seconds = 4
	for _, c := range []struct {
		took         time.Duration // time to open the state file
		least, limit int64         // expected range for the number of rounds
	}{
		{0, 75, 82},                     // one round every 50 ms
		{time.Millisecond, 73, 80},      // every 51 ms
		{10 * time.Millisecond, 18, 21}, // every 210 ms
		{200 * time.Millisecond, 3, 5},  // every 1,200 ms, with the maximum pause
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &slowFS{memFS: newMemFS(), took: c.took}
			s := openStore(t, plugin.Config{Station: testStation, DataDir: "/data"}, func(s *Store) {
				s.openFS, s.segmentSize = func(string) (vfs.FS, error) { return f, nil }, 512<<10
			})
			for i := range uint64(seconds * 200) {
				time.Sleep(5 * time.Millisecond)
				commitRange(t, s, "a", i+1, i+1)
			}
			if n := f.rounds.Load(); n < c.least || n > c.limit {
				t.Errorf("file delay %v: got %d rounds in %d s, want %d to %d", c.took, n, seconds, c.least, c.limit)
			}
		})
	}
}

// slowFS delays and counts each attempt to open the state file for writing.
type slowFS struct {
	*memFS
	took   time.Duration
	rounds atomic.Int64
}

func (f *slowFS) Open(name string, m vfs.Mode) (vfs.File, error) {
	if name == "state/a/state.tsv" && m == vfs.Write {
		f.rounds.Add(1)
		time.Sleep(f.took)
	}
	return f.memFS.Open(name, m)
}
