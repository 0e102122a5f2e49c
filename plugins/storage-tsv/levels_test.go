package storagetsv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
	"github.com/dbbasic/station/sdk/testenv"
)

// setKeys sets keys of object "a" to the sequence number. A key with the prefix "-" is deleted instead.
func setKeys(t testing.TB, s *Store, sequence uint64, keys ...string) {
	t.Helper()
	st := hlc.Stamp{Time: hlc.Time(sequence) << 16, Station: testStation}
	c := storage.Commit{Object: "a", Incarnation: 1, Sequence: sequence, Stamp: st}
	for _, k := range keys {
		ch := storage.StateChange{Key: strings.TrimPrefix(k, "-"), Stamp: st}
		ch.Deleted = ch.Key != k
		if !ch.Deleted {
			ch.Value = fmt.Append(nil, sequence)
		}
		c.State = append(c.State, ch)
	}
	if err := s.Commit(t.Context(), []storage.Commit{c})[0]; err != nil {
		t.Fatal(err)
	}
}

// loadState returns the state of object "a" as key=value strings, and checks that Load and State agree. Tombstones
// have an empty value.
func loadState(t testing.TB, s *Store) []string {
	t.Helper()
	o, err := s.Load(t.Context(), "a")
	if err != nil {
		t.Fatal(err)
	}
	var list []string
	for _, c := range o.State {
		list = append(list, c.Key+"="+string(c.Value))
	}
	live := slices.DeleteFunc(slices.Clone(o.State), func(c storage.StateChange) bool { return c.Deleted })
	diff(t, "State after Load", readKeys(t, s, storage.StateQuery{Object: "a", Limit: 2}), live)
	return list
}

// threeFiles creates object "a" with keys in all three state files: b1 to b6 in base.tsv; b2, m1 and m2 in middle.tsv;
// and b3, m2, n1 and a tombstone for b4 in state.tsv.
func threeFiles(t *testing.T, f *folder) {
	t.Helper()
	s := f.open()
	round := func(z levelSizes) {
		t.Helper()
		s.levels = z
		if err := s.round(true); err != nil {
			t.Fatal(err)
		}
	}
	setKeys(t, s, 1, "b6", "b2", "b3", "b4", "b5", "b1", "sorted")
	round(levelSizes{})
	setKeys(t, s, 2, "m2", "b2", "m1")
	round(levelSizes{recent: 1, middle: 1 << 20})
	setKeys(t, s, 3, "n1", "b3", "-b4", "m2")
	round(levelSizes{recent: 1 << 20, middle: 1 << 20})
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
}

var threeFilesState = []string{"b1=1", "b2=2", "b3=3", "b4=", "b5=1", "b6=1", "m1=2", "m2=3", "n1=3", "sorted=1"}

func TestThreeFiles(t *testing.T) {
	f := newFolder(t)
	threeFiles(t, f)
	for name, keys := range map[string]string{
		"base.tsv":   "b1 b2 b3 b4 b5 b6 sorted sorted",
		"middle.tsv": "b2 m1 m2 sorted",
		"state.tsv":  "b3 b4 m2 n1",
	} {
		var got []string
		for line := range strings.Lines(strings.TrimPrefix(string(f.read("state/a/"+name)), text.StateHeader)) {
			key, _, _ := strings.Cut(line, "\t")
			got = append(got, key)
		}
		if name == "state.tsv" {
			slices.Sort(got)
		}
		if s := strings.Join(got, " "); s != keys {
			t.Errorf("%s holds %s, want %s", name, s, keys)
		}
	}
	diff(t, "state", loadState(t, f.open()), threeFilesState)
}

