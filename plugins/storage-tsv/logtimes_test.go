package storagetsv

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// multiBlockLog creates a log with three closed files and an active one, each several blocks long.
func multiBlockLog(t *testing.T) (*folder, []storage.Entry) {
	f := newFolder(t)
	s := f.openWithLogSize(300_000)
	var want []storage.Entry
	for n := range uint64(140) {
		at := int64(1000 + n)
		if n%6 == 5 {
			at -= 20
		}
		want = append(want, commitEntry(t, s, "a", n+1, at, 8000))
		if n%40 == 39 {
			if err := s.round(true); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := len(f.logDir("a", "log-*.tsv")); n != 3 {
		t.Fatalf("%d closed files", n)
	}
	return f, want
}

// TestEditedLogFiles removes, changes or inserts a line in the middle of a log file while the station is stopped.
// Searches by time must reflect the edit.
func TestEditedLogFiles(t *testing.T) {
	for _, closed := range []bool{true, false} {
		for _, edit := range []string{"removed", "changed", "unreadable"} {
			t.Run(fmt.Sprintf("%s,%v", edit, closed), func(t *testing.T) {
				f, want := multiBlockLog(t)
				name, i := f.path("logs/a/log.tsv"), 130
				if closed {
					name, i = f.logDir("a", "log-*.tsv")[1], 50
				}
				b, err := os.ReadFile(name)
				if err != nil {
					t.Fatal(err)
				}
				lines := bytes.SplitAfter(b, []byte("\n"))
				k := slices.IndexFunc(lines, func(l []byte) bool { return bytes.HasPrefix(l, []byte(want[i].ID.String()+"\t")) })
				switch edit {
				case "removed":
					lines = slices.Delete(lines, k, k+1)
					want = slices.Delete(want, i, i+1)
				case "unreadable": // not a valid entry, so its time is ignored
					lines = slices.Insert(lines, k, []byte("st-1.1.777\t2030-01-01T00:00:00Z\tNO LEVEL\t\t\n"))
				case "changed":
					want[i].Time, want[i].Message = want[i].Time.Add(7*time.Second), "edited"
					lines[k] = append(text.AppendEntry(nil, &want[i]), '\n')
				}
				if err := os.WriteFile(name, bytes.Join(lines, nil), 0o600); err != nil {
					t.Fatal(err)
				}
				s := f.openWithLogSize(300_000)
				wantLog(t, s, "a", want)
				want = append(want, commitEntry(t, s, "a", 141, 5000, 10))
				if err := s.round(true); err != nil {
					t.Fatal(err)
				}
				wantLog(t, s, "a", want)
			})
		}
	}
}

// countingFS counts the bytes read and the directories listed under logs/.
type countingFS struct {
	vfs.FS
	mu    sync.Mutex
	bytes int
	lists int
}

type countingFile struct {
	vfs.File
	c *countingFS
}

func (c *countingFS) Open(name string, m vfs.Mode) (vfs.File, error) {
	f, err := c.FS.Open(name, m)
	if err != nil || !strings.HasPrefix(name, "logs/") {
		return f, err
	}
	return countingFile{f, c}, nil
}

func (c *countingFS) ReadDir(name string) ([]string, error) {
	if strings.HasPrefix(name, "logs/") {
		c.mu.Lock()
		c.lists++
		c.mu.Unlock()
	}
	return c.FS.ReadDir(name)
}

func (f countingFile) ReadAt(b []byte, at int64) (int, error) {
	f.c.mu.Lock()
	f.c.bytes += len(b)
	f.c.mu.Unlock()
	return f.File.ReadAt(b, at)
}

// TestLogReadsLittle counts the bytes read. Startup reads nothing from an idle log, and an append reads almost nothing.
// A search by time reads one file for each end of the range, and repeating the search reads only a few blocks of a closed file.
func TestLogReadsLittle(t *testing.T) {
	f, want := multiBlockLog(t)
	c := &countingFS{}
	s := f.openWithLogSize(300_000, func(s *Store) {
		s.openFS = func(dir string) (vfs.FS, error) {
			fs, err := vfs.Open(dir)
			c.FS = fs
			return c, err
		}
	})
	spent := func(what string, limit int) {
		t.Helper()
		if c.bytes > limit {
			t.Errorf("%s: %d bytes read, want at most %d", what, c.bytes, limit)
		}
		c.bytes = 0
	}
	if c.lists != 0 {
		t.Errorf("startup listed %d logs", c.lists)
	}
	spent("start", 0)
	commitEntry(t, s, "a", 141, 2000, 10)
	if err := s.round(false); err != nil {
		t.Fatal(err)
	}
	spent("the first append", 16)
	for n := range uint64(5) {
		commitEntry(t, s, "a", 142+n, 2000, 10)
		if err := s.round(false); err != nil {
			t.Fatal(err)
		}
	}
	spent("appends", 5*8)
	for k, limit := range map[int]int{20: 6 * record.BlockSize, 70: 6 * record.BlockSize, 120: 2*330_000 + 3*record.BlockSize} {
		for _, oldest := range []bool{true, false} {
			q := storage.LogsQuery{Object: "a", Since: want[k].Time, Until: want[k].Time.Add(9 * time.Second), Limit: 2, Oldest: oldest}
			for range 2 {
				c.bytes = 0
				if p, err := s.Logs(t.Context(), q); err != nil || len(p.Entries) != 2 {
					t.Fatalf("%+v, %v", p, err)
				}
			}
			spent("two ends and a page", limit)
		}
	}
	if c.lists != 1 {
		t.Errorf("the log was listed %d times", c.lists)
	}
}
