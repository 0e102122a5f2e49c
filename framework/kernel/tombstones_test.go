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

// queue makes so many tasks, takes them all away, or does what makes a commit and no more.
const queue = `
function POST(r) for i = 1, tonumber(r.n) do state.set(r.name .. i, i) end end
function DELETE(r) for i = 1, tonumber(r.n) do state.delete(r.name .. i) end end
function PUT() log.info("nothing") end`

// work puts tasks into a queue and takes them out again.
func (s *station) work(t *testing.T, object id.Object, name string, n int) {
	t.Helper()
	for _, method := range []string{"POST", "DELETE"} {
		if _, err := s.call(object, method, field("name", name), field("n", fmt.Sprint(n))); err != nil {
			t.Fatal(err)
		}
	}
}

// put makes a commit that changes no key.
func (s *station) log(t *testing.T, object id.Object) {
	t.Helper()
	if _, err := s.call(object, "PUT"); err != nil {
		t.Fatal(err)
	}
}

// stored gives how many deletions storage has of an object, and up to when it has forgotten them.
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

// TestForget: an object that makes and deletes keys all day does not grow.
func TestForget(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "q", queue)
	s.work(t, "q", "few", 900)
	s.log(t, "q")
	if n, forgotten := s.stored(t, "q"); n != 900 || forgotten != 0 {
		t.Errorf("of 900 deletions %d are there", n)
	}
	for i := range 5 {
		s.work(t, "q", fmt.Sprint("day", i, "."), 900)
	}
	s.log(t, "q")
	n, _ := s.stored(t, "q")
	if in := s.Tombstones("q"); n > 1900 || in != n {
		t.Errorf("of 5,400 deletions storage has %d, and the object %d", n, in)
	}
	s.Cool("q")
	s.log(t, "q")
	if again := s.Tombstones("q"); again != n {
		t.Errorf("read again it has %d", again)
	}
}

// TestForgetFails: what storage did not take has forgotten nothing.
func TestForgetFails(t *testing.T) {
	var down error
	s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) {
		m.OnCommit = func(context.Context, []storage.Commit) error { return down }
	})
	s.put(t, "q", queue)
	s.work(t, "q", "a", 1100)
	_, before := s.stored(t, "q")
	down = errs.New(errs.Unavailable, "", "down")
	if _, err := s.call("q", "PUT"); err == nil {
		t.Fatal("the commit was taken")
	}
	if n, forgotten := s.stored(t, "q"); n != 1100 || forgotten != before {
		t.Errorf("of 1,100 deletions %d are there", n)
	}
	down = nil
	s.log(t, "q")
	if n, forgotten := s.stored(t, "q"); n != 0 || forgotten == before || s.Tombstones("q") != 0 {
		t.Errorf("of 1,100 deletions %d are there, and in memory %d", n, s.Tombstones("q"))
	}
}

// TestForgetInCluster: other stations have a minute to hear of deletions. Who hears later begins anew,
// and nobody else does.
func TestForgetInCluster(t *testing.T) {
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
	home.work(t, "q", "a", 1100)
	home.log(t, "q")
	near.pull(t, "q", home, 1<<20, func() {})
	missed.pull(t, "q", home, 1<<20, func() {})
	if n, _ := near.stored(t, "q"); n != 1100 {
		t.Errorf("after a moment %d of 1,100 deletions are there", n)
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
			t.Errorf("%s has %d deletions after two minutes, and %d in memory", m.Station, n, m.Tombstones("q"))
		}
		m.Cool("q")
	}
	for m, resets := range map[*member]uint64{near: 0, missed: 0, late: 1} {
		for range 2 { // once it has heard of all it need not begin anew
			home.log(t, "q")
			m.pull(t, "q", home, 1<<20, func() {})
		}
		if has, want := m.print(t, "q"), home.print(t, "q"); has != want {
			t.Errorf("%s has\n%s\nand the home\n%s", m.Station, has, want)
		}
		if info, err := m.Info(t.Context(), "q"); err != nil || info.Incarnation>>32 != resets {
			t.Errorf("%s was reset %d times, want %d, %v", m.Station, info.Incarnation>>32, resets, err)
		}
	}
}

// TestBackAgain: a key or a file that came back counts as no deletion.
func TestBackAgain(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "o", changes)
	for i, ops := range []string{"+a ff", "-a xf", "+a ff"} {
		if _, err := s.call("o", "POST", field("ops", ops), field("value", "1")); err != nil {
			t.Fatal(err)
		}
		if n := s.Tombstones("o"); n != 2*(i%2) {
			t.Errorf("after %q it has %d deletions", ops, n)
		}
	}
}

// TestForgetBetweenParts: a copy that gets an object in parts has no key that was deleted, and that
// forgotten, between two of them.
func TestForgetBetweenParts(t *testing.T) {
	disk := storagetest.NewMemory()
	home, copied := newMember(t, disk, "s1"), newMember(t, disk, "s2")
	home.SetRetention(-100, 0)
	for _, m := range []*member{home, copied} {
		m.put(t, "o", changes)
	}
	home.Open("o", 1)
	home.change(t, "o", "+a +b", "1")
	home.change(t, "o", "+c", "1")
	parts := 0
	copied.pull(t, "o", home, 1, func() {
		if parts++; parts == 1 {
			home.change(t, "o", "-a", "")
			home.change(t, "o", "+b", "2")
		}
	})
	if has, want := copied.print(t, "o"), home.print(t, "o"); has != want || parts < 2 {
		t.Errorf("after %d parts the copy has\n%s\nand the home\n%s", parts, has, want)
	}
}
