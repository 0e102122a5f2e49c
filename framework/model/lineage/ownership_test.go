package lineage_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
)

// A home wrote 8 commits in run 1, then 4 in run 2. Then it forgot all but 10, and wrote 5 in run 3.
var (
	first   = copyAt(8, lineage.WriteSession{ID: 1})
	second  = copyAt(12, append(first.Sessions, lineage.WriteSession{ID: 2, After: 8, Stamp: 80, Entry: "e8"})...)
	home    = copyAt(15, append(second.Sessions, lineage.WriteSession{ID: 3, After: 10, Stamp: 100, Entry: "e10"})...)
	another = copyAt(7, append(first.Sessions, lineage.WriteSession{ID: 4, After: 5, Stamp: 50})...)
)

// copyAt gives a copy that ends with a commit of the last of some runs.
func copyAt(number uint64, sessions ...lineage.WriteSession) lineage.Replica {
	return lineage.Replica{Position: lineage.At(1, number), Stamp: hlc.Time(10 * number), Entry: fmt.Sprint("e", number), Sessions: slices.Clone(sessions)}
}

func TestCommonAncestor(t *testing.T) {
	for name, c := range map[string]struct {
		copy lineage.Replica
		has  bool
		from uint64
	}{
		"a beginning":                {copyAt(7, first.Sessions...), true, 7},
		"the last commit of a run":   {first, true, 8},
		"one that was forgotten":     {copyAt(9, first.Sessions...), false, 8},
		"a beginning, of run 2":      {copyAt(10, second.Sessions...), true, 10},
		"a forgotten one, of run 2":  {second, false, 10},
		"the same":                   {home, true, 15},
		"more than the home has":     {copyAt(16, home.Sessions...), false, 15},
		"another run at that place":  {another, false, 5},
		"nothing in common":          {copyAt(3, lineage.WriteSession{ID: 9}), false, 0},
		"no copy":                    {lineage.Replica{}, true, 0},
		"a replica without sessions": {copyAt(4, lineage.ParseSessions("", lineage.At(1, 4))...), true, 4},
		"one that was in epoch 7":    {copyAt(4, lineage.ParseSessions("", lineage.At(7, 4))...), false, 0},
	} {
		if has := home.Contains(c.copy.Head()); has != c.has {
			t.Errorf("%s: it is on the line: %t", name, has)
		}
		for _, from := range []lineage.Replica{home.CommonAncestor(c.copy), c.copy.CommonAncestor(home)} {
			if from.Position.Number() != c.from || from.Stamp != hlc.Time(10*c.from) && from.Stamp != 0 {
				t.Errorf("%s: they share %d commits up to %d, want %d", name, from.Position.Number(), from.Stamp, c.from)
			}
		}
	}
	from := home.CommonAncestor(second)
	if from.Stamp != 100 || from.Entry != "e10" || from.Head().Session != 2 || !home.Contains(from.Head()) || !second.Contains(from.Head()) {
		t.Errorf("they diverged at %+v", from)
	}
	if own := second.SessionsSince(from); len(own) != 1 || own[0].ID != 2 {
		t.Errorf("the branch was made by %+v", own)
	}
}

func TestStart(t *testing.T) {
	c := lineage.Replica{}
	for n := range uint64(2 * lineage.MaxSessions) {
		c.Sessions = c.StartSession(lineage.NewSessionID(time.Unix(int64(n), 0), c.Head().Session, 0))
		c.Position, c.Stamp, c.Entry = lineage.At(1, n+2), hlc.Time(n), fmt.Sprint("s1.1.", n)
	}
	if len(c.Sessions) != lineage.MaxSessions || c.Sessions[0].After != lineage.MaxSessions+1 {
		t.Errorf("%d runs, the first one after %d", len(c.Sessions), c.Sessions[0].After)
	}
	text := lineage.FormatSessions(c.Sessions)
	if got := lineage.ParseSessions(text, c.Position); !slices.Equal(got, c.Sessions) || lineage.CommitIDAt(c.Position, text) != c.Head() {
		t.Errorf("%q was read as %+v", text, got)
	}
	damaged := strings.Replace(text, ",", "x", 1)
	if got := lineage.ParseSessions(damaged, c.Position); !slices.Equal(got, c.Sessions[2:]) || lineage.CommitIDAt(c.Position, damaged) != c.Head() {
		t.Errorf("%q was read as %+v", damaged, got)
	}
}

func TestFurthest(t *testing.T) {
	later := lineage.NewSessionID(time.Unix(100, 0), 5<<24, 1<<63)
	for name, c := range map[string]struct {
		replicas map[id.Station]lineage.CommitID
		want     id.Station
	}{
		"the later epoch":        {map[id.Station]lineage.CommitID{"s1": {Position: lineage.At(1, 99), Session: later}, "s2": {Position: lineage.At(2, 9), Session: 1}}, "s2"},
		"then the later run":     {map[id.Station]lineage.CommitID{"s1": {Position: lineage.At(1, 99), Session: 5 << 24}, "s2": {Position: lineage.At(1, 9), Session: later}}, "s2"},
		"then the higher number": {map[id.Station]lineage.CommitID{"s1": {Position: lineage.At(1, 99), Session: 5}, "s2": {Position: lineage.At(1, 9), Session: 5}}, "s1"},
		"copies that are equal":  {map[id.Station]lineage.CommitID{"s3": {Position: lineage.At(3, 9)}, "s2": {Position: lineage.At(3, 9)}}, "s2"},
	} {
		if got, at := lineage.Furthest(c.replicas); got != c.want || at != c.replicas[c.want] {
			t.Errorf("%s: %s at %v, want %s", name, got, at, c.want)
		}
	}
	for _, now := range []int64{100, 7, -5} {
		if next := lineage.NewSessionID(time.Unix(now, 0), later, 0); next <= later {
			t.Errorf("a run that begins at %d s is lower than the one of 100 s before it", now)
		}
	}
}

func TestCanMerge(t *testing.T) {
	branch := lineage.ChangeSet{Keys: []string{"a", "b"}, Files: []string{"f"}}
	for _, c := range []struct {
		own  lineage.ChangeSet
		want bool
	}{
		{lineage.ChangeSet{}, true},
		{lineage.ChangeSet{Keys: []string{"c", "f"}, Files: []string{"a"}}, true},
		{lineage.ChangeSet{Keys: []string{"c", "b"}}, false},
		{lineage.ChangeSet{Files: []string{"f"}}, false},
	} {
		if got := lineage.CanMerge(c.own, branch); got != c.want {
			t.Errorf("%+v: %t", c.own, got)
		}
	}
}
