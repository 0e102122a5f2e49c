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
	"github.com/dbbasic/station/sdk/testenv"
)

// dryRunEverywhere sends dry runs to every station for two objects: a counter, and an object on a different home that calls the counter.
// Nothing may change on any station, even while the counter is moving or after its home is killed.
func dryRunEverywhere(t *testing.T, c *stationtest.Cluster) {
	counter := c.CreateCounterAt(t, c.Members[0], "tried")
	caller := c.CreateCounterAt(t, c.Members[1], "trying")
	text := fmt.Sprintf(`function POST() return objects.call(%q, "POST") end`, counter)
	c.SaveSource(t, c.Members[0], caller, text)
	c.AwaitSource(t, caller, text, 2)
	next := post(c, 0, counter).Count + 1
	c.AwaitEqual(t, counter) // otherwise the caller's station may have a stale replica
	before := c.Digest(c.Members[0], counter)
	for _, m := range c.Members {
		for _, object := range []string{counter, caller} {
			if a := dryRun(c, m, object); a.Count != next {
				t.Errorf("%s: dry run of %s: got count %d, want %d: %s", m.ID, object, a.Count, next, a.Body)
			}
		}
	}

	var over atomic.Bool
	var all sync.WaitGroup
	for _, m := range c.Members {
		all.Go(func() {
			for !over.Load() {
				if a := dryRun(c, m, counter); a.Count != next && !a.Retryable() {
					t.Errorf("%s: dry run during a move: got %s", m.ID, a.Body)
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
	testenv.Until(t, "a dry run succeeds on another station", func() bool { return dryRun(c, c.Members[0], counter).Count == next })
	c.AwaitAllVoting(t)
	c.AwaitEqual(t, counter)
	if after := c.Digest(c.Members[0], counter); after != before {
		t.Errorf("dry runs changed the object from %s to %s", before, after)
	}
}

// dryRun sends a POST as a dry run on a station. The result's Count comes from the object's response.
func dryRun(c *stationtest.Cluster, m *stationtest.Member, object string) stationtest.Result {
	a := c.Request(http.MethodPost, m, "/api/try", fmt.Sprintf(`{"object_id":%q,"method":"POST"}`, object))
	var tried struct{ Response struct{ Body string } }
	if a.Status != http.StatusOK || json.Unmarshal([]byte(a.Body), &tried) != nil {
		return a
	}
	var body struct{ Count int }
	if json.NewDecoder(strings.NewReader(tried.Response.Body)).Decode(&body) == nil {
		a.Count = body.Count
	}
	return a
}
