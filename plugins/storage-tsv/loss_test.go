package storagetsv

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

func lossText(t testing.TB, s *Store) (all string) {
	t.Helper()
	list, err := s.Losses(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	for _, l := range list {
		all += string(l.Object) + ": " + l.What + "\n"
	}
	return all
}

// wantLoss checks that the reported losses contain a string, or that there are none if the string is empty.
func wantLoss(t testing.TB, s *Store, want string) {
	t.Helper()
	if got := lossText(t, s); !strings.Contains(got, want) || want == "" && got != "" {
		t.Fatalf("the losses are %q, want %q", got, want)
	}
}

// lossy is a store whose object "a" has every kind of file.
type lossy struct {
	*Store
	*fixture
	testing.TB
	t *testing.T
	m *memFS
}

// newLossy opens a fixture after applying the damage to it. Failures that follow are reported to tb.
func newLossy(t *testing.T, tb testing.TB, damage func(*memFS)) *lossy {
	l := &lossy{fixture: newFixture(t, "pending"), TB: tb, t: t}
	l.m = l.fixture.fs
	l.damageAndRestart(damage)
	return l
}

func (l *lossy) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *lossy) damageAndRestart(damage func(*memFS)) {
	damage(l.m)
	l.m.root.syncAll()
	l.powerCut()
}

func (l *lossy) powerCut() {
	l.m = l.m.after(lost, nil)
	l.Store = l.fixture.open(l.t, l.m, slog.DiscardHandler)
}

// mergeAway merges all state files of "a" into base.tsv.
func (l *lossy) mergeAway() {
	o := l.objects.get("a")
	o.purging = true
	l.wantMerge(o)
	l.must(l.round(true))
}

// want reads all data, and then checks the losses.
func (l *lossy) want(loss string) {
	l.Helper()
	l.read(l.t, l.Store)
	wantLoss(l.TB, l.Store, loss)
}

func (l *lossy) acceptAll() {
	l.Helper()
	_, err := l.AcceptLosses(l.Context(), "")
	l.must(err)
}

func removing(name string) func(*memFS) { return func(m *memFS) { _ = m.Remove(name) } }

func replacing(name, old, with string) func(*memFS) {
	return func(m *memFS) { m.find(name).data = bytes.Replace(m.find(name).data, []byte(old), []byte(with), 1) }
}

func cutting(name string, size int) func(*memFS) {
	return func(m *memFS) { m.find(name).data = m.find(name).data[:size:size] }
}

func TestLossLastsUntilAccepted(t *testing.T) { lossLastsUntilAccepted(t, t) }

func lossLastsUntilAccepted(t *testing.T, tb testing.TB) {
	for want, damage := range map[string]func(*memFS){
		`has damaged lines, such as the one for "n1"`: replacing("state/a/state.tsv", `"n13"`, `"n14"`),
		"a: state/a/base.tsv was missing":             removing("state/a/base.tsv"),
		"a: state/a/middle.tsv was missing or empty":  cutting("state/a/middle.tsv", 0),
		"a: state/a/state.tsv was missing":            removing("state/a/state.tsv"),
		"a: state/a/state.tsv was cut off":            cutting("state/a/state.tsv", 30),
		"c: files/c/index.tsv was missing":            removing("files/c/index.tsv"),
		"a: versions/a/metadata.tsv has damaged":      replacing("versions/a/metadata.tsv", "1970", "1971"),
		"a: the source of version 1":                  removing("versions/a/v1.lua"),
		`a: the file "f0.txt"`:                        replacing("files/a/f0.txt", "content", "contend"),
		"a: commits 5 to 5 are missing":               replacing("journal/000002.tsv", `"p15"`, `"p16"`),
		"journal/000003.tsv are missing":              removing("journal/000003.tsv"),
		"objects.tsv lost rows":                       removing(objectsFile),
	} {
		l := newLossy(t, tb, damage)
		l.mergeAway() // before any read
		l.powerCut()
		l.want(want)
		l.must(l.round(false))
		l.powerCut()
		wantLoss(tb, l.Store, want) // without a read

		before := l.read(t, l.Store)
		l.acceptAll()
		l.want("")
		l.powerCut()
		l.want("")
		diff(tb, "after accepting", l.read(t, l.Store), before)

		l.damageAndRestart(replacing("state/a/base.tsv", "\np1\t", "\np0\t"))
		l.want("p0")
	}
}

func TestLossEndsWithTheIncarnation(t *testing.T) {
	l := newLossy(t, t, removing("state/c/base.tsv"))
	l.want("c: ")
	l.add(t, l.Store, storage.Commit{Object: "c", Incarnation: 2, Sequence: 4, Stamp: l.commits[0].Stamp})
	l.want("")
	l.must(l.round(true))
	l.powerCut()
	l.want("")
}

