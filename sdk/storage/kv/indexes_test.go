package kv_test

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
)

// countingFixture returns a fixture whose transactions are counted, and whose sweeper runs only on request.
func countingFixture(t *testing.T) (*fixture, *tally) {
	rows := &tally{}
	f := newFixture(t)
	_ = f.Close(t.Context())
	f.wrap = func(db kv.DB) kv.DB { return counted{db, rows} }
	f.open()
	t.Cleanup(f.Pause())
	return f, rows
}

// TestIndexesAreFree checks that a commit that changes neither index accesses no additional rows.
func TestIndexesAreFree(t *testing.T) {
	f, rows := countingFixture(t)
	cost := func(name id.Object, due uint64) int {
		for n := range uint64(2) {
			c := commit(name, 1, n+1)
			c.Due, c.Stamp, c.State = due, stamp(1), nil
			rows.reset()
			f.must(c)
		}
		_, updates := rows.reset()
		return updates[0]
	}
	if plain, indexed := cost("a", 0), cost("cart:1", 77); indexed != plain {
		t.Errorf("a commit to an instance with a due time accessed %d rows, want %d", indexed, plain)
	}
}

// TestRemoveLeavesNoRows also checks that the sweeper shares transactions between small objects.
func TestRemoveLeavesNoRows(t *testing.T) {
	f, rows := countingFixture(t)
	const n = 100
	for i := range n {
		c := commit(id.Object(fmt.Sprint("cart:", i)), 1, 1)
		c.Due = 5
		f.must(c)
		f.must(storage.Commit{Object: c.Object, Incarnation: 1, Sequence: 2, Stamp: c.Stamp, Remove: true})
	}
	rows.reset()
	f.Sweep()
	if _, updates := rows.reset(); len(updates) > n/2 {
		t.Errorf("sweeping %d objects took %d transactions", n, len(updates))
	}
	err := f.db.View(func(r kv.Reader) error {
		return r.Range([]byte("a"), []byte("z"), false, func(k, _ []byte) bool {
			if k[0] != 'm' {
				t.Errorf("row %q remains", k)
			}
			return true
		})
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestDamagedCount(t *testing.T) {
	f, _ := countingFixture(t)
	if err := f.db.Update(func(w kv.Writer) error { return w.Put([]byte("ncart:\x00\x00"), []byte("7")) }); err != nil {
		t.Fatal(err)
	}
	remnant := commit("cart:2", 1, 1)
	remnant.Absent = true
	f.must(commit("cart", 1, 1), commit("cart:1", 1, 1), remnant, commit("carts:1", 1, 1))
	if n, err := f.Instances(t.Context(), "cart"); n != 1 || err != nil {
		t.Errorf("Instances = %d, %v; want 1", n, err)
	}
	f.must(commit("cart:3", 1, 1))
	if n, err := f.Instances(t.Context(), "cart"); n != 2 || err != nil {
		t.Errorf("after another commit, Instances = %d, %v; want 2", n, err)
	}
}
