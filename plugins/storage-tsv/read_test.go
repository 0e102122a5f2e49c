package storagetsv

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// TestVersionWhileItIsCommitted requests a version that is committed after the call starts but before the call reads
// the object's files.
func TestVersionWhileItIsCommitted(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	c := numberedCommit("a", 1)
	c.Version = version(1, "return 1")
	if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
		t.Fatal(err)
	}
	o := s.objects.get("a")
	o.files.Lock() // as the flusher does
	type result struct {
		v   storage.Version
		err error
	}
	done, started := make(chan result, 1), make(chan struct{})
	go func() {
		close(started)
		v, err := s.Version(t.Context(), "a", 2)
		done <- result{v, err}
	}()
	<-started
	time.Sleep(20 * time.Millisecond) // makes it likely that the call is blocked; the test passes either way
	c = numberedCommit("a", 2)
	c.Version = version(2, "return 2")
	if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
		t.Fatal(err)
	}
	o.files.Unlock()
	if a := <-done; a.err != nil || string(a.v.Text) != "return 2" {
		t.Errorf("version 2: %q, %v", a.v.Text, a.err)
	}
	list, err := s.Versions(t.Context(), storage.VersionsQuery{Object: "a", Limit: 5})
	if err != nil || len(list) != 2 || list[0].Text != nil {
		t.Errorf("%+v, %v; want two versions without their source", list, err)
	}
}

// TestDamageFarIntoALog checks that reports omit line numbers when counting lines would be expensive, and that the
// number of reports per file is limited.
func TestDamageFarIntoALog(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 1)
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	log := f.read("logs/a/log.tsv")
	large := storage.Entry{
		ID: id.Entry{Station: testStation, Boot: 1, Sequence: 2}, Level: storage.Info, Message: strings.Repeat("x", cheapCount),
	}
	log = text.Seal(text.AppendEntry(log, &large), len(log))
	at := len(log)
	log = append(log, strings.Repeat("bad\n", 3*maxReports)...)
	f.write("logs/a/log.tsv", log)
	s = f.open()
	for range 2 {
		p, err := s.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 10})
		if err != nil || len(p.Entries) != 1 {
			t.Fatalf("%d entries, %v; want 1, which fills the page", len(p.Entries), err)
		}
	}
	f.wantLogged(fmt.Sprintf("offset=%d", at+4*(3*maxReports-1)), "too many bad lines")
	if strings.Contains(f.log.String(), "line=") {
		t.Error("a long log was read to count its lines")
	}
	if n := strings.Count(f.log.String(), "skipped a bad line"); n != maxReports {
		t.Errorf("%d lines were reported, want %d", n, maxReports)
	}
	if n := strings.Count(f.log.String(), "too many bad lines"); n != 1 {
		t.Errorf("the report limit was logged %d times, want once", n)
	}
}

// TestLinesFromAnEditor checks that lines ending in \r\n, including the header, are accepted as hand edits. It also
// checks that a log line counts as damaged if its fields column is not a JSON object.
func TestLinesFromAnEditor(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 3)
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	const typed = "st-1.1.%d\t2026-01-02T03:04:05Z\tINFO\ttyped\t%s\n"
	f.write("logs/a/log.tsv", fmt.Appendf(f.read("logs/a/log.tsv"), typed+typed+typed, 4, `{"user":7}`, 77, "user=7", 78, "[7]"))
	for _, name := range []string{"logs/a/log.tsv", "state/a/state.tsv", "objects.tsv"} {
		f.write(name, bytes.ReplaceAll(f.read(name), []byte("\n"), []byte("\r\n")))
	}
	s = f.open()
	p, err := s.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 10, Oldest: true})
	if err != nil || len(p.Entries) != 4 || string(p.Entries[3].Fields) != `{"user":7}` {
		t.Errorf("%+v, %v; want four entries", p.Entries, err)
	}
	if o, err := s.Load(t.Context(), "a"); err != nil || len(o.State) != 4 || o.Sequence != 3 {
		t.Errorf("%+v, %v; want four keys and sequence 3", o, err)
	}
	if n := s.damage.count(); n != 2 {
		t.Errorf("%d damaged lines, want the two whose fields are not a JSON object", n)
	}
	f.wantLogged("lines_edited_by_hand=1") // startup reads only the row for "a"
}

// TestBlankLinesCount pages through a log that is mostly blank.
func TestBlankLinesCount(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	commitRange(t, s, "a", 1, 1)
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	f.write("logs/a/log.tsv", append(f.read("logs/a/log.tsv"), strings.Repeat("\n", 25)...))
	s = f.open()
	s.scan.lines = 10
	q := storage.LogsQuery{Object: "a", Limit: 5}
	for i, want := range []int{0, 0, 1} {
		p, err := s.Logs(t.Context(), q)
		if err != nil || len(p.Entries) != want || (p.Next == "") != (i == 2) {
			t.Errorf("page %d: %+v, %v; want %d entries", i, p, err, want)
		}
		q.Cursor = p.Next
	}
}

// TestPendingChangesOfOneKey checks that the number of allocations per page does not grow with the number of pending
// commits. A hot key can have thousands of pending changes.
func TestPendingChangesOfOneKey(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	var batch []storage.Commit
	for n := range uint64(2000) {
		batch = append(batch, smallCommit("a", n+1))
	}
	if err := errors.Join(s.Commit(t.Context(), batch)...); err != nil {
		t.Fatal(err)
	}
	for what, read := range map[string]func() (int, error){
		"Logs": func() (int, error) {
			p, err := s.Logs(t.Context(), storage.LogsQuery{Object: "a", Limit: 20})
			return len(p.Entries), err
		},
		"State": func() (int, error) {
			p, err := s.State(t.Context(), storage.StateQuery{Object: "a", Limit: 20})
			return len(p.Items), err
		},
	} {
		if n, err := read(); err != nil || n != map[string]int{"Logs": 20, "State": 1}[what] {
			t.Fatalf("%s returned %d items, %v", what, n, err)
		}
		if n := testing.AllocsPerRun(10, func() { _, _ = read() }); n > 500 {
			t.Errorf("%s allocates %v times over 2,000 pending commits", what, n)
		}
	}
	f.kill(s)
}