func TestHandEditIsNoLoss(t *testing.T) {
	l := newLossy(t, t, func(m *memFS) {
		for _, name := range []string{"state/a/base.tsv", "state/a/state.tsv"} {
			lines := bytes.SplitAfter(m.find(name).data, []byte{'\n'})
			lines[1] = nil
			lines[2] = []byte(string(lines[2][:bytes.LastIndexByte(lines[2], '\t')]) + "\n")
			m.find(name).data = bytes.Join(lines, nil)
		}
	})
	l.want("")
	l.mergeAway()
	l.want("")
}

func TestLossOnAFullDisk(t *testing.T) {
	l := newLossy(t, t, removing("state/a/state.tsv"))
	l.m.fail = func(_, name string) error {
		if strings.HasPrefix(name, lossesTable.name) {
			return syscall.ENOSPC
		}
		return nil
	}
	l.want("state.tsv was missing")
	if l.round(true) == nil {
		t.Error("the flusher replaced the missing file without recording the loss")
	}
	l.powerCut()
	l.want("state.tsv was missing")
}

func TestTornLineOnAFullDisk(t *testing.T) {
	l := newLossy(t, t, cutting("state/a/state.tsv", 30))
	l.m.fail = func(_, name string) error {
		if strings.HasPrefix(name, lossesTable.name) {
			return syscall.ENOSPC
		}
		return nil
	}
	page, err := l.State(t.Context(), storage.StateQuery{Object: "a", Limit: 1})
	if err != nil || len(page.Items) == 0 {
		t.Fatalf("got %v, %v, want the readable keys", page, err)
	}
	wantLoss(t, l.Store, "was cut off")
}

func TestRebuiltRowStillNoticesLosses(t *testing.T) {
	l := newLossy(t, t, removing(objectsFile))
	l.want("objects.tsv")
	l.acceptAll()
	l.damageAndRestart(removing("state/c/base.tsv"))
	l.want("c: state/c/base.tsv was missing")
}

func TestUnreportedDamageCannotBeAccepted(t *testing.T) {
	l := newLossy(t, t, removing("versions/a/v1.lua"))
	l.mergeAway()
	l.want("version 1")
	replacing("state/a/base.tsv", "\np1\t", "\np0\t")(l.m)
	if _, err := l.AcceptLosses(t.Context(), "a"); !errs.Is(err, errs.Conflict) {
		t.Fatalf("got %v, want a conflict", err)
	}
	wantLoss(t, l.Store, "p0")
	l.acceptAll()
	l.want("")
}

func TestLostHeadCannotBeAccepted(t *testing.T) {
	l := newLossy(t, t, removing("versions/c/v2.lua"))
	l.want("version 2")
	if _, err := l.AcceptLosses(t.Context(), "c"); !errs.Is(err, errs.Conflict) {
		t.Fatalf("got %v, want a conflict", err)
	}
	l.add(t, l.Store, l.newCommit(t, l.Store, "c", 4), l.newCommit(t, l.Store, "c", 5))
	l.acceptAll()
	l.want("")
}

func TestRepairedFileIsExportedAgain(t *testing.T) {
	damage := replacing("files/a/f0.txt", "content", "contend")
	l := newLossy(t, t, damage)
	wantExported := func(want bool) {
		t.Helper()
		r, err := l.Export(t.Context(), "a")
		l.must(err)
		b, err := io.ReadAll(r)
		l.must(err)
		if bytes.Contains(b, []byte("f0.txt")) != want {
			t.Fatalf("the file is exported: %v, want %v", !want, want)
		}
		l.must(l.round(false))
	}
	l.want("f0.txt")
	l.acceptAll()
	wantExported(false)
	l.damageAndRestart(replacing("files/a/f0.txt", "contend", "content"))
	wantExported(true)
	l.damageAndRestart(damage)
	l.want("f0.txt")
}

func TestUnchangedLossesAreNotRewritten(t *testing.T) {
	l := newLossy(t, t, removing("state/c/base.tsv"))
	l.want("c: ")
	l.must(l.round(true))
	before := l.m.ops
	l.must(l.round(false))
	if l.m.ops != before {
		t.Errorf("an idle round made %d disk operations, want none", l.m.ops-before)
	}
}

func TestLossRemainsIfDamageCannotBeRemoved(t *testing.T) {
	const table = "state/a/state.tsv"
	l := newLossy(t, t, replacing(table, `"n13"`, `"n14"`))
	l.want(table)
	l.must(l.round(true))
	l.m.fail = func(op, name string) error {
		if op == "write" && name == table {
			return syscall.EIO
		}
		return nil
	}
	if _, err := l.AcceptLosses(t.Context(), "a"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("got %v, want errs.Unavailable", err)
	}
	wantLoss(t, l.Store, table)
}
