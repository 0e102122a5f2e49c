package replication_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
)

// tasks is how many keys an object makes and deletes so that it forgets deletions.
const tasks = 1100

func (s *station) makeTasks(object id.Object) {
	for i := range tasks {
		if err := s.set(object, fmt.Sprint("task", i), "1"); err != nil {
			s.net.t.Error(err)
		}
	}
}

// endTasks deletes them, and has the object forget that.
func (s *station) endTasks(object id.Object) {
	for i := range tasks {
		if err := s.editor().DeleteState(s.net.t.Context(), model.StateChange{Object: object, Key: fmt.Sprint("task", i)}); err != nil {
			s.net.t.Error(err)
		}
	}
	s.net.ahead.Add(int64(2 * time.Minute))
	if err := s.set(object, "last", "1"); err != nil {
		s.net.t.Error(err)
	}
}

// A station comes back after all have forgotten what was deleted meanwhile: it has none of it.
func TestReturnAfterForgetting(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	n.create("s1", "queue")
	n.set("queue", "kept", "1")
	n.stations["s1"].makeTasks("queue")
	n.equal("queue")
	n.stations["s3"].cutOff(true)
	n.until("the home notices", func() bool { return len(n.stations["s1"].Active()) == 1 })
	n.stations["s1"].endTasks("queue")
	n.stations["s3"].cutOff(false)
	if got := n.equal("queue"); strings.Contains(got, "\ntask") || !strings.Contains(got, "\nkept 1 ") {
		t.Errorf("the copies are\n%.2000s", got)
	}
	for _, s := range n.stations {
		if o, err := s.disk.Load(t.Context(), "queue"); err != nil || o.Forgotten == 0 {
			t.Errorf("%s has forgotten nothing, %v", s.name, err)
		}
	}
}

// A branch in which deletions were forgotten becomes a conflict: merging it would bring their keys back.
func TestBranchThatForgot(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	part(n, "notes", func() {
		n.stations["s1"].makeTasks("notes")
		n.stations["s1"].endTasks("notes")
	}, func() { n.set("notes", "others", "2") })
	n.until("the branch becomes a conflict", func() bool { return len(n.stations["s2"].LocalConflicts()) == 1 })
	if got := n.equal("notes"); !strings.Contains(got, "\nothers 2 ") || strings.Contains(got, "\nlast 1 ") {
		t.Errorf("the copies are\n%.2000s", got)
	}
}
