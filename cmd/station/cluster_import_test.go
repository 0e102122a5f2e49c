package main_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestClusterImportOfADeletedObject deletes an object and imports it again while a station is away that has it whole. Nothing of what
// was deleted comes back with that station, and it gets all of the import.
func TestClusterImportOfADeletedObject(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := newCluster(t, 3)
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
			c.awaitWhole(t)
			c.restore(t, strings.ReplaceAll(part.name, " ", "_"), c.all[part.home], c.all[part.away], c.all[part.importer])
		}) {
			return
		}
	}
}

// restore does that with one object.
func (c *members) restore(t *testing.T, object string, home, away, importer *member) {
	c.ledger(t, object)
	c.move(t, object, home)
	call := func(names ...string) {
		t.Helper()
		for _, name := range names {
			var a answer
			until(t, "a call is answered", func() bool {
				a = c.ask(http.MethodPost, importer, "/objects/"+object+"?call="+name, "")
				return !a.changedNothing()
			})
			if a.status != http.StatusOK {
				t.Fatalf("the call %s gives %d %s", name, a.status, a.body)
			}
		}
	}
	call("kept1", "kept2", "kept3")
	if a := c.ask(http.MethodPut, home, "/objects/"+object+"?file=note.txt", "a note"); a.status != http.StatusCreated {
		t.Fatalf("a file gives %d %s", a.status, a.body)
	}
	var whole []byte
	if err := c.export(home, object, func(r io.Reader) (err error) { whole, err = io.ReadAll(r); return err }); err != nil {
		t.Fatal(err)
	}
	call("deleted1", "deleted2")
	c.save(t, home, object, ledger+" -- later")
	c.awaitSource(t, object, ledger+" -- later", 2)
	c.awaitEqual(t, object)

	if err := away.stop(); err != nil {
		t.Fatal(err)
	}
	at := c.up()[0]
	until(t, object+" is deleted", func() bool {
		a := c.ask(http.MethodDelete, at, "/objects/"+object+"?object=true", "")
		return a.status == http.StatusOK || a.status == http.StatusNotFound
	})
	if importer == away { // it knows of the deletion, and then has it from its disk alone
		c.awaitWhole(t)
		c.awaitSource(t, object, "", 0)
		if err := away.stop(); err != nil {
			t.Fatal(err)
		}
		c.awaitWhole(t)
	}
	a := c.ask(http.MethodPut, importer, "/objects/"+object+"?import=true", string(whole))
	if a.status != http.StatusOK || !strings.Contains(a.body, "version 3 is live") {
		t.Fatalf("the import gives %d %s", a.status, a.body)
	}
	c.awaitWhole(t)
	if importer != away { // which may not have copied anything yet
		c.move(t, object, away)
	}
	c.awaitSource(t, object, ledger, 3)
	c.awaitEqual(t, object)
	call("new")
	c.awaitEqual(t, object)
	for _, m := range c.all {
		has, err := c.read(m, object)
		if err != nil {
			t.Fatal(err)
		}
		delete(has.calls, "") // entries of the station
		want := fmt.Sprint(map[string]bool{"kept1": true, "kept2": true, "kept3": true, "new": true})
		if got := fmt.Sprint(has.calls); got != want {
			t.Errorf("the log on %s has the calls %s", m.id, got)
		}
		if a := c.ask(http.MethodGet, m, "/objects/"+object+"?file=note.txt", ""); a.body != "a note" {
			t.Errorf("the file on %s gives %d %s", m.id, a.status, a.body)
		}
	}
	for i, m := range c.all {
		if a := c.ask(http.MethodPost, m, "/objects/"+object+"?call=last"+m.id, ""); a.count != 5+i {
			t.Errorf("a call at %s gives %d %s, want the count %d", m.id, a.status, a.body, 5+i)
		}
	}
}
