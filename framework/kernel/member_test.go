package kernel_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// changes does what its ops say: +key -key fname xname, and writes to the log what is none of them.
const changes = `
function POST(r)
  for op in string.gmatch(r.ops, "%S+") do
    local what, name = string.sub(op, 1, 1), string.sub(op, 2)
    if what == "+" then state.set(name, r.value)
    elseif what == "-" then state.delete(name)
    elseif what == "f" then files.put(name, r.value)
    elseif what == "x" then files.delete(name)
    else log.info(op) end
  end
end
function GET(r) return { value = state.get(r.key) } end`

// member is a station of a cluster, which gives its commits to nobody.
type member struct {
	*station
	begin func(context.Context, id.Object) error

	mu   sync.Mutex
	sent []storage.Commit
}

func newMember(t *testing.T, disk *storagetest.Memory, name id.Station) *member {
	t.Helper()
	m := &member{begin: func(context.Context, id.Object) error { return errors.New("nobody begins") }}
	m.station = newStationWith(t, disk, kernel.Options{
		Station: name, Limits: kernel.DefaultLimits(),
		StartEpoch: func(ctx context.Context, object id.Object) error { return m.begin(ctx, object) },
		Replicate: func(c []storage.Commit) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.sent = append(m.sent, c...)
		},
	})
	return m
}

// commits takes out what was committed since the last time.
func (m *member) commits() []storage.Commit {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.sent
	m.sent = nil
	return c
}

func (m *member) change(t fataler, object id.Object, ops, value string) {
	t.Helper()
	if _, err := m.call(object, "POST", field("ops", ops), field("value", value)); err != nil {
		t.Fatalf("%s: %v", ops, err)
	}
}

func (m *member) tip(t fataler, object id.Object) lineage.Tip {
	t.Helper()
	tip, err := m.Tip(context.Background(), object)
	if err != nil {
		t.Fatalf("Tip: %v", err)
	}
	return tip
}

// fataler is a *testing.T or a *rapid.T.
type fataler interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
}

func (m *member) files(t fataler, object id.Object) []storage.File {
	t.Helper()
	list, err := m.disk.Files(context.Background(), storage.FilesQuery{Object: object, Limit: storage.MaxPage, Tombstones: true})
	if err != nil {
		t.Fatalf("Files: %v", err)
	}
	return list
}

// fetch gives the changes that make the files of a copy equal to those of another one.
func (m *member) fetch(t fataler, object id.Object, from *member, files []storage.File) (changes []storage.FileChange) {
	t.Helper()
	has := map[string]hlc.Stamp{}
	for _, f := range m.files(t, object) {
		has[f.Name] = f.Stamp
	}
	for _, f := range files {
		if has[f.Name] == f.Stamp {
			continue
		}
		c := storage.FileChange{File: f}
		if !f.Deleted {
			_, r, err := from.disk.ReadFile(context.Background(), object, f.Name, 0)
			if err != nil {
				t.Fatalf("ReadFile: %v", err)
			}
			u, err := m.disk.WriteFile(context.Background(), object, r)
			if err != nil {
				t.Fatalf("WriteFile: %v", err)
			}
			c.Upload = u.ID
		}
		changes = append(changes, c)
	}
	return changes
}

// pull brings a copy to where another one is, in parts of so many bytes. Meanwhile is called
// between two of them.
func (m *member) pull(t fataler, object id.Object, from *member, most int, meanwhile func()) {
	t.Helper()
	ctx := context.Background()
	at := m.tip(t, object)
	reset := at.Position == 0 && at != lineage.Tip{Incarnation: at.Incarnation}
	for {
		if reset {
			if err := m.Reset(ctx, object); err != nil {
				t.Fatalf("Reset: %v", err)
			}
			at, reset = lineage.Tip{}, false
		}
		p, err := from.Part(ctx, object, at, most)
		if err != nil {
			t.Fatalf("Part: %v", err)
		}
		if p.More && at.Position > 0 || at.Misses(p.Forgotten) {
			reset = true
			continue
		}
		c := storage.Commit{State: p.State, Entries: p.Entries, Stamp: hlc.Stamp{Time: p.To.Stamp, Station: from.Station}}
		if !p.More {
			c.Position, c.Runs, c.Forget, c.Files = uint64(p.To.Position), p.To.Sessions, p.Forgotten, m.fetch(t, object, from, p.Files)
		}
		if err := m.ApplyCommit(ctx, object, at.CommitID(), c); err != nil {
			t.Fatalf("Store: %v", err)
		}
		if !p.More {
			return
		}
		at = p.To
		meanwhile()
	}
}

