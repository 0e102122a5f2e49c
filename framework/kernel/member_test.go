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
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// changes is a script that applies a list of operations: +KEY sets a key, -KEY deletes a key, fNAME writes a file and
// xNAME deletes a file. Anything else is logged.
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

// member is a cluster member that records its commits instead of replicating them.
type member struct {
	*station
	begin func(context.Context, id.Object) error

	mu   sync.Mutex
	sent []storage.Commit
}

func newMember(t *testing.T, disk *storagetest.Memory, name id.Station) *member {
	t.Helper()
	m := &member{begin: func(context.Context, id.Object) error { return errors.New("epoch not started") }}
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

// commits returns the commits recorded since this method was last called.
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

// fetch returns the changes that bring m's files up to date with the source member, from.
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

// pull brings m up to date with the source member, from, in parts of about partSize bytes. The meanwhile callback runs between parts.
func (m *member) pull(t fataler, object id.Object, from *member, partSize int, meanwhile func()) {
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
		p, err := from.Part(ctx, object, at, partSize)
		if err != nil {
			t.Fatalf("Part: %v", err)
		}
		if p.More && at.Position > 0 || at.Misses(p.Forgotten) {
			reset = true
			continue
		}
		c := storage.Commit{State: p.State, Entries: p.Entries, Stamp: hlc.Stamp{Time: p.To.Stamp, Station: from.Station}}
		if !p.More {
			c.Position, c.Timelines, c.Forget, c.Due = uint64(p.To.Position), p.To.Timelines, p.Forgotten, p.To.Due
			c.Files = m.fetch(t, object, from, p.Files)
		}
		if err := m.ApplyCommit(ctx, object, at.CommitID(), c); err != nil {
			t.Fatalf("ApplyCommit: %v", err)
		}
		if !p.More {
			return
		}
		at = p.To
		meanwhile()
	}
}

// dump formats all of an object's stored data.
func (m *member) dump(t fataler, object id.Object) string {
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
		q.Cursor = page.Next
		if q.Cursor == "" {
			return strings.Join(b, "\n")
		}
	}
}

// TestConfirmHome checks that calls and edits need the confirmation, and that an operator can read without it.
func TestConfirmHome(t *testing.T) {
	var refusal error
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{
		Station: "s1", Limits: kernel.DefaultLimits(), ConfirmHome: func(context.Context, id.Object, time.Time) error { return refusal },
	})
	s.put(t, "c", counter)
	s.mustCount(t, "c", "PUT")
	refusal = errs.New(errs.Unavailable, "object_moving", "Moved.")
	nothing := func(context.Context, kernel.Tx) error { return nil }
	_, err := s.call("c", "GET")
	wantCode(t, err, "object_moving")
	wantCode(t, s.Update(t.Context(), "c", "", model.Normal, nothing), "object_moving")
	if err := s.View(t.Context(), "c", nothing); err != nil {
		t.Error(err)
	}
}

// TestStartEpoch checks that an object in a cluster runs no calls until it has been opened, and that the first call opens the object.
func TestStartEpoch(t *testing.T) {
	m := newMember(t, storagetest.NewMemory(), "s1")
	m.put(t, "c", counter)
	m.put(t, "caller", `function GET() return objects.call("c", "GET") end`)
	if _, err := m.call("c", "GET"); err == nil || err.Error() != "epoch not started" {
		t.Errorf("got %v, want the error from StartEpoch", err)
	}
	m.begin = func(context.Context, id.Object) error { return nil }
	_, err := m.call("c", "GET") // StartEpoch succeeded without opening the object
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
	if at := m.tip(t, "c").Position; at != lineage.At(3, 11) { // the first commit is number 2
		t.Errorf("position after 10 calls = %v, want 3/11", at)
	}
	last := lineage.At(3, 1)
	for _, c := range m.commits() {
		last = last.Next()
		if c.Object != "c" || lineage.Position(c.Position) != last || len(withoutHistory(c.State)) != 1 || len(c.Entries) != 1 {
			t.Errorf("unexpected commit at %v: %+v", last, c)
		}
	}
	if err := m.ApplyCommit(t.Context(), "c", lineage.CommitID{Position: last}, storage.Commit{}); !errs.Is(err, errs.Conflict) {
		t.Errorf("ApplyCommit on an open object: got %v, want a conflict", err)
	}
	if err := m.Reset(t.Context(), "c"); !errs.Is(err, errs.Conflict) {
		t.Errorf("Reset on an open object: got %v, want a conflict", err)
	}
}

