package storagetsv

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
)

// facts is a flat description of a data folder's contents. It maps "a key k1" to a value, "a entry st-1.1.3" to a
// message, "a version 2" to a source, and "a file f" to its content. A damaged version or file maps to the constant corrupt.
type facts map[string]string

const corrupt = "corrupt"

// fixture is a data folder with known contents.
type fixture struct {
	fs      *memFS
	commits []storage.Commit
	texts   map[string]string // content by upload ID
	all     facts
	older   map[string][]string // previous values of each fact
	entries uint64
}

// add commits a batch and records the resulting facts.
func (p *fixture) add(t *testing.T, s *Store, batch ...storage.Commit) {
	t.Helper()
	if err := errors.Join(s.Commit(t.Context(), batch)...); err != nil {
		t.Fatal(err)
	}
	p.commits = append(p.commits, batch...)
	for i := range batch {
		for k, v := range p.factsOf(&batch[i]) {
			if old, ok := p.all[k]; ok {
				p.older[k] = append(p.older[k], old)
			}
			p.all[k] = v
		}
	}
}

func (p *fixture) factsOf(c *storage.Commit) facts {
	f, o := facts{}, string(c.Object)
	for _, ch := range c.State {
		f[o+" key "+ch.Key] = string(ch.Value)
	}
	for _, e := range c.Entries {
		f[o+" entry "+e.ID.String()] = e.Message
	}
	if v := c.Version; v != nil {
		f[o+" version "+strconv.FormatUint(v.Number, 10)] = string(v.Text)
	}
	for _, g := range c.Files {
		f[o+" file "+g.Name] = p.texts[g.Upload]
	}
	return f
}

