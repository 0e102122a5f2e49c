//go:build slow || soak

package cluster_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestClusterImportOfADeletedObject deletes an object and imports it again while a station is away that has it whole. Nothing of what
// was deleted comes back with that station, and it gets all of the import.
func TestClusterImportOfADeletedObject(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	for _, part := range []struct {
		name       string
		home, away int
		importer   int
	}{
		{"beside a copy that was away", 0, 2, 1},
		{"beside a home that was away", 2, 2, 1},
		{"by the station that was away", 0, 2, 2},
	} {
		if !t.Run(part.name, func(t *testing.T) {
			c.AwaitAllVoting(t)
			restore(c, t, strings.ReplaceAll(part.name, " ", "_"), c.Members[part.home], c.Members[part.away], c.Members[part.importer])
		}) {
			return
		}
	}
}

// restore does that with one object.
func restore(c *stationtest.Cluster, t *testing.T, object string, home, away, importer *stationtest.Member) {
	ledgerOf(c, t, object)
	c.Move(t, object, home)
	call := func(names ...string) {
		t.Helper()
		for _, name := range names {
			var a stationtest.Result
			stationtest.Until(t, "a call is answered", func() bool {
				a = c.Request(http.MethodPost, importer, "/objects/"+object+"?call="+name, "")
				return !a.Retryable()
			})
			if a.Status != http.StatusOK {
				t.Fatalf("the call %s gives %d %s", name, a.Status, a.Body)
			}
		}
	}
	call("kept1", "kept2", "kept3")
	if a := c.Request(http.MethodPut, home, "/api/objects/"+object+"/files/note.txt", "a note"); a.Status != http.StatusCreated {
		t.Fatalf("a file gives %d %s", a.Status, a.Body)
	}
	var whole []byte
	if err := c.Export(home, object, func(r io.Reader) (err error) { whole, err = io.ReadAll(r); return err }); err != nil {
		t.Fatal(err)
	}
	call("deleted1", "deleted2")
	c.SaveSource(t, home, object, ledger+" -- later")
	c.AwaitSource(t, object, ledger+" -- later", 2)
	c.AwaitEqual(t, object)

	if err := away.Stop(); err != nil {
		t.Fatal(err)
	}
	at := c.Running()[0]
	stationtest.Until(t, object+" is deleted", func() bool {
		a := c.Request(http.MethodDelete, at, "/api/objects/"+object+"", "")
		return a.Status == http.StatusOK || a.Status == http.StatusNotFound
	})
	if importer == away { // it knows of the deletion, and then has it from its disk alone
		c.AwaitAllVoting(t)
		c.AwaitSource(t, object, "", 0)
		if err := away.Stop(); err != nil {
			t.Fatal(err)
		}
		c.AwaitAllVoting(t)
	}
	a := c.Request(http.MethodPut, importer, "/api/objects/"+object+"/import", string(whole))
	if a.Status != http.StatusOK || !strings.Contains(a.Body, "version 3 is live") {
		t.Fatalf("the import gives %d %s", a.Status, a.Body)
	}
	c.AwaitAllVoting(t)
	if importer != away { // which may not have copied anything yet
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
		delete(has.calls, "") // entries of the station
		want := fmt.Sprint(map[string]bool{"kept1": true, "kept2": true, "kept3": true, "new": true})
		if got := fmt.Sprint(has.calls); got != want {
			t.Errorf("the log on %s has the calls %s", m.ID, got)
		}
		if a := c.Request(http.MethodGet, m, "/api/objects/"+object+"/files/note.txt", ""); a.Body != "a note" {
			t.Errorf("the file on %s gives %d %s", m.ID, a.Status, a.Body)
		}
	}
	for i, m := range c.Members {
		if a := c.Request(http.MethodPost, m, "/objects/"+object+"?call=last"+m.ID, ""); a.Count != 5+i {
			t.Errorf("a call at %s gives %d %s, want the count %d", m.ID, a.Status, a.Body, 5+i)
		}
	}
}
