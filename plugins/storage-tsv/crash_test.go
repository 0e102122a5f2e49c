package storagetsv

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

const testStation id.Station = "st-1"

// history records a workload's commits for each object: the acknowledged commits, followed by those with an unknown
// outcome.
type history struct {
	acked, unknown map[id.Object][]storage.Commit
	boot           uint64
	tick           uint64
	bytes          map[string]string // file contents by hash
	renamed        map[string]int    // number of times each file name was replaced
	removes        bool              // the workload removes objects

	mode         fsyncMode
	order        []id.Object // the object of each commit, in journal order
	acknowledged int         // number of acknowledged commits at the start of h.order
	synced       int         // number of commits at the start of h.order that must survive a power failure
	cut          bool        // the power was cut since the last call to verify
}

// watch records how many commits are known to be synced.
func (h *history) watch(s *Store, m *memFS) {
	j := &s.journal
	if !m.crashed() && !s.dead.Load() && (int(j.Files.Load()) == len(j.Sealed) || j.Durable == j.Used) {
		h.synced = h.acknowledged
	}
}

// crash returns the file system as the next startup will find it.
func (h *history) crash(m *memFS, f crashMode, rnd *rand.Rand) *memFS {
	h.cut = h.cut || f != killed
	return m.after(f, rnd)
}

func newHistory() *history {
	return &history{
		mode:    fsyncAlways,
		acked:   map[id.Object][]storage.Commit{},
		unknown: map[id.Object][]storage.Commit{},
		bytes:   map[string]string{},
	}
}

// next returns a random valid commit that follows the commits in before.
func (h *history) next(rnd *rand.Rand, name id.Object, before []storage.Commit) storage.Commit {
	h.tick++
	before = sinceRemoval(before)
	st := hlc.Stamp{Time: hlc.Time(h.tick) << 16, Station: testStation}
	c := storage.Commit{Object: name, Incarnation: 1, Sequence: uint64(len(before)) + 1, Stamp: st}
	head := uint64(0)
	for _, b := range before {
		c.Incarnation = b.Incarnation
		if b.Version != nil {
			head = b.Version.Number
		}
	}
	if h.removes {
		c.Position = h.tick // tells apart commits with the same sequence number
		c.Absent = h.tick%5 == 0
		c.Remove = rnd.IntN(9) == 0
	}
	if c.Remove {
		return c
	}
	if rnd.IntN(25) == 0 {
		c.Incarnation++
	}
	for k := range rnd.IntN(4) {
		ch := storage.StateChange{Key: fmt.Sprintf("k\t%d", k*rnd.IntN(3)+k), Value: fmt.Appendf(nil, `"%d\n"`, h.tick), Stamp: st}
		if rnd.IntN(4) == 0 {
			ch.Deleted, ch.Value = true, nil
		}
		if !slices.ContainsFunc(c.State, func(o storage.StateChange) bool { return o.Key == ch.Key }) {
			c.State = append(c.State, ch)
		}
	}
	for range rnd.IntN(3) {
		h.tick++
		late := int64(rnd.IntN(2) * rnd.IntN(20))
		c.Entries = append(c.Entries, storage.Entry{
			ID:      id.Entry{Station: testStation, Boot: 1, Sequence: h.tick},
			Time:    time.Unix(int64(h.tick)-late, 0).UTC(),
			Level:   storage.Info,
			Message: strings.Repeat("m\n", rnd.IntN(20)),
		})
	}
	if rnd.IntN(5) == 0 {
		c.Version = version(head+1, fmt.Sprintf("return %d", h.tick))
	}
	if rnd.IntN(4) == 0 {
		c.Forget = hlc.Time(rnd.Uint64N(h.tick)) << 16
	}
	if h.tick%3 == 0 {
		c.Due = h.tick
	}
	return c
}

// sinceRemoval returns the commits after the last removal.
func sinceRemoval(commits []storage.Commit) []storage.Commit {
	for i, c := range slices.Backward(commits) {
		if c.Remove {
			return commits[i+1:]
		}
	}
	return commits
}

func version(number uint64, source string) *storage.Version {
	sum := sha256.Sum256([]byte(source))
	hash := hex.EncodeToString(sum[:])
	return &storage.Version{Number: number, Time: time.Unix(1, 0).UTC(), Author: "a", Hash: hash, Text: []byte(source)}
}

