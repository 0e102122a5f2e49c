package storagetsv

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/plugins/storage-tsv/journal"
	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// Data that can follow the last batch in a journal segment.
var (
	newlines = bytes.Repeat([]byte{'\n'}, record.BlockSize)
	cutLine  = text.Seal([]byte("cut"), 0)
)

// usedPart returns a segment without its newline padding.
func usedPart(segment []byte) []byte {
	return append(bytes.TrimRight(segment, "\n"), '\n')
}

// folder is a real data folder, together with the log output of the stores opened on it.
type folder struct {
	t      *testing.T
	config plugin.Config
	log    lockedBuffer
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func newFolder(t *testing.T) *folder {
	return &folder{t: t, config: plugin.Config{Station: testStation, DataDir: filepath.Join(t.TempDir(), "deep", "data")}}
}

// open opens the folder with a manual flusher.
func (f *folder) open() *Store {
	f.t.Helper()
	return openStore(f.t, f.config, func(s *Store) {
		s.openFS, s.manual, s.segmentSize = openUnsynced, true, smallSegment
		s.log = slog.New(slog.NewTextHandler(&f.log, nil))
	})
}

// kill stops the store as if its process had been killed.
func (f *folder) kill(s *Store) {
	f.t.Helper()
	if err := s.abandon(); err != nil {
		f.t.Fatal(err)
	}
}

func (f *folder) path(name string) string { return filepath.Join(f.config.DataDir, name) }

func (f *folder) read(name string) []byte {
	f.t.Helper()
	b, err := os.ReadFile(f.path(name))
	if err != nil {
		f.t.Fatal(err)
	}
	return b
}

func (f *folder) write(name string, b []byte) {
	f.t.Helper()
	if err := os.WriteFile(f.path(name), b, 0o600); err != nil {
		f.t.Fatal(err)
	}
}

func (f *folder) wantLogged(parts ...string) {
	f.t.Helper()
	for _, p := range parts {
		if !strings.Contains(f.log.String(), p) {
			f.t.Errorf("the log does not contain %q:\n%s", p, f.log.String())
		}
	}
}

// commitRange commits sequence numbers a through b for an object, each in its own batch.
func commitRange(t testing.TB, s *Store, name id.Object, a, b uint64) {
	t.Helper()
	for n := a; n <= b; n++ {
		if err := s.Commit(t.Context(), []storage.Commit{numberedCommit(name, n)})[0]; err != nil {
			t.Fatalf("commit %d: %v", n, err)
		}
	}
}

// linesOf returns the journal encoding of a commit.
func linesOf(c *storage.Commit) []byte {
	return journal.Append(nil, c, 0, logLines(c.Entries))
}

// numberedCommit returns commit n of an object. It sets the keys "n" and "k<n>", and logs one entry.
func numberedCommit(name id.Object, n uint64) storage.Commit {
	c := smallCommit(name, n)
	c.State = []storage.StateChange{
		{Key: "n", Value: fmt.Append(nil, n), Stamp: c.Stamp},
		{Key: fmt.Sprintf("k%d", n), Value: fmt.Append(nil, n), Stamp: c.Stamp},
	}
	return c
}

// wantCommits checks that an object holds the keys and log entries of exactly the given commits.
func wantCommits(t testing.TB, s *Store, name id.Object, sequences ...uint64) {
	t.Helper()
	o, err := s.Load(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	keys := map[string]bool{}
	for _, c := range o.State {
		keys[c.Key] = true
	}
	for _, n := range sequences {
		if !keys[fmt.Sprintf("k%d", n)] {
			t.Errorf("%s: the key of commit %d is missing", name, n)
		}
	}
	if len(keys) != len(sequences)+1 {
		t.Errorf("%s: %d keys, want %d", name, len(keys), len(sequences)+1)
	}
	entries, err := readLog(s, storage.LogsQuery{Object: name, Oldest: true, Limit: 1000}) // a page ends early on a busy machine
	if err != nil {
		t.Fatal(err)
	}
	var got []uint64
	for _, e := range entries {
		got = append(got, e.ID.Sequence)
	}
	if !slices.Equal(got, sequences) {
		t.Errorf("%s: log entries %v, want %v", name, got, sequences)
	}
}