// TestStateEditedByHand checks that typical manual edits to the sorted files take effect.
func TestStateEditedByHand(t *testing.T) {
	for what, c := range map[string]struct {
		file string
		edit func(string) string
		want string // differences from the state that threeFiles creates
	}{
		"lines at the end":      {"base.tsv", func(s string) string { return s + "b0\t7\t9.0.st-1\nb1\t8\t9.0.st-1\n" }, "b0=7 b1=8"},
		"no newline at the end": {"middle.tsv", func(s string) string { return strings.TrimSuffix(s, "\n") }, ""},
		"a line moved": {"base.tsv", func(s string) string {
			lines := strings.SplitAfter(s, "\n")
			lines[1], lines[5] = lines[5], lines[1] // same length, so the seal stays valid
			return strings.Join(lines, "")
		}, ""},
		"a value changed":    {"base.tsv", func(s string) string { return replaceLine(s, "b5\t1", "b5\t\"mine\"\t1.0.st-1") }, `b5="mine"`},
		"a line removed":     {"middle.tsv", func(s string) string { return replaceLine(s, "m1\t2", "") }, "m1"},
		"a checksum removed": {"middle.tsv", func(s string) string { return replaceLine(s, "m1\t2", "m1\t2\t2.0.st-1") }, ""},
		"CRLF line endings":  {"base.tsv", func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") }, ""},
		"emptied":            {"middle.tsv", func(string) string { return "" }, "b2=1 m1"},
	} {
		t.Run(what, func(t *testing.T) {
			f := newFolder(t)
			threeFiles(t, f)
			name := "state/a/" + c.file
			f.write(name, []byte(c.edit(string(f.read(name)))))
			want := map[string]string{}
			for _, kv := range slices.Concat(threeFilesState, strings.Fields(c.want)) {
				k, _, there := strings.Cut(kv, "=")
				want[k] = kv
				if !there {
					delete(want, k)
				}
			}
			s := f.open()
			diff(t, "state", loadState(t, s), slices.Sorted(maps.Values(want)))
			warnings := 1
			if what == "no newline at the end" { // the store restores the newline
				warnings = 0
			}
			if n := strings.Count(f.log.String(), "modified externally"); n != warnings {
				t.Errorf("got %d warnings about the modified file, want %d", n, warnings)
			}
			if err := s.round(false); err != nil {
				t.Fatal(err)
			}
			diff(t, "state after a round", loadState(t, s), slices.Sorted(maps.Values(want)))
			v, err := s.openState(s.objects.get("a"))
			if err != nil {
				t.Fatal(err)
			}
			defer v.close()
			for l := range recent {
				if v.files[l].f != nil && !v.files[l].sorted {
					t.Errorf("%s has not been sorted again", l.file())
				}
			}
			if n := strings.Count(f.log.String(), "modified externally"); n != warnings || s.damage.count() > 0 {
				t.Errorf("got %d warnings and %d damaged lines:\n%s", n, s.damage.count(), f.log.String())
			}
		})
	}
}

// replaceLine replaces the line that has the given prefix. An empty replacement removes the line.
func replaceLine(s, begins, line string) string {
	i := strings.Index(s, "\n"+begins) + 1
	n := strings.Index(s[i:], "\n") + 1
	if line != "" {
		line += "\n"
	}
	return s[:i] + line + s[i+n:]
}

// TestMergeFails checks that a failed merge loses nothing, does not block other objects, and is retried. Unreadable
// lines must survive the merge.
func TestMergeFails(t *testing.T) {
	m := newMemFS()
	var fatalErr error
	s := memStore(t, m, &fatalErr)
	s.levels = levelSizes{recent: 50, middle: 1 << 20}
	full := true
	m.fail = func(op, name string) error {
		if full && strings.HasSuffix(name, "middle.tsv.tmp") && (op == "write" || op == "create") {
			return syscall.ENOSPC
		}
		return nil
	}
	setKeys(t, s, 1, "a", "b")
	s.levels.recent = 1 << 20
	if err := s.round(false); err != nil {
		t.Fatal(err)
	}
	m.find("state/a/state.tsv").data = append(m.find("state/a/state.tsv").data, "what is this\n"...)
	s.levels.recent = 50
	setKeys(t, s, 2, "c", "d")
	commitRange(t, s, "b", 1, 1)
	if err := s.round(true); err != nil {
		t.Fatalf("a failed merge caused the round to fail: %v", err)
	}
	wantCommits(t, s, "b", 1)
	diff(t, "state", loadState(t, s), []string{"a=1", "b=1", "c=2", "d=2"})
	if s.Health(t.Context()).OK || m.find("state/a/middle.tsv") != nil || m.find("state/a/state.tsv") == nil {
		t.Errorf("health %+v after a failed merge", s.Health(t.Context()))
	}
	setKeys(t, s, 3, "e")
	if err := s.round(false); err != nil || s.Health(t.Context()).OK {
		t.Errorf("a round later: %v, health %+v", err, s.Health(t.Context()))
	}
	full = false
	if err := s.round(true); err != nil || !s.Health(t.Context()).OK {
		t.Errorf("after freeing space: %v, health %+v", err, s.Health(t.Context()))
	}
	if m.find("state/a/middle.tsv") == nil || m.find("state/a/state.tsv") != nil {
		t.Error("the merge was not retried")
	}
	diff(t, "state", loadState(t, s), []string{"a=1", "b=1", "c=2", "d=2", "e=3"})
	if !bytes.Contains(m.find("state/a/middle.tsv").data, []byte("\nwhat is this\n")) {
		t.Error("the unreadable line was lost")
	}
	if fatalErr != nil {
		t.Error(fatalErr)
	}
}

// TestPowerCutInMerge cuts the power after a merge but before state.tsv is removed, and damages the journal. An older
// durable value in state.tsv must not shadow the newer one.
func TestPowerCutInMerge(t *testing.T) { powerCutInMerge(t) }

func powerCutInMerge(t testing.TB) {
	powerCutInMergeAt(t, "write objects.tsv") // the object's row still lists state.tsv
	powerCutInMergeAt(t, "remove state/a/state.tsv")
}

func powerCutInMergeAt(t testing.TB, step string) {
	m := newMemFS()
	var fatalErr error
	s := memStore(t, m, &fatalErr)
	setKeys(t, s, 1, "a")
	if err := s.round(true); err != nil {
		t.Fatal(err)
	}
	setKeys(t, s, 2, "a")
	s.levels = levelSizes{recent: 1, middle: 1 << 20}
	m.crashWhen(func(op, name string) bool { return op+" "+name == step })
	_ = s.round(false)
	if !m.crashed() {
		t.Fatal("nothing was merged")
	}
	m = m.after(lost, nil)
	hit := false
	for _, n := range m.find("journal").names {
		n.data = bytes.Clone(n.data)
		if i := bytes.Index(n.data, []byte("state\ta\t2")); i >= 0 {
			n.data[i+8] = '9'
			hit = true
		}
		n.durable = n.data
	}
	if !hit {
		t.Fatal("the journal does not hold the change")
	}
	diff(t, "state", loadState(t, memStore(t, m, &fatalErr)), []string{"a=2"})
}

// TestUnusableLevel replaces a sorted file with a directory. The store must quarantine the directory and read the other files.
func TestUnusableLevel(t *testing.T) {
	for l, want := range map[level][]string{
		base:   {"b2=2", "b3=3", "b4=", "m1=2", "m2=3", "n1=3"},
		middle: {"b1=1", "b2=1", "b3=3", "b4=", "b5=1", "b6=1", "m2=3", "n1=3", "sorted=1"},
	} {
		t.Run(l.file(), func(t *testing.T) {
			f := newFolder(t)
			threeFiles(t, f)
			name := f.path("state/a/" + l.file())
			if err := errors.Join(os.Remove(name), os.MkdirAll(name+"/mine", 0o700)); err != nil {
				t.Fatal(err)
			}
			s := f.open()
			if _, err := s.Load(t.Context(), "a"); err == nil {
				t.Error("Load succeeded despite an unreadable file")
			}
			if err := s.round(false); err != nil {
				t.Fatal(err)
			}
			diff(t, "state", loadState(t, s), want)
			f.wantLogged("level=ERROR", "moved_to=damaged/"+strings.TrimSuffix(l.file(), ".tsv")+"-a-1")
		})
	}
}

// TestHotKey increments one counter many times (a million times with the soak tag). Disk usage must be bounded by the level
// sizes, not by the number of updates.
func TestHotKey(t *testing.T) {
	testenv.SkipIfRace(t)
	times := testenv.Size(5_000, 1_000_000)
	f := newFolder(t)
	s := f.open()
	s.levels = levelSizes{recent: 4 << 10, middle: 8 << 10}
	sequence := uint64(0)
	for range times / 1000 {
		batch := make([]storage.Commit, 1000)
		for i := range batch {
			sequence++
			st := hlc.Stamp{Time: hlc.Time(sequence) << 16, Station: testStation}
			batch[i] = storage.Commit{Object: "a", Incarnation: 1, Sequence: sequence, Stamp: st,
				State: []storage.StateChange{{Key: "count", Value: fmt.Append(nil, sequence), Stamp: st}}}
		}
		if err := errors.Join(s.Commit(t.Context(), batch)...); err != nil {
			t.Fatal(err)
		}
		if err := s.round(false); err != nil { // writes one line per round
			t.Fatal(err)
		}
	}
	diff(t, "state", loadState(t, s), []string{fmt.Sprintf("count=%d", times)})
	files, err := os.ReadDir(f.path("state/a"))
	if err != nil {
		t.Fatal(err)
	}
	size := int64(0)
	for _, e := range files {
		i, err := e.Info()
		if err != nil {
			t.Fatal(err)
		}
		size += i.Size()
	}
	if size > s.levels.recent+1<<10 {
		t.Errorf("one key uses %d bytes, want at most about %d", size, s.levels.recent)
	}
}

// TestManyTombstones checks that a page scans a bounded number of keys.
func TestManyTombstones(t *testing.T) {
	f := newFolder(t)
	s := f.open()
	s.scan.lines = 10
	s.levels = levelSizes{recent: 100, middle: 200}
	var gone []string
	for i := range 35 {
		gone = append(gone, fmt.Sprintf("-k%02d", i))
	}
	setKeys(t, s, 1, gone...)
	setKeys(t, s, 2, "z")
	for range 3 { // pending, in state.tsv, merged
		p, err := s.State(t.Context(), storage.StateQuery{Object: "a", Limit: 5})
		if err != nil || p.Next != "k09" || len(p.Items) > 0 {
			t.Fatalf("the first page: %v, next %q, %v", p.Items, p.Next, err)
		}
		if err := s.round(false); err != nil {
			t.Fatal(err)
		}
	}
	diff(t, "keys", len(readKeys(t, s, storage.StateQuery{Object: "a", Limit: 5})), 1)
}

// TestReadersAndMerges reads while merges of both kinds replace the files.
func TestReadersAndMerges(t *testing.T) {
	f := newFolder(t)
	s := openStore(t, f.config, func(s *Store) { s.levels, s.flushDelay = levelSizes{recent: 2 << 10, middle: 4 << 10}, 0 })
	var keys []string
	for i := range 300 {
		keys = append(keys, fmt.Sprintf("k%03d", i))
	}
	setKeys(t, s, 1, keys...)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			for last := 0; ; {
				select {
				case <-stop:
					return
				default:
				}
				o, err := s.Load(context.Background(), "a")
				if err != nil || len(o.State) != len(keys) || int(o.Sequence) < last {
					t.Errorf("Load: %d keys at sequence %d after %d, %v", len(o.State), o.Sequence, last, err)
					return
				}
				last = int(o.Sequence)
				p, err := s.State(context.Background(), storage.StateQuery{Object: "a", Prefix: "k1", After: "k149", Limit: 100})
				if err != nil || len(p.Items) != 50 || p.Next != "" || p.Items[0].Key != "k150" {
					t.Errorf("State: %d items, next %q, %v", len(p.Items), p.Next, err)
					return
				}
			}
		})
	}
	commits := testenv.Size[uint64](200, 600)
	for n := uint64(2); n < commits; n++ {
		setKeys(t, s, n, slices.Compact(slices.Sorted(slices.Values([]string{keys[n%300], keys[n*7%300], keys[(n*n+1)%300]})))...)
	}
	close(stop)
	wg.Wait()
}

