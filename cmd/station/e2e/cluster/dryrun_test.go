//go:build slow || soak

package cluster_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// tryEverywhere tries calls at all stations: of an object of one of them, and of one that calls it from another. Nothing changes on any
// station, also while the object moves, and after its home was killed.
func tryEverywhere(t *testing.T, c *stationtest.Cluster) {
	counter := c.CreateCounterAt(t, c.Members[0], "tried")
	caller := c.CreateCounterAt(t, c.Members[1], "trying")
	text := fmt.Sprintf(`function POST() return objects.call(%q, "POST") end`, counter)
	c.SaveSource(t, c.Members[0], caller, text)
	c.AwaitSource(t, caller, text, 2)
	next := post(c, 0, counter).Count + 1
	c.AwaitEqual(t, counter) // else the caller's station may have an older copy
	before := c.Digest(c.Members[0], counter)
	for _, m := range c.Members {
		for _, object := range []string{counter, caller} {
			if a := try(c, m, object); a.Count != next {
				t.Errorf("%s tries %s, which gives %d, not %d: %s", m.ID, object, a.Count, next, a.Body)
			}
		}
	}

	var over atomic.Bool
	var all sync.WaitGroup
	for _, m := range c.Members {
		all.Go(func() {
			for !over.Load() {
				if a := try(c, m, counter); a.Count != next && !a.Retryable() {
					t.Errorf("%s tries an object that moves, which gives %s", m.ID, a.Body)
					return
				}
			}
		})
	}
	for i := range 6 {
		c.Move(t, counter, c.Members[(i+1)%3])
	}
	c.Move(t, counter, c.Members[2])
	over.Store(true)
	all.Wait()

	c.AwaitEqual(t, counter)
	c.Members[2].Kill()
	stationtest.Until(t, "another station tries the object", func() bool { return try(c, c.Members[0], counter).Count == next })
	c.AwaitAllVoting(t)
	c.AwaitEqual(t, counter)
	if after := c.Digest(c.Members[0], counter); after != before {
		t.Errorf("tries have changed %s to %s", before, after)
	}
}

// try tries a POST at a station. The answer has the count of the object's.
func try(c *stationtest.Cluster, m *stationtest.Member, object string) stationtest.Result {
	a := c.Request(http.MethodPost, m, "/api/try", fmt.Sprintf(`{"object_id":%q,"method":"POST"}`, object))
	var tried struct{ Response struct{ Body string } }
	var said struct{ Count int }
	if a.Status == http.StatusOK && json.Unmarshal([]byte(a.Body), &tried) == nil && json.NewDecoder(strings.NewReader(tried.Response.Body)).Decode(&said) == nil {
		a.Count = said.Count
	}
	return a
}
