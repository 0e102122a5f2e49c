package storagetsv

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/plugins/storage-tsv/journal"
	"github.com/dbbasic/station/plugins/storage-tsv/record"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// These tests cover integrity checks that TestEveryByte cannot isolate, or that a single damaged byte cannot trigger.

// wantSealed checks that every line in a data folder has a valid checksum.
func wantSealed(t *testing.T, m *memFS) {
	t.Helper()
	kinds := map[string]int{}
	for _, name := range m.files() {
		dir, _, _ := strings.Cut(name, "/")
		if path.Ext(name) != ".tsv" {
			continue
		}
		for i, line := range bytes.Split(usedPart(m.find(name).data), []byte{'\n'}) {
			header := i == 0 && bytes.HasSuffix(line, []byte("\tcrc")) || name == stationFile && i == 0
			if len(line) == 0 || header || dir == "journal" && bytes.HasPrefix(line, []byte("batch\t")) {
				continue
			}
			kinds[dir+path.Ext(name)]++
			if !record.Sealed(line) {
				t.Errorf("%s: a line has no valid checksum: %q", name, line)
			}
		}
	}
	for _, k := range []string{
		"damaged.tsv", "files.tsv", "journal.tsv", "logs.tsv", "state.tsv", "versions.tsv", "objects.tsv.tsv", "station.tsv.tsv",
	} {
		if kinds[k] == 0 {
			t.Errorf("no lines in %s", k)
		}
	}
}

// TestEveryLineIsSealed checks that the store never writes a line that looks like a hand edit.
func TestEveryLineIsSealed(t *testing.T) {
	p := newFixture(t, "flushed")
	m := p.fs.after(killed, nil)
	s := p.open(t, m, slog.DiscardHandler)
	n := m.find("state/b/state.tsv") // the merge below adds a checksum to the hand-written line
	n.data = append(n.data, "by hand\t1\t9.0.st-1\n"...)
	s.levels = levelSizes{}
	c := numberedCommit("b", s.objects.get("b").snapshot().Sequence+1)
	c.Incarnation = 1
	if err := errors.Join(s.Commit(t.Context(), []storage.Commit{c})[0], s.round(true)); err != nil {
		t.Fatal(err)
	}
	r, err := s.Export(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Import(t.Context(), "copy", r); err != nil {
		t.Fatal(err)
	}
	v, err := s.openState(s.objects.get("copy"))
	if err != nil {
		t.Fatal(err)
	}
	defer v.close()
	if !v.files[base].sorted {
		t.Error("an imported state file has no seal")
	}
	more := numberedCommit("copy", s.objects.get("copy").snapshot().Sequence+1)
	more.Stamp.Time = 1 << 40
	more.Version = version(s.objects.get("copy").snapshot().Head+1, "return 1")
	more.State[0].Stamp, more.State[1].Stamp = more.Stamp, more.Stamp
	if err := s.Commit(t.Context(), []storage.Commit{more})[0]; err != nil { // so that the journal is not empty
		t.Fatal(err)
	}
	wantSealed(t, m)
	if err := s.abandon(); err != nil {
		t.Fatal(err)
	}
	// Add a torn tail, so that startup writes the cut marker.
	last := m.find(journal.Name(s.journal.Last))
	last.data = append(usedPart(last.data), "commit\ttorn"...)
	s = p.open(t, m, slog.DiscardHandler)
	if err := s.abandon(); err != nil {
		t.Fatal(err)
	}
	if !bytes.HasSuffix(m.find(journal.Name(s.journal.Last)).data, cutLine) || !record.Sealed(bytes.TrimSuffix(cutLine, []byte{'\n'})) {
		t.Error("the segment does not end with a valid cut marker")
	}
	wantSealed(t, m)
}

// TestDamagedLineOfAnIndex checks that both Files and ReadFile ignore a parsable index line with a wrong checksum.
func TestDamagedLineOfAnIndex(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "content", "g": "other"})
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.write("files/a/index.tsv", bytes.Replace(f.read("files/a/index.tsv"), []byte("f\ttext/plain"), []byte("f\ttext/plaim"), 1))
	s = f.open()
	wantFiles(t, s, map[string]string{"g": "other"})
	if _, err := readFile(s, "f"); !errs.Is(err, errs.NotFound) {
		t.Errorf("got %v, want errs.NotFound", err)
	}
}

// TestEmptiedContent checks that the hash of an empty file is verified even though no bytes are read.
func TestEmptiedContent(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "content"})
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	line := bytes.Replace(f.read("files/a/index.tsv"), []byte("\t7\t"), []byte("\t0\t"), 1) // a hand edit that omits the new hash
	f.write("files/a/index.tsv", append(line[:bytes.LastIndexByte(line, '\t')], '\n'))
	f.write("files/a/f", nil)
	if _, err := readFile(f.open(), "f"); !errs.Is(err, errs.Corrupt) {
		t.Errorf("got %v, want errs.Corrupt", err)
	}
}

// TestContentTruncatedDuringRead checks that a file truncated during a read is reported as corrupt, not as a disk failure.
func TestContentTruncatedDuringRead(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	put(t, s, 1, map[string]string{"f": "content"})
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	_, r, err := s.ReadFile(t.Context(), "a", "f", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Close() }()
	if err := os.Truncate(f.path("files/a/f"), 3); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(r); !errs.Is(err, errs.Corrupt) {
		t.Errorf("got %v, want errs.Corrupt", err)
	}
}

