package memtable

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/dbbasic/station/framework/internal/sorted"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestJobKeys compares the job name index with the rows after every kind of change, in a state and in its snapshot.
func TestJobKeys(t *testing.T) {
	var keys []string
	named := map[string][]string{}
	for _, name := range []string{"a", "a job a", "b"} {
		for i, j := range []jobs.Job{{}, {Open: true}, {Delivery: jobs.Delivery{Queue: "q"}}, {GaveUp: true}} {
			j.Name, j.Due = name, time.Unix(int64(i), 0)
			named[name] = append(named[name], j.Key())
		}
		schedule := jobs.Job{Name: name, Due: time.Unix(0, 0), Schedule: &jobs.Schedule{}}
		lookalike := "x" + named[name][0][len(keyspace.Reserved):]
		keys = slices.Concat(keys, named[name], []string{schedule.Key(), lookalike})
	}
	key, value := rapid.SampledFrom(keys), []byte("{}")
	rapid.Check(t, func(t *rapid.T) {
		var s, snapshot State
		var log UndoLog[Item]
		t.Repeat(map[string]func(*rapid.T){
			"set":       func(t *rapid.T) { s.Write(&log, key.Draw(t, "key"), value) },
			"delete":    func(t *rapid.T) { s.Write(&log, key.Draw(t, "key"), nil) },
			"replicate": func(t *rapid.T) { s.Apply(key.Draw(t, "key"), Item{Value: value}, rapid.Bool().Draw(t, "deleted")) },
			"commit":    func(*rapid.T) { log = UndoLog[Item]{} },
			"roll back": func(*rapid.T) { log.Undo(&s) },
			"copy":      func(*rapid.T) { snapshot = s.Copy() },
			"diverge":   func(t *rapid.T) { snapshot.Put(key.Draw(t, "key"), Item{Value: value}) },
			"adopt": func(*rapid.T) {
				s.Adopt(&snapshot, nil)
				snapshot = State{}
			},
			"load": func(*rapid.T) {
				var stored storage.Object
				for _, k := range keys {
					i, ok := s.Get(k)
					stored.State = append(stored.State, storage.StateChange{Key: k, Value: i.Value, Deleted: !ok})
				}
				s = NewState(&stored)
			},
			"": func(t *rapid.T) {
				checkJobKeys(t, &s, named)
				checkJobKeys(t, &snapshot, named)
			},
		})
	})
}

func checkJobKeys(t *rapid.T, s *State, named map[string][]string) {
	for name, possible := range named {
		var want []string
		for _, key := range possible {
			if _, ok := s.Get(key); ok {
				want = append(want, key)
			}
		}
		if got := s.JobKeys(name); !slices.Equal(got, want) {
			t.Fatalf("JobKeys(%q) = %q, want %q", name, got, want)
		}
	}
}

// addJobs adds jobs in ascending order, which leaves the B-trees' nodes half empty.
func addJobs(s *State, n int) {
	for i := range n {
		j := jobs.Job{Name: fmt.Sprintf("remind %05d", i), Due: time.Unix(int64(i), 0)}
		s.Put(j.Key(), Item{Value: []byte(`{"run":"remind"}`)})
	}
}

// countingTree counts the entries that Ascend visits.
type countingTree struct {
	sorted.Tree[namedKey]
	visited int
}

func (c *countingTree) Ascend(from namedKey, yield func(namedKey) bool) {
	c.Tree.Ascend(from, func(e namedKey) bool {
		c.visited++
		return yield(e)
	})
}

func TestJobKeysSkipsOtherJobs(t *testing.T) {
	var s State
	addJobs(&s, 1000)
	index := &countingTree{Tree: s.jobNames}
	s.jobNames = index
	if keys := s.JobKeys("remind 00500"); len(keys) != 1 || index.visited != 2 {
		t.Errorf("found %q by visiting %d entries, want one key and 2 entries", keys, index.visited)
	}
}

func TestMemoryCoversJobIndex(t *testing.T) {
	testenv.SkipIfRace(t)
	const n = 20_000
	var s State
	before := testenv.LiveHeap()
	addJobs(&s, n)
	took := testenv.LiveHeap() - before
	if took > s.Memory() {
		t.Errorf("a job takes %d bytes, but is estimated as %d", took/n, s.Memory()/n)
	}
	runtime.KeepAlive(&s)
}