// TestUnacknowledgedCommitIsNotReplicated checks that replication skips a commit whose outcome is unknown.
func TestUnacknowledgedCommitIsNotReplicated(t *testing.T) {
	disk, lost := storagetest.NewMemory(), false
	disk.AfterCommit = func(context.Context, []storage.Commit) error {
		if lost {
			return errors.New("acknowledgment lost")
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
		t.Errorf("count = %d, want 3", n)
	}
	if c := m.commits(); len(c) != 2 || c[0].Position != uint64(lineage.At(1, 2)) || c[1].Position != uint64(lineage.At(1, 4)) {
		t.Errorf("replicated %+v, want positions 1/2 and 1/4", c)
	}
}

// TestYield checks that running calls finish and commit, while queued and later calls are rejected.
func TestYield(t *testing.T) {
	m := newMember(t, storagetest.NewMemory(), "s1")
	m.put(t, "slow", `function GET() state.set("a", 1) objects.call("other", "GET") state.set("b", 1) return {} end
		function PUT() state.set("c", 1) return {} end`)
	m.put(t, "other", `function GET() return {} end`)
	m.Open("slow", 1)
	m.Open("other", 1)
	release := m.holdMailbox(t, "other")
	runs := m.start("slow", "GET")
	testenv.Until(t, "the call waits for the other object", func() bool { return m.Awaits("slow") })
	waits := m.start("slow", "PUT")
	testenv.Until(t, "a call waits", func() bool { return m.Queued("slow") == 1 })

	short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := m.Yield(short, "slow"); err == nil {
		t.Error("Yield did not wait for the running call")
	}
	wantCode(t, await(t, waits).err, "object_moving")
	_, err := m.call("slow", "PUT")
	wantCode(t, err, "object_moving")
	err = m.SetState(t.Context(), stateChange("slow", "d"))
	wantCode(t, err, "object_moving")

	yielded := make(chan lineage.Tip, 1)
	go func() {
		if err := m.Yield(context.Background(), "slow"); err != nil {
			t.Error(err)
		}
		tip, err := m.Tip(context.Background(), "slow")
		if err != nil {
			t.Error(err)
		}
		yielded <- tip
	}()
	testenv.Until(t, "Yield waits", func() bool { return m.Queued("slow") == 1 })
	release()
	if o := await(t, runs); o.err != nil {
		t.Errorf("the running call failed: %v", o.err)
	}
	if tip := await(t, yielded); tip.Position != lineage.At(1, 2) || tip.Stamp == 0 {
		t.Errorf("Yield returned %+v, want position 1/2", tip)
	}
	m.Open("slow", 4)
	if _, err = m.call("slow", "PUT"); err != nil {
		t.Error(err)
	}
	if at := m.tip(t, "slow").Position; at != lineage.At(4, 3) {
		t.Errorf("position after reopening = %v, want 4/3", at)
	}
}

// TestApplyCommit checks that a replica accepts each commit once, and only on top of its predecessor.
func TestApplyCommit(t *testing.T) {
	disk := storagetest.NewMemory()
	home, replica := newMember(t, disk, "s1"), newMember(t, disk, "s2")
	for _, m := range []*member{home, replica} {
		m.put(t, "c", changes)
	}
	home.Open("c", 1)
	for _, ops := range []string{"+a one", "+b", "-a two"} {
		home.change(t, "c", ops, "1")
	}
	sent := home.commits()
	store := func(before uint64, c storage.Commit) error {
		return replica.ApplyCommit(t.Context(), "c", lineage.CommitIDAt(lineage.Position(before), sent[0].Timelines), c)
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
	if has, want := replica.dump(t, "c"), home.dump(t, "c"); has != want {
		t.Errorf("the replica has\n%s\nwant\n%s", has, want)
	}
	if len(replica.commits()) > 0 {
		t.Error("the replica forwarded commits that it received")
	}
	replica.Open("c", 2)
	if r, err := replica.call("c", "GET", field("key", "b")); err != nil || string(r.Body) != `{"value":"1"}` {
		t.Errorf("the replica returned %s, %v", r.Body, err)
	}
	replica.change(t, "c", "three", "")
	log := replica.logs(t, "c")
	if !slices.ContainsFunc(log, func(e storage.Entry) bool { return e.ID.Station == "s1" }) || log[len(log)-1].ID.Station != "s2" {
		t.Errorf("the replica's log is %+v, want entries from s1 and then s2", log)
	}
}

// TestPositionsOfOlderData checks that the position is derived from the sequence number if no position is stored, as with imported
// data or data from an older release. An object without data has no position, regardless of how many script versions it has.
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
	s.publish(t, 1, counter)
	s.publish(t, 2, counter+"\n")
	if info, err := s.Info(t.Context(), "c"); err != nil || lineage.PositionOf(info) != 0 || info.Sequence != 2 {
		t.Errorf("Info without data = %+v, %v; want position 0", info, err)
	}
	s.mustCount(t, "c", "GET")
	s.publish(t, 3, counter)
	if info, err := s.Info(t.Context(), "c"); err != nil || lineage.PositionOf(info) != lineage.At(0, 2) {
		t.Errorf("Info after a call = %+v, %v; want position 0/2", info, err)
	}
}

// fakeMigrator records whether it may run migrations.
type fakeMigrator struct {
	kernel.Migrator
	active bool
}

func (m *fakeMigrator) Wake(_ id.Object, p kernel.Program) { m.active = p != nil }

func TestYieldStopsMigrations(t *testing.T) {
	migrator := &fakeMigrator{}
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Migrator: migrator})
	s.put(t, "c", counter)
	if !migrator.active {
		t.Fatal("the migrator is inactive before Yield")
	}
	if err := s.Yield(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}
	if migrator.active {
		t.Error("the migrator is still active after Yield")
	}
}
