package storagetsv

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/packed"
	"github.com/dbbasic/station/sdk/storage/text"
)

// skipHistory is how the kernel leaves out an object's history.
var skipHistory = packed.Skip{Prefix: "\x00past ", If: "\x00past"}

// historyKeys returns the keys of n history rows.
func historyKeys(name string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("%s%s%04d", skipHistory.Prefix, name, i))
	}
	return keys
}

// loaded is the result of a load.
type loaded struct {
	History int      // number of keys with the skipped prefix
	Others  []string // all other keys
	Lost    bool
	Passes  int
}

func loadSkipping(t *testing.T, s *Store, skip packed.Skip) (got loaded) {
	t.Helper()
	begin := func(o storage.Object) error {
		got = loaded{Lost: o.LostState, Passes: got.Passes + 1}
		return nil
	}
	add := func(c storage.StateChange) error {
		if strings.HasPrefix(c.Key, skipHistory.Prefix) {
			got.History++
		} else {
			got.Others = append(got.Others, c.Key)
		}
		return nil
	}
	if err := s.LoadSkipping(t.Context(), "a", skip, begin, add); err != nil {
		t.Fatal(err)
	}
	return got
}

// flushTo flushes the pending commits, and merges them down to the given level.
func flushTo(t *testing.T, s *Store, to level) {
	t.Helper()
	const never = 1 << 30
	s.levels = [...]levelSizes{base: {}, middle: {1, never}, recent: {never, never}}[to]
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	if err := s.round(true); err != nil { // for a postponed merge
		t.Fatal(err)
	}
}

// TestSkipEveryLevel tries every history of the condition key over base.tsv, middle.tsv, state.tsv and the pending
// commits. At each of them, the key is set (+), deleted (-) or left alone (.).
func TestSkipEveryLevel(t *testing.T) {
	const places = 4
	for n := range 3 * 3 * 3 * 3 {
		plan := ""
		for rest := n; len(plan) < places; rest /= 3 {
			plan += string("+-."[rest%3])
		}
		m := newMemFS()
		s, _ := memStart(t, m, fsyncAlways)
		for i, action := range plan {
			name := fmt.Sprint(i)
			keys := append(historyKeys(name, 3), "-"+skipHistory.Prefix+"gone"+name)
			keys = append(keys, "\x00a"+name, "\x00past."+name, "k"+name)
			switch action {
			case '+':
				keys = append(keys, skipHistory.If)
			case '-':
				keys = append(keys, "-"+skipHistory.If)
			}
			setKeys(t, s, uint64(i+1), keys...)
			if level(i) < allLevels {
				flushTo(t, s, level(i))
			}
		}
		want := loadSkipping(t, s, packed.Skip{})
		diff(t, "history keys without a skip", want.History, 4*places)
		exists := strings.HasSuffix(strings.TrimRight(plan, "."), "+")
		if exists {
			want.History = 0
		}
		diff(t, plan, loadSkipping(t, s, skipHistory), want)
	}
}

// Line numbers in the base.tsv that withHistory writes, where the header is line 0.
const (
	conditionLine   = 1
	midHistoryLine  = 50
	lastHistoryLine = 101
	firstDataLine   = 102
)

// withHistory returns a store whose base.tsv holds the condition key, 100 history rows and the keys k1 to k3. It passes
// the file's lines to edit, which must not change their total size.
func withHistory(t *testing.T, edit func(lines []string)) (*folder, *Store) {
	t.Helper()
	f := newFolder(t)
	s := f.open()
	setKeys(t, s, 1, append(historyKeys("", 100), skipHistory.If, "k1", "k2", "k3")...)
	flushTo(t, s, base)
	before := string(f.read("state/a/base.tsv"))
	lines := strings.SplitAfter(before, "\n")
	edit(lines)
	after := strings.Join(lines, "")
	diff(t, "size after the edit", len(after), len(before))
	f.write("state/a/base.tsv", []byte(after))
	return f, s
}

func damageValue(line string) string { return strings.Replace(line, "\t1\t", "\t2\t", 1) }

func moveLineUp(lines []string, from, to int) {
	line := lines[from]
	copy(lines[to+1:], lines[to:from])
	lines[to] = line
}