// commit submits a random batch of commits and records the outcome.
func (h *history) commit(t testing.TB, s *Store, rnd *rand.Rand) {
	var batch []storage.Commit
	staged := map[id.Object][]storage.Commit{}
	for range 1 + rnd.IntN(4) {
		name := id.Object(fmt.Sprintf("o%d", rnd.IntN(3)))
		if staged[name] == nil {
			staged[name] = slices.Clone(h.acked[name])
		}
		c := h.next(rnd, name, staged[name])
		if !c.Remove {
			h.addFiles(t, s, rnd, &c)
		}
		staged[name] = append(staged[name], c)
		batch = append(batch, c)
	}
	for i, err := range s.Commit(context.Background(), batch) {
		name := batch[i].Object
		switch {
		case err == nil:
			h.acked[name] = append(h.acked[name], batch[i])
			h.order = append(h.order, name)
			h.acknowledged++
		case errs.Is(err, errs.Unknown):
			h.unknown[name] = append(h.unknown[name], batch[i])
			h.order = append(h.order, name)
		case !errs.Is(err, errs.Unavailable):
			t.Errorf("commit %+v: %v", batch[i], err)
		}
	}
}

// verify checks that the store holds exactly a prefix of the commits in journal order, including every commit that
// must have survived. verify then updates the history to match.
func (h *history) verify(t testing.TB, s *Store) {
	t.Helper()
	got := map[id.Object]storage.Object{}
	for _, name := range []id.Object{"o0", "o1", "o2"} {
		o, err := s.Load(context.Background(), name)
		if err != nil {
			t.Fatalf("Load: %v", err)
		}
		got[name] = o
		h.acked[name], h.unknown[name] = slices.Concat(h.acked[name], h.unknown[name]), nil
	}
	least := h.acknowledged
	if h.cut && h.mode != fsyncAlways {
		least = h.synced
	}
	for !h.endsWith(got) {
		last := len(h.order) - 1
		if last < least {
			t.Fatalf("the store does not hold the first %d or more commits in the journal: %+v", least, got)
		}
		name := h.order[last]
		h.order, h.acked[name] = h.order[:last], h.acked[name][:len(h.acked[name])-1]
	}
	h.acknowledged, h.synced, h.cut = len(h.order), min(h.synced, len(h.order)), false
	for name, o := range got {
		checkObject(t, name, s, o, h.acked[name])
		h.checkFiles(t, name, s, h.acked[name])
	}
	wantLoss(t, s, "") // a crash is not a loss
}

// endsWith reports whether each object is at its last commit in h.acked.
func (h *history) endsWith(objects map[id.Object]storage.Object) bool {
	for name, o := range objects {
		commits := sinceRemoval(h.acked[name])
		if o.Sequence != uint64(len(commits)) || o.Sequence > 0 && o.Position != commits[o.Sequence-1].Position {
			return false
		}
	}
	return true
}

// checkObject checks that an object is exactly the result of its commits.
func checkObject(t testing.TB, name id.Object, s *Store, got storage.Object, commits []storage.Commit) {
	t.Helper()
	want := storage.Object{ObjectInfo: storage.ObjectInfo{Object: name}}
	state := map[string]storage.StateChange{}
	var log []storage.Entry
	var versions []storage.Version
	for _, c := range sinceRemoval(commits) {
		if c.Incarnation != want.Incarnation {
			clear(state)
			log, versions, want.Hash, want.Forgotten = nil, nil, "", 0
		}
		want.Incarnation, want.Sequence, want.Due = c.Incarnation, c.Sequence, c.Due
		want.Position, want.Absent = c.Position, c.Absent
		for _, ch := range c.State {
			state[ch.Key] = ch
		}
		log = append(log, c.Entries...)
		if c.Version != nil {
			versions = append(versions, *c.Version)
			want.Head, want.Hash = c.Version.Number, c.Version.Hash
		}
		want.Forgotten = max(want.Forgotten, c.Forget)
	}
	for _, ch := range state {
		if !ch.Deleted || ch.Stamp.Time > want.Forgotten {
			want.State = append(want.State, ch)
		}
	}
	slices.SortFunc(want.State, func(a, b storage.StateChange) int { return strings.Compare(a.Key, b.Key) })
	got.Boot, got.Entries = 0, 0
	diff(t, "state of "+string(name), got, want)
	live := slices.DeleteFunc(slices.Clone(want.State), func(c storage.StateChange) bool { return c.Deleted })
	diff(t, "keys of "+string(name), readKeys(t, s, storage.StateQuery{Object: name, Limit: 2}), live)
	entries, err := readLog(s, storage.LogsQuery{Object: name, Limit: 1000, Oldest: true})
	if err != nil {
		t.Fatalf("Logs: %v", err)
	}
	diff(t, "log of "+string(name), entries, log)
	checkRanges(t, s, name, log)
	list, err := s.Versions(context.Background(), storage.VersionsQuery{Object: name, Limit: 1000})
	if err != nil {
		t.Fatalf("Versions: %v", err)
	}
	slices.Reverse(list)
	for i := range list {
		list[i], err = s.Version(context.Background(), name, list[i].Number)
		if err != nil {
			t.Fatalf("Version: %v", err)
		}
	}
	diff(t, "versions of "+string(name), list, versions)
}

