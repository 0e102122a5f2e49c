package schedule

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/errs"
)

// TestReplacedExpires checks that a saved backup is kept for seven days, even by a station that has no backup destination.
func TestReplacedExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Replaced: t.TempDir(), Station: "station1", Cluster: standalone{}, Table: memoryTable{}})
		s.replaced.folder.measure = func(context.Context, string) (health.Disk, error) {
			return health.Disk{Free: 1 << 40, Total: 1 << 40}, nil
		}
		notes := filepath.Join(s.Replaced, "notes.txt")
		must(t, os.WriteFile(notes, nil, 0o600))
		go s.Run(t.Context())
		saved, err := s.SaveReplaced(t.Context(), func(io.Writer) (backup.Manifest, error) { return backup.Manifest{}, nil })
		must(t, err)

		time.Sleep(7*day - time.Second)
		r, err := s.OpenReplaced(t.Context(), saved)
		must(t, err)
		must(t, r.Close())

		time.Sleep(time.Second + pollInterval)
		if _, err := s.OpenReplaced(t.Context(), saved); !errs.Is(err, errs.NotFound) {
			t.Errorf("after seven days: got %v, want errs.NotFound", err)
		}
		_, err = os.Stat(notes)
		must(t, err)
	})
}
