package storagetsv

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// formatDue holds the due times of the objects in testdata/format-5. The journal holds commits for "written" and "done".
// The folder also has a row for "cart:2", which was removed.
var formatDue = map[id.Object]uint64{
	"copy": storage.Held, "rests": 1766492872000000, "written": 1766579272000000, "done": 0, "cart:1": 7,
}

// TestFormat5 opens a checked-in format 5 folder whose objects have due times.
func TestFormat5(t *testing.T) {
	f := newFolder(t)
	parent := filepath.Dir(f.config.DataDir)
	if err := errors.Join(os.MkdirAll(parent, 0o700), os.CopyFS(f.config.DataDir, os.DirFS("testdata/format-5"))); err != nil {
		t.Fatal(err)
	}
	for _, from := range []string{"the journal", "the files alone"} {
		s := f.open()
		diff(t, "due times from "+from, dueOf(t, s), formatDue)
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if text, err := os.ReadFile(filepath.Join(f.config.DataDir, stationFile)); !strings.Contains(string(text), "format\t6\t") {
		t.Errorf("version 0.1.0 would still open the folder: %s, %v", text, err)
	}
}

func dueOf(t *testing.T, s *Store) map[id.Object]uint64 {
	t.Helper()
	rows, err := s.Objects(t.Context(), storage.ObjectsQuery{Limit: 10})
	if err != nil {
		t.Fatal(err)
	}
	due := map[id.Object]uint64{}
	for _, o := range rows {
		due[o.Object] = o.Due
	}
	return due
}

// TestDueFormat checks how a row encodes the object's due time.
func TestDueFormat(t *testing.T) {
	row := func(head string) string { return "a\t1\t9\t0\t" + head + "\t\t5\t" }
	for head, want := range map[string]storage.ObjectInfo{
		"0 due@1":  {Due: storage.Held},
		"7 due@12": {Head: 7, Due: 12},
		"7":        {Head: 7},
	} {
		want.Object, want.Incarnation, want.Sequence = "a", 1, 9
		got, ok := parseRow(bytes.Split([]byte(row(head)), []byte{'\t'}))
		if !ok || got.tip != (tip{ObjectInfo: want, high: 5}) {
			t.Errorf("%q parses as %+v, %v", head, got, ok)
		}
		if b := appendRow(nil, &got); string(b) != row(head) {
			t.Errorf("%+v is written as %q, want %q", got, b, row(head))
		}
	}
	for _, head := range []string{"7 due@", "7 due@0", "7 due@x", "7 due@5 due@5", "", "7 6", "7due@5", " due@5"} {
		if got, ok := parseRow(bytes.Split([]byte(row(head)), []byte{'\t'})); ok {
			t.Errorf("%q parses as %+v", head, got)
		}
	}
}

// TestRepairedDue checks that a due time can be edited by hand. If the edit invalidates the row, the object becomes
// due immediately, so that its jobs resume.
func TestRepairedDue(t *testing.T) {
	for typed, want := range map[string]uint64{" due@77": 77, "": 0, " due@soon": 2} {
		f := newFolder(t)
		s := f.open()
		c := numberedCommit("a", 1)
		c.Due = 50
		if err := errors.Join(s.Commit(t.Context(), batchOf(c))[0], s.Close(t.Context())); err != nil {
			t.Fatal(err)
		}
		row := strings.Split(string(f.read(objectsFile)), "\n")[1]
		row = strings.Replace(row[:len(row)-len("\t00000000")], " due@50", typed, 1)
		f.write(objectsFile, []byte(objectsHeader+row+"\n"))
		for range 2 {
			s = f.open()
			diff(t, "due time after editing it to "+typed, dueOf(t, s), map[id.Object]uint64{"a": want})
			if err := s.Close(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
}