// checkRanges checks time-range queries on a log, using small pages.
func checkRanges(t testing.TB, s *Store, name id.Object, log []storage.Entry) {
	t.Helper()
	for i, e := range log {
		if i%5 != 2 {
			continue
		}
		for _, oldest := range []bool{true, false} {
			q := storage.LogsQuery{Object: name, Since: e.Time, Until: e.Time.Add(9 * time.Second), Limit: 4, Oldest: oldest}
			got, err := readLog(s, q)
			if err != nil {
				t.Fatalf("Logs %+v: %v", q, err)
			}
			want := inRange(log, q.Since, q.Until)
			if !oldest {
				slices.Reverse(want)
			}
			diff(t, fmt.Sprintf("log range of %s", name), got, want)
		}
	}
}

// inRange returns the entries that the storage contract specifies for Since and Until.
func inRange(log []storage.Entry, since, until time.Time) (want []storage.Entry) {
	newest := time.Time{}
	for _, e := range log {
		if e.Time.After(newest) {
			newest = e.Time
		}
		if !newest.Before(since) && newest.Before(until) {
			want = append(want, e)
		}
	}
	return want
}

// readLog reads all pages of a query.
func readLog(s *Store, q storage.LogsQuery) (all []storage.Entry, err error) {
	for {
		p, err := s.Logs(context.Background(), q)
		if err != nil {
			return all, err
		}
		all = append(all, p.Entries...)
		q.Cursor = p.Next
		if q.Cursor == "" {
			return all, nil
		}
	}
}

// readKeys reads all pages of a state query.
func readKeys(t testing.TB, s *Store, q storage.StateQuery) []storage.StateChange {
	t.Helper()
	var all []storage.StateChange
	for {
		p, err := s.State(context.Background(), q)
		if err != nil {
			t.Fatalf("State: %v", err)
		}
		all = append(all, p.Items...)
		q.After = p.Next
		if q.After == "" {
			return all
		}
	}
}

// diff fails the test if got and want differ.
func diff(t testing.TB, what string, got, want any) {
	t.Helper()
	if reflect.DeepEqual(got, want) {
		return // the common case, in which cmp.Diff is about 100 times slower
	}
	if d := cmp.Diff(want, got, cmpopts.EquateEmpty()); d != "" {
		t.Fatalf("%s (-want +got):\n%s", what, d)
	}
}

// start opens a store on m. It returns nil if m crashes during startup.
func (h *history) start(t testing.TB, m *memFS) *Store {
	t.Helper()
	s := New(slog.New(slog.DiscardHandler), "test")
	s.openFS = func(string) (vfs.FS, error) { return m, nil }
	m.fail = func(op, name string) error {
		if op == "rename" && h.renamed != nil {
			h.renamed[path.Base(name)]++
		}
		return nil
	}
	s.fatal = func(error) {}
	s.manual, s.segmentSize, s.syncAllAbove = true, 1500, 1 // exercises both kinds of checkpoint
	s.logSize = 200                                         // a few entries
	s.levels = levelSizes{recent: 80, middle: 120}          // several merges of both kinds
	config := plugin.Config{Station: testStation, DataDir: "/data", Options: map[string]string{"fsync": string(h.mode)}}
	if err := s.Configure(context.Background(), config); err != nil {
		if !errors.Is(err, errCrash) {
			t.Fatalf("Configure: %v", err)
		}
		return nil
	}
	b, _ := s.Boot(context.Background())
	if b.Number <= h.boot {
		t.Fatalf("boot %d after boot %d", b.Number, h.boot)
	}
	h.boot = b.Number
	return s
}