// TestUploadLostBeforeFlush checks that the flusher reports a missing or truncated upload even if the file is never read.
func TestUploadLostBeforeFlush(t *testing.T) {
	for how, damage := range map[string]func(string) error{
		"are missing":                      os.Remove,
		"its size is 3 bytes instead of 7": func(p string) error { return os.Truncate(p, 3) },
	} {
		f := newFolder(t)
		s := f.open()
		c := fileCommit(t, s, 1, map[string]string{"f": "content"})
		if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(damage(f.path(uploadPath("a", c.Files[0].Upload))), s.round(true)); err != nil {
			t.Fatal(err)
		}
		f.wantLogged("damage: file does not match", "file=files/a/f", how)
	}
}

// TestExportOfDamage checks that an export never passes off damaged data as intact.
func TestExportOfDamage(t *testing.T) {
	for how, damage := range map[string]func(string) error{
		"removed": os.Remove,
		"cut":     func(p string) error { return os.Truncate(p, 3) },
		"longer":  func(p string) error { return os.WriteFile(p, []byte("Content, and more"), 0o600) },
		"flipped": func(p string) error { return os.WriteFile(p, []byte("Content"), 0o600) },
	} {
		t.Run(how, func(t *testing.T) {
			f := newFolder(t)
			s := f.open()
			put(t, s, 1, map[string]string{"f": "content"})
			if err := errors.Join(s.round(true), damage(f.path("files/a/f"))); err != nil {
				t.Fatal(err)
			}
			r, err := s.Export(t.Context(), "a")
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadAll(r); !errs.Is(err, errs.Corrupt) {
				t.Errorf("got %v, want errs.Corrupt", err)
			}
		})
	}
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 3)
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	f.write("logs/a/log.tsv", bytes.Replace(f.read("logs/a/log.tsv"), []byte("st-1.1.2\t"), []byte("st-1.1.7\t"), 1))
	r, err := s.Export(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Import(t.Context(), "b", r); err != nil {
		t.Fatal(err)
	}
	if log, err := readLog(s, storage.LogsQuery{Object: "b", Limit: 10}); err != nil || len(log) != 2 {
		t.Errorf("the copy has %d entries, %v; want 2", len(log), err)
	}
}

// TestDamagedEntryIsWrittenAgain checks that a replayed entry is written again if its log line is damaged, even when
// a hand-written line prevents the log from being truncated.
func TestDamagedEntryIsWrittenAgain(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 3)
	if err := s.round(false); err != nil {
		t.Fatal(err)
	}
	f.kill(s)
	log := f.read("logs/a/log.tsv")
	at := bytes.Index(log, []byte("st-1.1.2\t"))
	log[at+bytes.IndexByte(log[at:], '\n')-1] ^= 1 // corrupts the line's checksum
	f.write("logs/a/log.tsv", append(log, "st-1.1.77\t2026-01-02T03:04:05Z\tINFO\ttyped\t\n"...))
	s = f.open()
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	got, err := readLog(s, storage.LogsQuery{Object: "a", Limit: 10, Oldest: true})
	if err != nil || len(got) != 4 || !slices.ContainsFunc(got, func(e storage.Entry) bool { return e.ID.Sequence == 2 }) {
		t.Errorf("the log is %v, %v", got, err)
	}
}

// TestLogEditedWhileCached checks that an append uses the log file's actual size rather than a cached one.
func TestLogEditedWhileCached(t *testing.T) {
	f := newFolder(t)
	s := f.openWithLogSize(300_000)
	want := []storage.Entry{commitEntry(t, s, "a", 1, 1000, 10)}
	if err := s.round(false); err != nil {
		t.Fatal(err)
	}
	typed := want[0]
	typed.ID.Sequence, typed.Message = 77, "typed"
	f.write("logs/a/log.tsv", append(text.AppendEntry(f.read("logs/a/log.tsv"), &typed), '\n'))
	want = append(want, typed, commitEntry(t, s, "a", 2, 1001, 10))
	if err := s.round(false); err != nil {
		t.Fatal(err)
	}
	wantLog(t, s, "a", want)
}

// TestMovedLines checks that the store does not rely on binary search in a state file whose lines were reordered
// without invalidating its seal.
func TestMovedLines(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	var keys []string
	for i := range 1000 {
		keys = append(keys, fmt.Sprintf("k%03d", i))
	}
	setKeys(t, s, 1, keys...)
	s.levels = levelSizes{}
	if err := errors.Join(s.round(true), s.Close(t.Context())); err != nil {
		t.Fatal(err)
	}
	lines := bytes.SplitAfter(f.read("state/a/base.tsv"), []byte("\n"))
	first := 1 + len(keys)/4
	f.write("state/a/base.tsv", bytes.Join(slices.Concat(lines[:1], lines[first:1+len(keys)], lines[1:first], lines[1+len(keys):]), nil))
	p, err := f.open().State(t.Context(), storage.StateQuery{Object: "a", After: "k799", Limit: 1000})
	if err != nil || len(p.Items) != 200 {
		t.Errorf("%d keys after k799, %v; want 200", len(p.Items), err)
	}
}
