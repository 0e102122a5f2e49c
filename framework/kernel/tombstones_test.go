package kernel_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// queue is a script that creates n keys, deletes n keys, or only writes a log entry.
const queue = `
function POST(r) for i = 1, tonumber(r.n) do state.set(r.name .. i, i) end end
function DELETE(r) for i = 1, tonumber(r.n) do state.delete(r.name .. i) end end
function PUT() log.info("nothing") end`

// churn creates n keys and deletes them again.
func (s *station) churn(t *testing.T, object id.Object, name string, n int) {
	t.Helper()
	for _, method := range []string{"POST", "DELETE"} {
		if _, err := s.call(object, method, field("name", name), field("n", fmt.Sprint(n))); err != nil {
			t.Fatal(err)
		}
	}
}

// log makes a commit that changes no key.
func (s *station) log(t *testing.T, object id.Object) {
	t.Helper()
	if _, err := s.call(object, "PUT"); err != nil {
		t.Fatal(err)
	}
}

// stored returns the number of tombstones in storage, and the stamp up to which older tombstones were dropped.
func (s *station) stored(t *testing.T, object id.Object) (deletions int, forgotten hlc.Time) {
	t.Helper()
	o, err := s.disk.Load(t.Context(), object)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range o.State {
		if c.Deleted {
			deletions++
		}
	}
	return deletions, o.Forgotten
}

// TestTombstonesAreDropped checks that an object that keeps creating and deleting keys does not grow.
func TestTombstonesAreDropped(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "q", queue)
	s.churn(t, "q", "few", 900)
	s.log(t, "q")
	if n, forgotten := s.stored(t, "q"); n != 900 || forgotten != 0 {
		t.Errorf("got %d tombstones, want 900", n)
	}
	for i := range 5 {
		s.churn(t, "q", fmt.Sprint("day", i, "."), 900)
	}
	s.log(t, "q")
	n, _ := s.stored(t, "q")
	if in := s.Tombstones("q"); n > 1900 || in != n {
		t.Errorf("after 5,400 deletions: %d tombstones in storage and %d in memory, want the same number, at most 1,900", n, in)
	}
	s.Cool("q")
	s.log(t, "q")
	if again := s.Tombstones("q"); again != n {
		t.Errorf("tombstones changed to %d after a reload", again)
	}
}

// TestFailedCommitKeepsTombstones checks that no tombstones are dropped if storage rejects the commit.
func TestFailedCommitKeepsTombstones(t *testing.T) {
	var down error
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) {
		m.OnCommit = func(context.Context, []storage.Commit) error { return down }
	})
	s.put(t, "q", queue)
	s.churn(t, "q", "a", 1100)
	_, before := s.stored(t, "q")
	down = errs.New(errs.Unavailable, "", "down")
	if _, err := s.call("q", "PUT"); err == nil {
		t.Fatal("the commit succeeded, want an error")
	}
	if n, forgotten := s.stored(t, "q"); n != 1100 || forgotten != before {
		t.Errorf("got %d tombstones, want 1,100", n)
	}
	down = nil
	s.log(t, "q")
	if n, forgotten := s.stored(t, "q"); n != 0 || forgotten == before || s.Tombstones("q") != 0 {
		t.Errorf("%d tombstones in storage and %d in memory, want none", n, s.Tombstones("q"))
	}
}

// TestTombstonesInCluster checks that replicas have a minute to learn of deletions. Only a replica that lags further behind is
// reset.
func TestTombstonesInCluster(t *testing.T) {
	disk := storagetest.NewMemory()
	home, near, missed, late := newMember(t, disk, "s1"), newMember(t, disk, "s2"), newMember(t, disk, "s3"), newMember(t, disk, "s4")
	now := time.Now()
	home.Clock = hlc.NewClock(func() time.Time { return now }, 0)
	for _, m := range []*member{home, near, missed, late} {
		m.put(t, "q", queue)
	}
	home.Open("q", 1)
	for name, n := range map[string]string{"kept": "1", "a": "1100"} {
		if _, err := home.call("q", "POST", field("name", name), field("n", n)); err != nil {
			t.Fatal(err)
		}
	}
	late.pull(t, "q", home, 1<<20, func() {})
	home.churn(t, "q", "a", 1100)
	home.log(t, "q")
	near.pull(t, "q", home, 1<<20, func() {})
	missed.pull(t, "q", home, 1<<20, func() {})
	if n, _ := near.stored(t, "q"); n != 1100 {
		t.Errorf("got %d tombstones right after the deletions, want 1,100", n)
	}
	now = now.Add(2 * time.Minute)
	home.commits()
	home.log(t, "q")
	for _, c := range home.commits() {
		if err := near.ApplyCommit(t.Context(), "q", near.tip(t, "q").CommitID(), c); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range []*member{home, near} {
		if n, forgotten := m.stored(t, "q"); n != 0 || forgotten == 0 || m.Tombstones("q") != 0 {
			t.Errorf("%s has %d tombstones in storage and %d in memory after two minutes, want none", m.Station, n, m.Tombstones("q"))
		}
		m.Cool("q")
	}
	for m, resets := range map[*member]uint64{near: 0, missed: 0, late: 1} {
		for range 2 { // a replica that has caught up is not reset again
			home.log(t, "q")
			m.pull(t, "q", home, 1<<20, func() {})
		}
		if has, want := m.dump(t, "q"), home.dump(t, "q"); has != want {
			t.Errorf("%s has\n%s\nwant\n%s", m.Station, has, want)
		}
		if info, err := m.Info(t.Context(), "q"); err != nil || info.Incarnation>>32 != resets {
			t.Errorf("%s was reset %d times, want %d, %v", m.Station, info.Incarnation>>32, resets, err)
		}
	}
}

// TestRecreatingRemovesTombstone checks that a re-created key or file no longer has a tombstone.
func TestRecreatingRemovesTombstone(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "o", changes)
	for i, ops := range []string{"+a ff", "-a xf", "+a ff"} {
		if _, err := s.call("o", "POST", field("ops", ops), field("value", "1")); err != nil {
			t.Fatal(err)
		}
		if n := s.Tombstones("o"); n != 2*(i%2) {
			t.Errorf("unexpected number of tombstones after %q: %d", ops, n)
		}
	}
}

// TestTombstoneDroppedBetweenParts checks that a replica that catches up in parts does not keep a key whose tombstone was
// dropped between two parts.
func TestTombstoneDroppedBetweenParts(t *testing.T) {
	disk := storagetest.NewMemory()
	home, replica := newMember(t, disk, "s1"), newMember(t, disk, "s2")
	home.SetRetention(-100, 0)
	for _, m := range []*member{home, replica} {
		m.put(t, "o", changes)
	}
	home.Open("o", 1)
	home.change(t, "o", "+a +b", "1")
	home.change(t, "o", "+c", "1")
	parts := 0
	replica.pull(t, "o", home, 1, func() {
		parts++
		if parts == 1 {
			home.change(t, "o", "-a", "")
			home.change(t, "o", "+b", "2")
		}
	})
	if has, want := replica.dump(t, "o"), home.dump(t, "o"); has != want || parts < 2 {
		t.Errorf("after %d parts the replica has\n%s\nwant\n%s", parts, has, want)
	}
}