// work runs random operations on a store, and stops early if m crashes.
func (h *history) work(t testing.TB, s *Store, rnd *rand.Rand, m *memFS, steps int) {
	for range steps {
		if m.crashed() {
			return
		}
		switch rnd.IntN(9) {
		case 8:
			_ = s.tick()
		case 0, 1:
			_ = s.round(false) // fails after a crash
		case 2:
			_ = s.round(rnd.IntN(3) == 0)
		default:
			if len(s.journal.Sealed) > maxSealed { // Commit would wait for a flusher
				_ = s.round(false)
			}
			if len(s.journal.Sealed) <= maxSealed {
				h.commit(t, s, rnd)
			}
		}
		h.watch(s, m)
	}
}

// tick syncs the journal once, as syncRegularly does.
func (s *Store) tick() error {
	s.journalMu.Lock()
	err := s.journal.Flush()
	s.journalMu.Unlock()
	if err != nil {
		s.failStop(err)
	}
	return err
}

// modeOf returns the fsync mode for a seed. Half of the seeds use fsyncAlways.
func modeOf(seed uint64) fsyncMode {
	return [...]fsyncMode{fsyncAlways, fsyncInterval, fsyncNever, fsyncAlways}[seed%4]
}

// crashRun runs a workload that crashes at the given operation, crashes again during recovery, and checks the surviving data.
// It reports whether the workload reached the crash point.
func crashRun(t testing.TB, seed uint64, at int, f crashMode, renamed map[string]int) bool {
	t.Helper()
	rnd := rand.New(rand.NewPCG(seed, uint64(at)<<2|uint64(f)))
	work := rand.New(rand.NewPCG(seed, 0)) // the same workload for every crash point
	h, m := newHistory(), newMemFS()
	h.renamed, h.mode, h.removes = renamed, modeOf(seed), true
	m.crashAt = at
	if s := h.start(t, m); s != nil {
		h.work(t, s, work, m, 25)
		if !m.crashed() {
			_ = s.Close(context.Background())
		}
	}
	crashed := m.crashed()
	for _, again := range []int{1 + rnd.IntN(60), 0} { // the next run crashes too, in a random mode
		m = h.crash(m, f, rnd)
		f = crashMode(rnd.IntN(3))
		m.crashAt = again
		s := h.start(t, m)
		if s == nil {
			continue
		}
		if !m.crashed() {
			m.crashAt = 0
			h.verify(t, s)
			h.watch(s, m)
			m.crashAt = again
		}
		h.work(t, s, work, m, 8)
		if !m.crashed() {
			m.crashAt = 0
			h.verify(t, s)
		}
	}
	m = h.crash(m, lost, rnd)
	s := h.start(t, m)
	h.verify(t, s)
	h.checkNoStrayFiles(t, s, m)
	return crashed
}

// TestCrashEverywhere crashes at every operation of a workload, or at every 20th operation without the soak tag. Every
// acknowledged commit must survive intact, and no other data may appear. If commits are not synced individually, a
// power failure may lose only the most recent ones.
func TestCrashEverywhere(t *testing.T) {
	testenv.SkipIfRace(t)
	seeds, stride, minRuns := testenv.Size[uint64](1, 20), testenv.Size(20, 1), testenv.Size(1, 2000)
	runs, renamed := 0, map[string]int{}
	for seed := range seeds {
		for _, f := range []crashMode{lost, killed, mixed} {
			for at := 1 + int(f)*stride/3; ; at += stride {
				crashed := false
				name := fmt.Sprintf("seed %d, mode %d, operation %d", seed, f, at)
				if !t.Run(name, func(t *testing.T) { crashed = crashRun(t, seed, at, f, renamed) }) || !crashed {
					break
				}
				runs++
			}
		}
	}
	t.Logf("%d crash points in %d workloads, with %d merges into middle.tsv and %d into base.tsv",
		runs, seeds, renamed["middle.tsv"], renamed["base.tsv"])
	if renamed["middle.tsv"] < runs || renamed["base.tsv"] < runs/2 {
		t.Error("the workloads triggered too few merges")
	}
	if runs < minRuns {
		t.Errorf("%d crash points; want at least %d", runs, minRuns)
	}
}
