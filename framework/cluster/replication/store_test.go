package replication

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
)

// nextCommit returns a commit that comes after position before and sets a key to the commit's number.
func nextCommit(before lineage.Position, key string) storage.Commit {
	at := before.Next()
	return storage.Commit{
		Sequence: uint64(before), Position: uint64(at), Entries: []storage.Entry{{Message: fmt.Sprint(at.Number())}},
		State:       []storage.StateChange{{Key: key, Value: fmt.Append(nil, at.Number())}},
		Incarnation: lineage.CommitIDAt(before, "").Timeline,
	}
}

// TestCoalesceForgets checks that a coalesced commit has the highest Forget value among the original commits.
func TestCoalesceForgets(t *testing.T) {
	var commits []storage.Commit
	for i, forget := range []hlc.Time{0, 7, 0} {
		c := nextCommit(lineage.At(1, uint64(2+i)), "a")
		c.Forget = forget
		commits = append(commits, c)
	}
	if m, whole := coalesce(lineage.CommitIDAt(lineage.At(1, 2), ""), commits); !whole || m.Forget != 7 {
		t.Errorf("Forget = %d, want 7", m.Forget)
	}
}

// TestCoalesceTimelines checks that commits with the same number but different timelines are treated as different.
func TestCoalesceTimelines(t *testing.T) {
	next := nextCommit(lineage.At(1, 4), "a")
	next.Incarnation = 7
	begins := next
	begins.Timelines = "7/0/0/,8/4/0/"
	for name, c := range map[string]struct {
		at    lineage.CommitID
		sent  storage.Commit
		whole bool
	}{
		"same timeline":               {lineage.CommitID{Position: lineage.At(1, 4), Timeline: 7}, next, true},
		"other timeline":              {lineage.CommitID{Position: lineage.At(1, 4), Timeline: 6}, next, false},
		"same number, other timeline": {lineage.CommitID{Position: lineage.At(1, 5), Timeline: 6}, next, false},
		"already stored":              {lineage.CommitID{Position: lineage.At(1, 5), Timeline: 7}, next, true},
		"new timeline":                {lineage.CommitID{Position: lineage.At(1, 4), Timeline: 7}, begins, true},
		"new timeline, replica ahead": {lineage.CommitID{Position: lineage.At(1, 5), Timeline: 7}, begins, false},
	} {
		if _, whole := coalesce(c.at, []storage.Commit{c.sent}); whole != c.whole {
			t.Errorf("%s: whole = %t, want the opposite", name, whole)
		}
	}
}

func TestCoalesce(t *testing.T) {
	at := func(n uint64) lineage.Position { return lineage.At(1, n) }
	announced := storage.Commit{Sequence: uint64(at(5)), Position: uint64(at(5))}
	announced.Incarnation = lineage.CommitIDAt(at(5), "").Timeline
	file := nextCommit(at(4), "f")
	file.Files = []storage.FileChange{{Upload: "u"}}
	for name, c := range map[string]struct {
		at      lineage.Position
		commits []storage.Commit
		want    string // state, messages and position
		whole   bool
	}{
		"several": {
			at(2), []storage.Commit{nextCommit(at(2), "a"), nextCommit(at(3), "b"), nextCommit(at(4), "a"), announced},
			"a=5 b=4 [3 4 5] 1/5", true,
		},
		"some stored":    {at(3), []storage.Commit{nextCommit(at(2), "a"), nextCommit(at(3), "b")}, "b=4 [4] 1/4", true},
		"all stored":     {at(5), []storage.Commit{nextCommit(at(2), "a"), announced}, "[] 0/0", true},
		"gap in between": {at(2), []storage.Commit{nextCommit(at(2), "a"), nextCommit(at(4), "b")}, "a=3 [3] 1/3", false},
		"gap before":     {at(1), []storage.Commit{nextCommit(at(2), "a")}, "[] 0/0", false},
		"position only":  {at(2), []storage.Commit{announced}, "[] 0/0", false},
		"file content":   {at(3), []storage.Commit{nextCommit(at(3), "a"), file}, "a=4 [4] 1/4", false},
	} {
		t.Run(name, func(t *testing.T) {
			m, whole := coalesce(lineage.CommitIDAt(c.at, ""), c.commits)
			got, messages := "", []string{}
			for _, s := range m.State {
				got += fmt.Sprintf("%s=%s ", s.Key, s.Value)
			}
			for _, e := range m.Entries {
				messages = append(messages, e.Message)
			}
			got += fmt.Sprint(messages, " ", lineage.Position(m.Position))
			if got != c.want || whole != c.whole {
				t.Errorf("got %s, %t; want %s, %t", got, whole, c.want, c.whole)
			}
			first := c.commits[0]
			if len(first.State) > 0 && string(first.State[0].Value) != fmt.Sprint(lineage.Position(first.Position).Number()) {
				t.Errorf("coalesce modified its input: %s", first.State[0].Value)
			}
		})
	}
}
