package main_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// tryEverywhere tries calls at all stations: of an object of one of them, and of one that calls it from another. Nothing changes on any
// station, also while the object moves, and after its home was killed.
func tryEverywhere(t *testing.T, c *members) {
	counter := c.objectAt(t, c.all[0], "tried")
	caller := c.objectAt(t, c.all[1], "trying")
	text := fmt.Sprintf(`function POST() return objects.call(%q, "POST") end`, counter)
	c.save(t, c.all[0], caller, text)
	c.awaitSource(t, caller, text, 2)
	next := c.post(0, counter).count + 1
	c.awaitEqual(t, counter) // else the caller's station may have an older copy
	before := c.digest(c.all[0], counter)
	for _, m := range c.all {
		for _, object := range []string{counter, caller} {
			if a := c.try(m, object); a.count != next {
				t.Errorf("%s tries %s, which gives %d, not %d: %s", m.id, object, a.count, next, a.body)
			}
		}
	}

	var over atomic.Bool
	var all sync.WaitGroup
	for _, m := range c.all {
		all.Go(func() {
			for !over.Load() {
				if a := c.try(m, counter); a.count != next && !a.changedNothing() {
					t.Errorf("%s tries an object that moves, which gives %s", m.id, a.body)
					return
				}
			}
		})
	}
	for i := range 6 {
		c.move(t, counter, c.all[(i+1)%3])
	}
	c.move(t, counter, c.all[2])
	over.Store(true)
	all.Wait()

	c.awaitEqual(t, counter)
	c.all[2].kill()
	until(t, "another station tries the object", func() bool { return c.try(c.all[0], counter).count == next })
	c.awaitWhole(t)
	c.awaitEqual(t, counter)
	if after := c.digest(c.all[0], counter); after != before {
		t.Errorf("tries have changed %s to %s", before, after)
	}
}

// try tries a POST at a station. The answer has the count of the object's.
func (c *members) try(m *member, object string) answer {
	a := c.ask(http.MethodPost, m, "/try", fmt.Sprintf(`{"object_id":%q,"method":"POST"}`, object))
	var tried struct{ Answer struct{ Body string } }
	var said struct{ Count int }
	if a.status == http.StatusOK && json.Unmarshal([]byte(a.body), &tried) == nil && json.NewDecoder(strings.NewReader(tried.Answer.Body)).Decode(&said) == nil {
		a.count = said.Count
	}
	return a
}
