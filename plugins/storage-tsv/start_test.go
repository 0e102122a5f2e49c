package storagetsv

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

// TestStaleBootNumber checks that the new boot number exceeds every boot number in the journal. This must hold even if
// station.tsv is stale, or if station.tsv is lost and the clock is too far behind to supply a higher number.
func TestStaleBootNumber(t *testing.T) {
	for _, how := range []string{"lost", "old"} {
		t.Run(how, func(t *testing.T) {
			f := newFolder(t)
			s := f.open()
			old := f.read("station.tsv")
			c := numberedCommit("a", 1)
			c.Entries[0].ID.Boot = uint64(time.Now().Unix()) + 1000
			if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
				t.Fatal(err)
			}
			f.kill(s)
			f.write("station.tsv", old)
			if how == "lost" {
				if err := os.Remove(f.path("station.tsv")); err != nil {
					t.Fatal(err)
				}
			}
			if b, _ := f.open().Boot(t.Context()); b.Number != c.Entries[0].ID.Boot+1 {
				t.Errorf("got boot %d, want one more than the journal's %d", b.Number, c.Entries[0].ID.Boot)
			}
		})
	}
}

// TestFirstStartKilled kills the first startup at each operation. The next startup must not conclude that the boot
// number was lost.
func TestFirstStartKilled(t *testing.T) {
	for _, f := range []crashMode{killed, lost} {
		for at := 1; ; at++ {
			m := newMemFS()
			m.crashAt = at
			first := newHistory().start(t, m)
			if !m.crashed() {
				_ = first.Close(t.Context())
				break
			}
			m = m.after(f, nil)
			var log lockedBuffer
			s := openStore(t, plugin.Config{Station: testStation, DataDir: "/data"}, func(s *Store) {
				s.openFS = func(string) (vfs.FS, error) { return m, nil }
				s.log = slog.New(slog.NewTextHandler(&log, nil))
				s.manual = true
			})
			if b, _ := s.Boot(t.Context()); b.Number > 2 || strings.Contains(log.String(), "lost") {
				t.Errorf("killed at operation %d: boot %d\n%s", at, b.Number, log.String())
			}
		}
	}
}
