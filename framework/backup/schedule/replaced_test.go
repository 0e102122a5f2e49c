package schedule

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/errs"
)

// TestReplacedExpires checks that a saved backup is kept for seven days, even by a station that has no backup destination, and
// for as long as an unfinished restore needs it.
func TestReplacedExpires(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Replaced: t.TempDir(), Station: "station1", Cluster: standalone{}, Table: memoryTable{}})
		var needed atomic.Value
		s.Needed = func(id string) bool { return needed.Load() == id }
		s.replaced.measure = func(context.Context, string) (health.Disk, error) {
			return health.Disk{Free: 1 << 40, Total: 1 << 40}, nil
		}
		notes := filepath.Join(s.Replaced, "notes.txt")
		must(t, os.WriteFile(notes, nil, 0o600))
		go s.Run(t.Context())
		write := func(io.Writer) (backup.Manifest, error) { return backup.Manifest{}, nil }
		open := func(id string) error {
			return s.Restore(t.Context(), id, func(io.Reader) (bool, error) { return false, nil })
		}
		saved, err := s.SaveReplaced(t.Context(), write)
		must(t, err)
		reversal, err := s.SaveReplaced(t.Context(), write)
		must(t, err)
		needed.Store(reversal)

		time.Sleep(7*day - time.Second)
		must(t, open(saved))

		time.Sleep(time.Second + pollInterval)
		must(t, open(reversal))
		if err := open(saved); !errs.Is(err, errs.NotFound) {
			t.Errorf("after seven days: got %v, want errs.NotFound", err)
		}
		_, err = os.Stat(notes)
		must(t, err)
	})
}