func TestSkipNoticesDamageAndDisorder(t *testing.T) {
	all := []string{skipHistory.If, "k1", "k2", "k3"}
	for name, c := range map[string]struct {
		edit func(lines []string)
		want loaded
	}{
		"damaged history line": {
			func(lines []string) { lines[midHistoryLine] = damageValue(lines[midHistoryLine]) },
			loaded{Others: all, Lost: true, Passes: 2},
		},
		"damaged condition": {
			func(lines []string) { lines[conditionLine] = damageValue(lines[conditionLine]) },
			loaded{History: 100, Others: all[1:], Lost: true, Passes: 2},
		},
		"corrupted newline after the history": {
			func(lines []string) { lines[lastHistoryLine] = strings.Replace(lines[lastHistoryLine], "\n", "\t", 1) },
			loaded{Others: []string{skipHistory.If, "k2", "k3"}, Lost: true, Passes: 2},
		},
		"first data line moved into the history": {
			func(lines []string) { moveLineUp(lines, firstDataLine, midHistoryLine) },
			loaded{Others: all, Passes: 1}, // the other keys are still in order
		},
		"last data line moved into the history": {
			func(lines []string) { moveLineUp(lines, firstDataLine+2, midHistoryLine) },
			loaded{Others: all, Passes: 2},
		},
		"history lines swapped": {
			func(lines []string) { moveLineUp(lines, lastHistoryLine, midHistoryLine) },
			loaded{Others: all, Passes: 1}, // only parsing them would reveal the disorder
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, s := withHistory(t, c.edit)
			diff(t, "load", loadSkipping(t, s, skipHistory), c.want)
		})
	}
}

// TestSkipNoticesMergedDamage checks a damaged data line that a merge has carried into the history. A merge writes a
// bad line as soon as it has read it, which can be long before the line's key is due.
func TestSkipNoticesMergedDamage(t *testing.T) {
	f, s := withHistory(t, func([]string) {})
	setKeys(t, s, 2, historyKeys("", 100)[midHistoryLine], "k4")
	flushTo(t, s, middle)
	damaged := strings.Replace(string(f.read("state/a/middle.tsv")), "k4\t2", "k4\t3", 1)
	f.write("state/a/middle.tsv", []byte(damaged))
	s.wantMerge(s.objects.get("a"))
	flushTo(t, s, base)
	merged := string(f.read("state/a/base.tsv"))
	escaped := string(text.Append(nil, skipHistory.Prefix))
	at := strings.Index(merged, "k4\t3")
	if at < strings.Index(merged, escaped) || at > strings.LastIndex(merged, escaped) {
		t.Fatalf("the damaged line is not among the history lines:\n%s", merged)
	}
	want := loaded{Others: []string{skipHistory.If, "k1", "k2", "k3"}, Lost: true, Passes: 2}
	diff(t, "load", loadSkipping(t, s, skipHistory), want)
}

// TestSkipStartsOver hides the condition's tombstone in middle.tsv, so that the first pass skips by mistake.
func TestSkipStartsOver(t *testing.T) {
	f, s := withHistory(t, func([]string) {})
	setKeys(t, s, 2, append(historyKeys("m", 5), "-"+skipHistory.If)...)
	flushTo(t, s, middle)
	lines := strings.SplitAfter(string(f.read("state/a/middle.tsv")), "\n")
	slices.Reverse(lines[conditionLine : conditionLine+2])
	f.write("state/a/middle.tsv", []byte(strings.Join(lines, "")))
	want := loaded{History: 105, Others: []string{skipHistory.If, "k1", "k2", "k3"}, Passes: 2}
	diff(t, "load", loadSkipping(t, s, skipHistory), want)
}

func TestSkipDoesNotAllocatePerLine(t *testing.T) {
	const rows = 5000
	s := newFolder(t).open()
	setKeys(t, s, 1, append(historyKeys("", rows), skipHistory.If)...)
	flushTo(t, s, base)
	allocations := testing.AllocsPerRun(3, func() { loadSkipping(t, s, skipHistory) })
	if allocations > rows/10 {
		t.Errorf("skipping %d rows took %v allocations", rows, allocations)
	}
}
