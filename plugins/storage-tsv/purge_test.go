package storagetsv

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// filesWith returns the files in the data folder that contain a string.
func (f *folder) filesWith(text string) (names []string) {
	f.t.Helper()
	err := filepath.WalkDir(f.config.DataDir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		if bytes.Contains(content, []byte(text)) {
			names = append(names, path)
		}
		return err
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return names
}

// TestPurge checks that deleted values are removed from the data folder within a day, even if the objects are idle and the store restarts.
func TestPurge(t *testing.T) {
	f := newFolder(t)
	now := time.Date(2026, 3, 1, 9, 0, 0, 0, time.UTC)
	open := func() *Store {
		return openStore(t, f.config, func(s *Store) {
			s.openFS, s.manual, s.segmentSize = openUnsynced, true, smallSegment
			s.now = func() time.Time { return now }
		})
	}
	s := open()
	pass := func(d time.Duration) {
		for end := now.Add(d); now.Before(end); now = now.Add(10 * time.Minute) {
			for more := true; more; more = len(s.flusher.purges) > 0 {
				if err := s.round(true); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	write := func(sequence uint64, key, value string) {
		for i := range 5 {
			c := smallCommit(id.Object(fmt.Sprint("o", i)), sequence)
			c.State = []storage.StateChange{{Key: key, Value: []byte(value), Deleted: value == "", Stamp: c.Stamp}}
			if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
				t.Fatal(err)
			}
		}
		pass(time.Minute)
	}
	write(1, "old", `"secret in base.tsv"`)
	write(2, "kept", `"still here"`)
	pass(13 * time.Hour)
	write(3, "new", `"secret in state.tsv"`)
	write(4, "old", "")
	write(5, "new", "")
	if len(f.filesWith("secret in base.tsv")) == 0 || len(f.filesWith("secret in state.tsv")) == 0 {
		t.Fatal("the deleted values are not in the files, so the test proves nothing")
	}
	for range 6 {
		f.kill(s)
		s = open()
		pass(4 * time.Hour)
	}
	if files := f.filesWith("secret"); len(files) > 0 {
		t.Errorf("deleted values remain in %v", files)
	}
	if files := f.filesWith("still here"); len(files) != 5 {
		t.Errorf("the kept values are in %v, want one file per object", files)
	}
}