// TestStateProperty compares the results of Load and State with a reference map during a random sequence of commits,
// flush rounds, clean shutdowns and kills.
func TestStateProperty(t *testing.T) {
	testenv.SkipIfRace(t)
	rapid.Check(t, func(rt *rapid.T) {
		dir, err := os.MkdirTemp(t.TempDir(), "")
		if err != nil {
			rt.Fatal(err)
		}
		open := func() *Store {
			s := New(slog.New(slog.DiscardHandler), "test")
			s.openFS, s.manual, s.segmentSize, s.levels = openUnsynced, true, smallSegment, levelSizes{recent: 300, middle: 600}
			if err := s.Configure(context.Background(), plugin.Config{Station: testStation, DataDir: dir}); err != nil {
				rt.Fatal(err)
			}
			return s
		}
		s, sequence, forgotten, want := open(), uint64(0), hlc.Time(0), map[string]storage.StateChange{}
		defer func() { _ = s.Close(context.Background()) }()
		key := rapid.Custom(func(rt *rapid.T) string {
			start := rapid.SampledFrom([]string{"", "a", "a\t", "a\\", "é"}).Draw(rt, "start")
			return start + fmt.Sprint(rapid.IntRange(0, 200).Draw(rt, "n"))
		})
		rt.Repeat(map[string]func(*rapid.T){
			"commit": func(rt *rapid.T) {
				sequence++
				st := hlc.Stamp{Time: hlc.Time(sequence) << 16, Station: testStation}
				c := storage.Commit{Object: "a", Incarnation: 1, Sequence: sequence, Stamp: st}
				for _, k := range rapid.SliceOfNDistinct(key, 1, 20, rapid.ID).Draw(rt, "keys") {
					ch := storage.StateChange{Key: k, Value: fmt.Append(nil, sequence), Stamp: st}
					if rapid.IntRange(0, 4).Draw(rt, "deleted") == 0 {
						ch.Deleted, ch.Value = true, nil
					}
					want[k] = ch
					c.State = append(c.State, ch)
				}
				if rapid.IntRange(0, 4).Draw(rt, "forget") == 0 {
					c.Forget = hlc.Time(rapid.Uint64Range(0, sequence).Draw(rt, "until")) << 16
					forgotten = max(forgotten, c.Forget)
				}
				maps.DeleteFunc(want, func(_ string, ch storage.StateChange) bool { return ch.Deleted && ch.Stamp.Time <= forgotten })
				if err := s.Commit(context.Background(), []storage.Commit{c})[0]; err != nil {
					rt.Fatal(err)
				}
			},
			"round": func(rt *rapid.T) {
				if err := s.round(rapid.Bool().Draw(rt, "all")); err != nil {
					rt.Fatal(err)
				}
			},
			"kill": func(rt *rapid.T) {
				if err := s.abandon(); err != nil {
					rt.Fatal(err)
				}
				s = open()
			},
			"close": func(rt *rapid.T) {
				if err := s.Close(context.Background()); err != nil {
					rt.Fatal(err)
				}
				s = open()
			},
			"": func(rt *rapid.T) { compareState(rt, s, want, key) },
		})
	})
}

