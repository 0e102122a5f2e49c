package clustertest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/internal/plugintest"
	"github.com/dbbasic/station/sdk/plugin"
)

// checkPlugin checks the behavior common to all plugins.
func checkPlugin(s *subject) {
	if h := s.Health(s.Context()); !h.OK {
		s.Errorf("Health = %+v, want OK", h)
	}
	c := s.config
	c.DataDir = s.TempDir()
	plugintest.Check(s.Context(), s, plugin.Cluster, func() plugin.Plugin { return s.fresh() }, c, s.Cluster,
		func() { s.change(put("metrics", "metrics", "1")) })
}

// steps is a sequence of changes with their expected outcomes.
var steps = []struct {
	what    string
	as      string // keys that must be at their current revision
	never   string // keys that must never have been written
	put     map[string]string
	applied bool
}{
	{"write two keys at once", "", "a b", map[string]string{"a": `{"a":1}`, "b": "2"}, true},
	{"one of two conditions fails", "a", "b", map[string]string{"c": "1"}, false},
	{"all conditions hold", "a b", "c", map[string]string{"a": "3"}, true},
	{"delete a key", "", "", map[string]string{"b": "null"}, true},
	{"a deleted key does not match revision 0", "", "b", map[string]string{"b": "4"}, false},
	{"rewrite a deleted key", "b", "", map[string]string{"b": "5"}, true},
}

// checkChanges checks that a change is atomic, and that a retry returns the original outcome and has no further effect.
func checkChanges(s *subject) {
	want := map[string]cluster.Item{"a": {}, "b": {}, "c": {}}
	compare := func(what string, revision uint64) {
		s.Helper()
		all := s.items(revision)
		for key, item := range want {
			if got := all[key]; got.Revision != item.Revision || string(got.Value) != string(item.Value) {
				s.Errorf("%s: key %s = %s at revision %d, want %s at revision %d",
					what, key, got.Value, got.Revision, item.Value, item.Revision)
			}
		}
	}
	var changes []cluster.Change
	var outcomes []cluster.Changed
	for i, step := range steps {
		c := cluster.Change{ID: fmt.Sprint("changes-", i), If: map[string]uint64{}, Put: map[string]json.RawMessage{}}
		for _, key := range strings.Fields(step.as + " " + step.never) {
			c.If[key] = want[key].Revision
		}
		for _, key := range strings.Fields(step.never) {
			c.If[key] = 0
		}
		for key, value := range step.put {
			c.Put[key] = json.RawMessage(value)
		}
		out := s.change(c)
		if out.Applied != step.applied {
			s.Errorf("%s: Change(%+v) = %+v, want Applied = %v", step.what, c, out, step.applied)
		}
		for key, value := range c.Put {
			if step.applied {
				want[key] = cluster.Item{Revision: out.Revision, Value: value}
			}
		}
		compare(step.what, out.Revision)
		changes, outcomes = append(changes, c), append(outcomes, out)
	}
	for i, c := range changes {
		if again := s.change(c); again != outcomes[i] {
			s.Errorf("%s: retrying the change returned %+v, want the original outcome %+v", steps[i].what, again, outcomes[i])
		}
	}
	compare("after retrying every change", 0)
}

func checkInvalid(s *subject) {
	for what, c := range map[string]cluster.Change{
		"an empty ID":              put("", "i", "1"),
		"a 65-byte ID":             put(strings.Repeat("x", 65), "i", "1"),
		"a value that is not JSON": put("invalid", "i", "{"),
	} {
		if _, err := s.try(c); !errs.Is(err, errs.Invalid) {
			s.Errorf("Change with %s: got error %v, want errs.Invalid", what, err)
		}
	}
	s.change(put(strings.Repeat("x", 64), "i", "1"))
}

// checkWatch checks that Watch returns the changes made since a given revision, blocks while there are no such changes,
// and returns when its context is done.
func checkWatch(s *subject) {
	s.change(put("watch-1", "w1", "1"))
	after := s.change(put("watch-2", "w2", "2")).Revision
	ctx, cancel := context.WithTimeout(s.Context(), 100*time.Millisecond)
	defer cancel()
	if delta, err := s.Watch(ctx, after); !errors.Is(err, context.DeadlineExceeded) && !errs.Is(err, errs.Timeout) {
		s.Errorf("Watch with no new changes = %+v, %v; want the context's error", delta, err)
	}
	var watcher sync.WaitGroup
	watcher.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		delta, err := s.Watch(ctx, after)
		if w := delta.Items["w1"]; err != nil || len(delta.Items) != 1 || string(w.Value) != "3" || w.Revision != delta.Revision {
			s.Errorf("Watch(%d) = %+v, %v; want only the key that changed after that revision", after, delta, err)
		}
	})
	s.change(put("watch-3", "w1", "3"))
	watcher.Wait()
}

// checkIncrements checks that no update is lost when several clients increment one key, each sending every change twice
// concurrently.
func checkIncrements(s *subject) {
	const clients, each = 8, 10
	var all sync.WaitGroup
	for client := range clients {
		all.Go(func() {
			for n := range each {
				s.increment(fmt.Sprintf("%d-%d", client, n))
			}
		})
	}
	all.Wait()
	if n := s.items(0)["n"]; string(n.Value) != strconv.Itoa(clients*each) {
		s.Errorf("counter = %s after %d increments; updates were lost or applied twice", n.Value, clients*each)
	}
}

func (s *subject) increment(id string) {
	for try, known := 0, uint64(0); ; try++ {
		item := s.items(known)["n"]
		n, _ := strconv.Atoi(string(item.Value)) // 0 while the key is missing
		c := put(fmt.Sprintf("%s-%d", id, try), "n", strconv.Itoa(n+1))
		c.If = map[string]uint64{"n": item.Revision}
		duplicate := make(chan cluster.Changed, 1)
		go func() {
			out, _ := s.try(c) // an error shows up as a mismatch below
			duplicate <- out
		}()
		out, err := s.try(c)
		if other := <-duplicate; err != nil || other != out {
			s.Errorf("sending one change twice concurrently returned %+v and %+v (error: %v), want equal outcomes", out, other, err)
			return
		}
		if out.Applied {
			return
		}
		known = out.Revision
	}
}

// checkReopen checks that values and the outcomes of changes survive a plugin restart.
func checkReopen(s *subject) {
	c := put("reopen-1", "o", "1")
	c.If = map[string]uint64{"o": 0}
	before := s.change(c)
	if err := s.Close(s.Context()); err != nil {
		s.Errorf("Close: %v", err)
	}
	s.open(false)
	if again := s.change(c); again != before {
		s.Fatalf("after reopening, retrying a change returned %+v, want the original outcome %+v", again, before)
	}
	if item := s.items(before.Revision)["o"]; item.Revision != before.Revision {
		s.Errorf("after reopening, got item %+v, want revision %d", item, before.Revision)
	}
}
