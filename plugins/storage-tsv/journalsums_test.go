package storagetsv

import (
	"bytes"
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// lineAt returns the start and end offsets of a segment's nth line with the given prefix.
func lineAt(t *testing.T, b []byte, begins string, n int) (from, to int) {
	t.Helper()
	for range n {
		i := bytes.Index(b[to:], []byte("\n"+begins))
		if i < 0 {
			t.Fatalf("there are fewer than %d lines that begin with %q", n, begins)
		}
		from = to + i + 1
		to = from + bytes.IndexByte(b[from:], '\n')
	}
	return from, to
}

// TestDamagedJournal damages individual lines in a journal of four batches and checks which commits survive. The
// second batch holds a commit for "a", with a version, and a commit for "b".
func TestDamagedJournal(t *testing.T) {
	all := []uint64{1, 2, 3, 4}
	for what, c := range map[string]struct {
		corrupt func(t *testing.T, b []byte) []byte
		a, b    []uint64 // surviving commits
		version bool
		damage  bool
	}{
		"nothing": {func(_ *testing.T, b []byte) []byte { return b }, all, []uint64{1}, true, false},
		"commit object": {func(t *testing.T, b []byte) []byte {
			from, _ := lineAt(t, b, "commit\tb", 1)
			b[from+len("commit\t")] = 'z'
			return b
		}, all, nil, true, true},
		"version author": {func(t *testing.T, b []byte) []byte {
			from, _ := lineAt(t, b, "version\t", 1)
			i := bytes.Index(b[from:], []byte("susan"))
			b[from+i] = 'S'
			return b
		}, []uint64{1, 3, 4}, []uint64{1}, false, true},
		"missing line": {func(t *testing.T, b []byte) []byte {
			from, to := lineAt(t, b, "version\t", 1) // the last line of its commit
			return append(b[:from:from], b[to+1:]...)
		}, []uint64{1, 3, 4}, []uint64{1}, false, true},
		"batch chain": {func(t *testing.T, b []byte) []byte {
			_, to := lineAt(t, b, "batch\t", 3)
			b[to-1] ^= 1
			return b
		}, all, []uint64{1}, true, true},
		"batch number": {func(t *testing.T, b []byte) []byte {
			from, _ := lineAt(t, b, "batch\t", 3)
			b[from+len("batch\t")] = 'x'
			return b
		}, all, []uint64{1}, true, true},
		"the offset in the last batch": {func(t *testing.T, b []byte) []byte {
			from, _ := lineAt(t, b, "batch\t", 4)
			b[from+len("batch\t4\t")] = '9' // past the end
			return b
		}, []uint64{1, 2, 3}, []uint64{1}, true, false}, // torn
		"an offset within the last batch": {func(t *testing.T, b []byte) []byte {
			_, before := lineAt(t, b, "batch\t", 3)
			from, to := lineAt(t, b, "batch\t", 4)
			line := strings.Split(string(b[from:to]), "\t")
			line[2] = strconv.Itoa(before + 1 + len("commit\t"))
			return append(append(b[:from:from], strings.Join(line, "\t")...), '\n')
		}, all, []uint64{1}, true, true}, // the batch does not look torn, and its lines have their own checksums
		"non-numeric chain": {func(t *testing.T, b []byte) []byte {
			_, to := lineAt(t, b, "batch\t", 3)
			b[to-1] = 'x'
			return b
		}, all, []uint64{1}, true, true},
	} {
		t.Run(what, func(t *testing.T) {
			f := newFolder(t)
			s := f.open()
			second := numberedCommit("a", 2)
			second.Version = version(1, "return 1")
			second.Version.Author = "susan"
			commitRange(t, s, "a", 1, 1)
			if err := errors.Join(s.Commit(t.Context(), []storage.Commit{second, numberedCommit("b", 1)})...); err != nil {
				t.Fatal(err)
			}
			commitRange(t, s, "a", 3, 4)
			f.kill(s)
			f.write("journal/000001.tsv", c.corrupt(t, usedPart(f.read("journal/000001.tsv"))))
			s = f.open()
			wantCommits(t, s, "a", c.a...)
			if c.b != nil {
				wantCommits(t, s, "b", c.b...)
			}
			for _, name := range s.objects.list() {
				if name != "a" && (name != "b" || c.b == nil) {
					t.Errorf("unexpected object %q", name)
				}
			}
			list, err := s.Versions(t.Context(), storage.VersionsQuery{Object: "a", Limit: 9})
			if err != nil || (len(list) == 1) != c.version {
				t.Errorf("versions %v, %v", list, err)
			}
			if got := s.damage.count() > 0; got != c.damage {
				t.Errorf("damage %v, want %v", got, c.damage)
			}
		})
	}
}

// TestTruncatedCommitInSealedSegment checks that no part of a truncated commit is replayed.
func TestTruncatedCommitInSealedSegment(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 2)
	if err := s.journal.Seal(); err != nil {
		t.Fatal(err)
	}
	commitRange(t, s, "b", 1, 1)
	f.kill(s)
	b := usedPart(f.read("journal/000001.tsv"))
	from, _ := lineAt(t, b, "log\t", 2)
	f.write("journal/000001.tsv", b[:from])
	s = f.open()
	wantCommits(t, s, "a", 1)
	wantCommits(t, s, "b", 1)
	f.wantLogged("the commit is incomplete")
}

// TestInvalidCommitInJournal checks that intact lines count as damage if they do not form a valid commit.
func TestInvalidCommitInJournal(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	bad := numberedCommit("a", 1)
	bad.Version = version(1, "return 1")
	bad.Version.Text = []byte("return 2")
	if err := s.Commit(t.Context(), []storage.Commit{bad})[0]; err == nil {
		t.Error("a version with the wrong hash was accepted")
	}
	if err := s.journal.Write(linesOf(&bad)); err != nil {
		t.Fatal(err)
	}
	commitRange(t, s, "b", 1, 1)
	f.kill(s)
	s = f.open()
	wantCommits(t, s, "b", 1)
	if list := s.objects.list(); len(list) != 1 || list[0] != id.Object("b") || s.damage.count() != 1 {
		t.Errorf("objects %v, %d damaged lines", list, s.damage.count())
	}
}

// TestDamagedBootNumber checks that a fragment of a damaged line in station.tsv is not mistaken for a hand-edited boot number.
func TestDamagedBootNumber(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	s.boot = 12
	if err := s.writeStation(); err != nil {
		t.Fatal(err)
	}
	f.kill(s)
	b := string(f.read(stationFile))
	f.write(stationFile, []byte(strings.Replace(b, "boot\t12\t", "boot\t1\n2\t", 1)))
	if got, _ := f.open().Boot(t.Context()); got.Number <= 12 {
		t.Errorf("boot %d after boot 12", got.Number)
	}
}