func compareState(rt *rapid.T, s *Store, want map[string]storage.StateChange, key *rapid.Generator[string]) {
	o, err := s.Load(context.Background(), id.Object("a"))
	if err != nil || len(o.State) != len(want) {
		rt.Fatalf("Load: %d keys, want %d, %v", len(o.State), len(want), err)
	}
	q := storage.StateQuery{Object: "a", Limit: rapid.IntRange(1, 30).Draw(rt, "limit"), After: key.Draw(rt, "after")}
	q.Prefix = q.After[:rapid.IntRange(0, 2).Draw(rt, "prefix")%(len(q.After)+1)]
	var keys []string
	for _, k := range slices.Sorted(maps.Keys(want)) {
		c := want[k]
		if i := len(keys); !c.Deleted && k > q.After && strings.HasPrefix(k, q.Prefix) && i < q.Limit {
			keys = append(keys, k+"="+string(c.Value))
		}
	}
	for i, k := range slices.Sorted(maps.Keys(want)) {
		c := o.State[i]
		if c.Key != k || string(c.Value) != string(want[k].Value) || c.Deleted != want[k].Deleted || c.Stamp != want[k].Stamp {
			rt.Fatalf("Load: %+v, want %+v", c, want[k])
		}
	}
	p, err := s.State(context.Background(), q)
	if err != nil {
		rt.Fatal(err)
	}
	var got []string
	for _, c := range p.Items {
		got = append(got, c.Key+"="+string(c.Value))
	}
	if !slices.Equal(got, keys) {
		rt.Fatalf("State %+v: %v, want %v", q, got, keys)
	}
}

// TestMergeOnAFullDisk checks that a failed merge removes its partial output.
func TestMergeOnAFullDisk(t *testing.T) {
	var fatalErr error
	m := newMemFS()
	s := memStore(t, m, &fatalErr)
	s.levels = levelSizes{recent: 1, middle: 1 << 20}
	commitRange(t, s, "a", 1, 2)
	m.fail = func(op, name string) error {
		if op == "write" && strings.HasSuffix(name, ".tmp") {
			return syscall.ENOSPC
		}
		return nil
	}
	if err := s.round(false); err != nil {
		t.Fatal(err)
	}
	if names, err := m.ReadDir("state/a"); err != nil || !slices.Equal(names, []string{"state.tsv"}) || s.Health(t.Context()).OK {
		t.Errorf("remaining files: %v, %v; health is %+v", names, err, s.Health(t.Context()))
	}
}
