package replication

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
)

// made gives the commit after before that sets a key to its own number.
func made(before lineage.Position, key string) storage.Commit {
	at := before.Next()
	return storage.Commit{
		Sequence: uint64(before), Position: uint64(at), Entries: []storage.Entry{{Message: fmt.Sprint(at.Number())}},
		State: []storage.StateChange{{Key: key, Value: fmt.Append(nil, at.Number())}},
	}
}

// TestCoalesceForgets: what several commits forget, one does that is made of them.
func TestCoalesceForgets(t *testing.T) {
	var commits []storage.Commit
	for i, forget := range []hlc.Time{0, 7, 0} {
		c := made(lineage.At(1, uint64(2+i)), "a")
		c.Forget = forget
		commits = append(commits, c)
	}
	if m, whole := coalesce(lineage.CommitID{Position: lineage.At(1, 2)}, commits); !whole || m.Forget != 7 {
		t.Errorf("it forgets up to %d, want 7", m.Forget)
	}
}

// TestCoalesceSessions: commits with the same numbers are others in another run.
func TestCoalesceSessions(t *testing.T) {
	next := made(lineage.At(1, 4), "a")
	next.Incarnation = 7
	begins := next
	begins.Runs = "7/0/0/,8/4/0/"
	for name, c := range map[string]struct {
		at    lineage.CommitID
		sent  storage.Commit
		whole bool
	}{
		"the same run":                  {lineage.CommitID{Position: lineage.At(1, 4), Session: 7}, next, true},
		"another run":                   {lineage.CommitID{Position: lineage.At(1, 4), Session: 6}, next, false},
		"it has that number":            {lineage.CommitID{Position: lineage.At(1, 5), Session: 6}, next, false},
		"it has the commit":             {lineage.CommitID{Position: lineage.At(1, 5), Session: 7}, next, true},
		"a run begins":                  {lineage.CommitID{Position: lineage.At(1, 4), Session: 7}, begins, true},
		"a run begins, and it has more": {lineage.CommitID{Position: lineage.At(1, 5), Session: 7}, begins, false},
	} {
		if _, whole := coalesce(c.at, []storage.Commit{c.sent}); whole != c.whole {
			t.Errorf("%s: the copy need not catch up: %t", name, whole)
		}
	}
}

func TestCoalesce(t *testing.T) {
	at := func(n uint64) lineage.Position { return lineage.At(1, n) }
	told := storage.Commit{Sequence: uint64(at(5)), Position: uint64(at(5))}
	file := made(at(4), "f")
	file.Files = []storage.FileChange{{Upload: "u"}}
	for name, c := range map[string]struct {
		at      lineage.Position
		commits []storage.Commit
		want    string // state, messages and position
		whole   bool
	}{
		"several":         {at(2), []storage.Commit{made(at(2), "a"), made(at(3), "b"), made(at(4), "a"), told}, "a=5 b=4 [3 4 5] 1/5", true},
		"some are there":  {at(3), []storage.Commit{made(at(2), "a"), made(at(3), "b")}, "b=4 [4] 1/4", true},
		"all are there":   {at(5), []storage.Commit{made(at(2), "a"), told}, "[] 0/0", true},
		"a gap":           {at(2), []storage.Commit{made(at(2), "a"), made(at(4), "b")}, "a=3 [3] 1/3", false},
		"a gap before":    {at(1), []storage.Commit{made(at(2), "a")}, "[] 0/0", false},
		"nothing arrived": {at(2), []storage.Commit{told}, "[] 0/0", false},
		"bytes of a file": {at(3), []storage.Commit{made(at(3), "a"), file}, "a=4 [4] 1/4", false},
	} {
		t.Run(name, func(t *testing.T) {
			m, whole := coalesce(lineage.CommitID{Position: c.at}, c.commits)
			got, messages := "", []string{}
			for _, s := range m.State {
				got += fmt.Sprintf("%s=%s ", s.Key, s.Value)
			}
			for _, e := range m.Entries {
				messages = append(messages, e.Message)
			}
			got += fmt.Sprint(messages, " ", lineage.Position(m.Position))
			if got != c.want || whole != c.whole {
				t.Errorf("it gives %s, %t; want %s, %t", got, whole, c.want, c.whole)
			}
			if first := c.commits[0]; len(first.State) > 0 && string(first.State[0].Value) != fmt.Sprint(lineage.Position(first.Position).Number()) {
				t.Errorf("a commit was changed that may be needed again: %s", first.State[0].Value)
			}
		})
	}
}