// newCommit returns a commit that sets keys and logs an entry. Every second commit also adds a version, and every third
// commit adds a file.
func (p *fixture) newCommit(t *testing.T, s *Store, name id.Object, n uint64, keys ...string) storage.Commit {
	t.Helper()
	st := hlc.Stamp{Time: hlc.Time(len(p.commits)+1)<<16 | hlc.Time(n), Station: testStation}
	c := storage.Commit{Object: name, Incarnation: 1, Sequence: n, Stamp: st, RequestID: fmt.Sprintf("r%d", n)}
	for _, k := range keys {
		c.State = append(c.State, storage.StateChange{Key: k, Value: fmt.Appendf(nil, `"%s%d"`, k, n), Stamp: st})
	}
	p.entries++
	c.Entries = []storage.Entry{{ID: id.Entry{Station: testStation, Boot: 1, Sequence: p.entries}, Time: time.Unix(int64(1000+n), 0).UTC(),
		Level: storage.Info, Message: fmt.Sprintf("%s did %d", name, n), Fields: []byte(`{"n":1}`)}}
	if n%2 == 1 {
		c.Version = version((n+1)/2, fmt.Sprintf("return %d\n", n))
	}
	if n%3 == 1 {
		text := fmt.Sprintf("content %d of %s", n, name)
		u, err := s.WriteFile(t.Context(), name, strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		p.texts[u.ID] = text
		c.Files = []storage.FileChange{{Upload: u.ID, File: storage.File{
			Name: fmt.Sprintf("f%d.txt", n%2), Type: "text/plain", Size: u.Size, Hash: u.Hash, Time: time.Unix(5, 0).UTC(), Stamp: st,
		}}}
	}
	return c
}

// newFixture creates a folder with data in every kind of file. Objects "a", "b" and "c" are checkpointed, and "a" has
// three state files and several log files. The journal holds later commits for "a" and "b": two segments if journal is
// "pending" or "flushed", and one batch if it is "single".
func newFixture(t *testing.T, journal string) *fixture {
	t.Helper()
	p := &fixture{fs: newMemFS(), texts: map[string]string{}, all: facts{}, older: map[string][]string{}}
	s := p.open(t, p.fs, slog.DiscardHandler)
	round := func(z levelSizes) {
		t.Helper()
		s.levels = z
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
	}
	p.add(t, s, p.newCommit(t, s, "a", 1, "k1", "k2", "k3", "k4"), p.newCommit(t, s, "b", 1, "k1"), p.newCommit(t, s, "c", 1, "k1", "k2"))
	round(levelSizes{})
	p.add(t, s, p.newCommit(t, s, "a", 2, "k2", "m1"))
	round(levelSizes{recent: 1, middle: 1 << 20})
	p.add(t, s, p.newCommit(t, s, "a", 3, "k3", "n1"), p.newCommit(t, s, "b", 2, "k2"), p.newCommit(t, s, "c", 2, "k2"))
	p.add(t, s, p.newCommit(t, s, "a", 4, "n2"))
	round(levelSizes{recent: 1 << 20, middle: 1 << 20})
	file := strings.NewReader("123456\nan older damage")
	if err := s.quarantineBytes("state/a/state.tsv", file, 7, []byte("an older damage"), "for the test"); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	s = p.open(t, p.fs, slog.DiscardHandler)
	p.add(t, s, p.newCommit(t, s, "c", 3, "k2")) // so that the next segment does not begin the chain
	round(levelSizes{recent: 1 << 20, middle: 1 << 20})
	p.add(t, s, p.newCommit(t, s, "a", 5, "k1", "p1"), p.newCommit(t, s, "b", 3, "k2"))
	if journal != "single" {
		p.add(t, s, p.newCommit(t, s, "a", 6, "p1"))
		p.add(t, s, p.newCommit(t, s, "a", 7, "p2"), p.newCommit(t, s, "b", 4, "p1"))
		p.add(t, s, p.newCommit(t, s, "b", 5, "p2"), p.newCommit(t, s, "a", 8, "p2", "k1"))
		p.add(t, s, p.newCommit(t, s, "a", 9, "p3"))
		if len(s.journal.Sealed) == 0 || int(s.journal.Files.Load()) == len(s.journal.Sealed) {
			t.Fatal("the journal has no sealed segment, or no active one")
		}
	}
	if journal == "flushed" {
		if err := s.flushAll(); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.abandon(); err != nil {
		t.Fatal(err)
	}
	p.fs.root.syncAll()
	return p
}

func (p *fixture) open(t *testing.T, m *memFS, log slog.Handler) *Store {
	t.Helper()
	s := New(slog.New(log), "test")
	s.openFS = func(string) (vfs.FS, error) { return m, nil }
	s.fatal = func(err error) { t.Errorf("the store stopped: %v", err) }
	s.manual, s.segmentSize, s.logSize = true, 1800, 150
	if err := s.Configure(context.Background(), plugin.Config{Station: testStation, DataDir: "/data"}); err != nil {
		t.Fatalf("Configure: %v", err)
	}
	return s
}

// read returns the contents of a store, using every read method.
func (p *fixture) read(t *testing.T, s *Store) facts {
	t.Helper()
	got := facts{}
	for _, name := range []id.Object{"a", "b", "c"} {
		o, err := s.Load(t.Context(), name)
		if err != nil {
			t.Fatalf("Load: %v", err)
		}
		diff(t, "State after Load", readKeys(t, s, storage.StateQuery{Object: name, Limit: 2}), o.State)
		c := storage.Commit{Object: name, State: o.State}
		c.Entries, err = readLog(s, storage.LogsQuery{Object: name, Limit: 2, Oldest: true})
		if err != nil {
			t.Fatalf("Logs: %v", err)
		}
		back, err := readLog(s, storage.LogsQuery{Object: name, Limit: 3})
		if err != nil {
			t.Fatalf("Logs: %v", err)
		}
		slices.Reverse(back)
		diff(t, "log, newest first", back, c.Entries)
		checkRanges(t, s, name, c.Entries)
		maps.Copy(got, p.factsOf(&c))
		p.readVersions(t, s, name, got)
		p.readFiles(t, s, name, got)
	}
	return got
}

func (p *fixture) readVersions(t *testing.T, s *Store, name id.Object, got facts) {
	t.Helper()
	list, err := s.Versions(t.Context(), storage.VersionsQuery{Object: name, Limit: 1000})
	if err != nil {
		t.Fatalf("Versions: %v", err)
	}
	for i := range list {
		v, err := s.Version(t.Context(), name, list[i].Number)
		if err != nil && !errs.Is(err, errs.Corrupt) {
			t.Fatalf("Version: %v", err)
		}
		key := fmt.Sprintf("%s version %d", name, list[i].Number)
		got[key] = string(v.Text)
		if err != nil {
			got[key] = corrupt
		}
	}
}

func (p *fixture) readFiles(t *testing.T, s *Store, name id.Object, got facts) {
	t.Helper()
	list, err := s.Files(t.Context(), storage.FilesQuery{Object: name, Limit: 1000})
	if err != nil {
		t.Fatalf("Files: %v", err)
	}
	for i := range list {
		key := string(name) + " file " + list[i].Name
		_, r, err := s.ReadFile(t.Context(), name, list[i].Name, 0)
		var b []byte
		if err == nil {
			b, err = io.ReadAll(r)
			_ = r.Close()
		}
		if err != nil && !errs.Is(err, errs.Corrupt) {
			t.Fatalf("ReadFile: %v", err)
		}
		got[key] = string(b)
		if err != nil {
			got[key] = corrupt
		}
	}
}