// print gives all that a station has of an object's data, as it is stored.
func (m *member) print(t fataler, object id.Object) string {
	t.Helper()
	o, err := m.disk.Load(context.Background(), object)
	if err != nil {
		t.Fatalf("Load: %v", err)
	}
	b := []string{lineage.PositionOf(o.ObjectInfo).String()}
	for _, c := range o.State {
		b = append(b, c.Key+"="+string(c.Value)+" "+c.Stamp.String())
	}
	for _, f := range m.files(t, object) {
		b = append(b, f.Name+":"+f.Hash+" "+f.Stamp.String())
	}
	for q := (storage.LogsQuery{Object: object, Limit: storage.MaxPage, Oldest: true}); ; {
		page, err := m.disk.Logs(context.Background(), q)
		if err != nil {
			t.Fatalf("Logs: %v", err)
		}
		for _, e := range page.Entries {
			b = append(b, e.ID.String()+" "+e.Message)
		}
		if q.Cursor = page.Next; q.Cursor == "" {
			return strings.Join(b, "\n")
		}
	}
}

// TestBegin: an object of a cluster runs no call before it is open; a call has it opened.
func TestBegin(t *testing.T) {
	m := newMember(t, storagetest.NewMemory(), "s1")
	m.put(t, "c", counter)
	m.put(t, "caller", `function GET() return objects.call("c", "GET") end`)
	if _, err := m.call("c", "GET"); err == nil || err.Error() != "nobody begins" {
		t.Errorf("the call gives %v", err)
	}
	m.begin = func(context.Context, id.Object) error { return nil }
	_, err := m.call("c", "GET") // it is not open all the same
	wantCode(t, err, "object_moving")
	m.begin = func(_ context.Context, object id.Object) error { m.Open(object, 3); return nil }
	var all sync.WaitGroup
	for range 10 {
		all.Go(func() {
			if _, err := m.call("caller", "GET"); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if at := m.tip(t, "c").Position; at != lineage.At(3, 11) { // the first one has the number 2
		t.Errorf("after 10 calls it is at %v", at)
	}
	last := lineage.At(3, 1)
	for _, c := range m.commits() {
		if last = last.Next(); c.Object != "c" || lineage.Position(c.Position) != last || len(c.State) != 1 || len(c.Entries) != 1 {
			t.Errorf("the commit at %v is %+v", last, c)
		}
	}
	if err := m.ApplyCommit(t.Context(), "c", lineage.CommitID{Position: last}, storage.Commit{}); !errs.Is(err, errs.Conflict) {
		t.Errorf("an open object takes another station's commit: %v", err)
	}
	if err := m.Reset(t.Context(), "c"); !errs.Is(err, errs.Conflict) {
		t.Errorf("an open object can be reset: %v", err)
	}
}

// TestCommittedUnknown: what others are told has a gap where storage did not say what became of a commit.
func TestCommittedUnknown(t *testing.T) {
	disk, lost := storagetest.NewMemory(), false
	disk.AfterCommit = func(context.Context, []storage.Commit) error {
		if lost {
			return errors.New("the answer was lost")
		}
		return nil
	}
	m := newMember(t, disk, "s1")
	m.put(t, "c", counter)
	m.Open("c", 1)
	m.mustCount(t, "c", "GET")
	lost = true
	_, err := m.call("c", "GET")
	wantKind(t, err, errs.Unknown)
	lost = false
	if n := m.mustCount(t, "c", "GET"); n != 3 {
		t.Errorf("it counts to %d", n)
	}
	if c := m.commits(); len(c) != 2 || c[0].Position != uint64(lineage.At(1, 2)) || c[1].Position != uint64(lineage.At(1, 4)) {
		t.Errorf("the others are told %+v", c)
	}
}

// TestYield: what runs ends and counts; what waits, or comes later, is refused.
func TestYield(t *testing.T) {
	m := newMember(t, storagetest.NewMemory(), "s1")
	m.put(t, "slow", `function GET() state.set("a", 1) objects.call("other", "GET") state.set("b", 1) return {} end
		function PUT() state.set("c", 1) return {} end`)
	m.put(t, "other", `function GET() return {} end`)
	m.Open("slow", 1)
	m.Open("other", 1)
	hold := make(chan struct{})
	go m.Hold(context.Background(), "other", func() { <-hold }) //nolint:errcheck // it gives none
	until(t, "the other object is held", func() bool { return m.Busy("other") })
	runs := m.start("slow", "GET")
	until(t, "the call waits for the other object", func() bool { return m.Awaits("slow") })
	waits := m.start("slow", "PUT")
	until(t, "a call waits", func() bool { return m.Queued("slow") == 1 })

	short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := m.Yield(short, "slow"); err == nil {
		t.Error("Yield did not wait for the call that runs")
	}
	wantCode(t, await(t, waits).err, "object_moving")
	_, err := m.call("slow", "PUT")
	wantCode(t, err, "object_moving")
	err = m.SetState(t.Context(), stateChange("slow", "d"))
	wantCode(t, err, "object_moving")

	yielded := make(chan lineage.Tip, 1)
	go func() {
		tip, err := m.Yield(context.Background(), "slow")
		if err != nil {
			t.Error(err)
		}
		yielded <- tip
	}()
	until(t, "Yield waits", func() bool { return m.Queued("slow") == 1 })
	close(hold)
	if o := await(t, runs); o.err != nil {
		t.Errorf("the call that ran gives %v", o.err)
	}
	if tip := await(t, yielded); tip.Position != lineage.At(1, 2) || tip.Stamp == 0 {
		t.Errorf("it yields at %+v", tip)
	}
	m.Open("slow", 4)
	if _, err = m.call("slow", "PUT"); err != nil {
		t.Error(err)
	}
	if at := m.tip(t, "slow").Position; at != lineage.At(4, 3) {
		t.Errorf("opened again it is at %v", at)
	}
}

// TestStore: a copy takes a commit on top of the one before it, once, and no other.
func TestStore(t *testing.T) {
	disk := storagetest.NewMemory()
	home, copied := newMember(t, disk, "s1"), newMember(t, disk, "s2")
	for _, m := range []*member{home, copied} {
		m.put(t, "c", changes)
	}
	home.Open("c", 1)
	for _, ops := range []string{"+a one", "+b", "-a two"} {
		home.change(t, "c", ops, "1")
	}
	sent := home.commits()
	store := func(before uint64, c storage.Commit) error {
		return copied.ApplyCommit(t.Context(), "c", lineage.CommitIDAt(lineage.Position(before), sent[0].Runs), c)
	}
	wantKind(t, store(sent[0].Position, sent[1]), errs.OutOfSequence)
	if err := store(0, sent[0]); err != nil {
		t.Fatal(err)
	}
	wantKind(t, store(0, sent[0]), errs.OutOfSequence)
	wantKind(t, store(sent[1].Position, sent[2]), errs.OutOfSequence)
	for i := range 2 {
		if err := store(sent[i].Position, sent[i+1]); err != nil {
			t.Fatal(err)
		}
	}
	if has, want := copied.print(t, "c"), home.print(t, "c"); has != want {
		t.Errorf("the copy has\n%s\nand the home\n%s", has, want)
	}
	if len(copied.commits()) > 0 {
		t.Error("a copy tells others of commits that it was told")
	}
	copied.Open("c", 2)
	if r, err := copied.call("c", "GET", field("key", "b")); err != nil || string(r.Body) != `{"value":"1"}` {
		t.Errorf("the copy answers %s, %v", r.Body, err)
	}
	copied.change(t, "c", "three", "")
	if log := copied.logs(t, "c"); !slices.ContainsFunc(log, func(e storage.Entry) bool { return e.ID.Station == "s1" }) || log[len(log)-1].ID.Station != "s2" {
		t.Errorf("the log of the copy is %+v", log)
	}
}

// TestPositionsOfOlderData: what a station stored that knew no positions, or an import, counts by its
// sequence; an object without data has none, however many versions it has.
func TestPositionsOfOlderData(t *testing.T) {
	for want, o := range map[lineage.Position]storage.ObjectInfo{
		0:                 {},
		lineage.At(0, 2):  {Sequence: 1},
		lineage.At(0, 8):  {Sequence: 7},
		lineage.At(3, 12): {Sequence: 7, Position: uint64(lineage.At(3, 12))},
	} {
		if at := lineage.PositionOf(o); at != want {
			t.Errorf("%+v is at %v, want %v", o, at, want)
		}
	}
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.publish(t, 1, counter, true)
	s.publish(t, 2, counter+"\n", true)
	if info, err := s.Info(t.Context(), "c"); err != nil || lineage.PositionOf(info) != 0 || info.Sequence != 2 {
		t.Errorf("an object without data is %+v, %v", info, err)
	}
	s.mustCount(t, "c", "GET")
	s.publish(t, 3, counter, true)
	if info, err := s.Info(t.Context(), "c"); err != nil || lineage.PositionOf(info) != lineage.At(0, 2) {
		t.Errorf("after a call it is %+v, %v", info, err)
	}
}
