//go:build slow || soak

package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestClusterRestoreOfADeletedObject deletes an object and restores it while a station with a full replica is down. When that station
// returns, it must not resurrect any deleted data, and must receive all restored data.
func TestClusterRestoreOfADeletedObject(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	for _, part := range []struct {
		name       string
		home, away int
		restorer   int
	}{
		{"while a replica is down", 0, 2, 1},
		{"while the home is down", 2, 2, 1},
		{"by the station that was down", 0, 2, 2},
	} {
		if !t.Run(part.name, func(t *testing.T) {
			c.AwaitAllVoting(t)
			restore(c, t, strings.ReplaceAll(part.name, " ", "_"), c.Members[part.home], c.Members[part.away], c.Members[part.restorer])
		}) {
			return
		}
	}
}

// restore runs one case of TestClusterRestoreOfADeletedObject.
func restore(c *stationtest.Cluster, t *testing.T, object string, home, away, restorer *stationtest.Member) {
	createLedger(c, t, object)
	c.Move(t, object, home)
	call := func(names ...string) {
		t.Helper()
		for _, name := range names {
			a := c.Retry(t, http.MethodPost, restorer, "/objects/"+object+"?call="+name, "")
			if a.Status != http.StatusOK {
				t.Fatalf("call %s: %d %s", name, a.Status, a.Body)
			}
		}
	}
	call("kept1", "kept2", "kept3")
	if a := c.Request(http.MethodPut, home, "/api/objects/"+object+"/files/note.txt", "a note"); a.Status != http.StatusCreated {
		t.Fatalf("storing a file: %d %s", a.Status, a.Body)
	}
	backup := c.Request(http.MethodGet, home, "/api/backup/"+object, "")
	if backup.Status != http.StatusOK {
		t.Fatalf("backup: %d %s", backup.Status, backup.Body)
	}
	call("deleted1", "deleted2")
	c.SaveSource(t, home, object, ledger+" -- later")
	c.AwaitSource(t, object, ledger+" -- later", 2)
	c.AwaitEqual(t, object)

	if err := away.Stop(); err != nil {
		t.Fatal(err)
	}
	at := c.Running()[0]
	testenv.Until(t, object+" is deleted", func() bool {
		a := c.Request(http.MethodDelete, at, "/api/objects/"+object+"", "")
		return a.Status == http.StatusOK || a.Status == http.StatusNotFound
	})
	if restorer == away { // let the station see the deletion, then restart it so that it reloads from disk
		c.AwaitAllVoting(t)
		c.AwaitSource(t, object, "", 0)
		if err := away.Stop(); err != nil {
			t.Fatal(err)
		}
		c.AwaitAllVoting(t)
	}
	a := c.Request(http.MethodPut, restorer, "/api/restore", backup.Body)
	if a.Status != http.StatusOK || !strings.Contains(a.Body, `"renumbered_by":2`) {
		t.Fatalf("restore: %d %s", a.Status, a.Body)
	}
	c.AwaitAllVoting(t)
	if restorer != away { // move the object to the station that may not have replicated anything yet
		c.Move(t, object, away)
	}
	c.AwaitSource(t, object, ledger, 3)
	c.AwaitEqual(t, object)
	call("new")
	c.AwaitEqual(t, object)
	for _, m := range c.Members {
		has, err := readContents(c, m, object)
		if err != nil {
			t.Fatal(err)
		}
		delete(has.calls, "") // the station's own log entries
		want := fmt.Sprint(map[string]bool{"kept1": true, "kept2": true, "kept3": true, "new": true})
		if got := fmt.Sprint(has.calls); got != want {
			t.Errorf("the log on %s has calls %s, want %s", m.ID, got, want)
		}
		if a := c.Request(http.MethodGet, m, "/api/objects/"+object+"/files/note.txt", ""); a.Body != "a note" {
			t.Errorf("reading the file on %s: %d %s", m.ID, a.Status, a.Body)
		}
	}
	for i, m := range c.Members {
		if a := c.Request(http.MethodPost, m, "/objects/"+object+"?call=last"+m.ID, ""); a.Count != 5+i {
			t.Errorf("call on %s: got %d %s, want count %d", m.ID, a.Status, a.Body, 5+i)
		}
	}
}
