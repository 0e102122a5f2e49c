package replication_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/sdk/id"
)

func (s *station) update(object id.Object, fn func(kernel.Tx) error) {
	s.net.t.Helper()
	if err := s.Update(context.Background(), object, "", func(_ context.Context, tx kernel.Tx) error { return fn(tx) }); err != nil {
		s.net.t.Fatal(err)
	}
}

// storedHistory returns a key's changes in a station's storage, newest first.
func (s *station) storedHistory(object id.Object, key string) []history.Change {
	s.net.t.Helper()
	stored, err := s.disk.Load(context.Background(), object)
	if err != nil {
		s.net.t.Fatal(err)
	}
	return history.Of(new(memtable.NewState(&stored)), key)
}

// TestErasureInABranch checks that a merge reapplies the erasures made on a partitioned station and records the other changes exactly once.
func TestErasureInABranch(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	diverge(n, "notes", func() {
		alone := n.stations["s1"]
		alone.update("notes", func(tx kernel.Tx) error { return tx.Erase("common") })
		for i := range 3 {
			alone.update("notes", func(tx kernel.Tx) error { return tx.Set("alone", fmt.Append(nil, i)) })
		}
	}, func() { n.set("notes", "others", "1") })
	n.until("the branch is merged", func() bool { return strings.Contains(n.stations["s2"].dump("notes"), "\nalone 2 ") })
	if got := n.equal("notes"); strings.Contains(got, `,"common"`) || !strings.Contains(got, `"keys":2`) {
		t.Errorf("unexpected replica content:\n%s", got)
	}
	if changes := n.stations["s3"].storedHistory("notes", "alone"); len(changes) != 1 || changes[0].Merged() {
		t.Errorf("history of the merged key = %+v, want one change", changes)
	}
}

// TestLargeHistoryIsReplicated checks that a commit is replicated even if it deletes so much data that its history does not fit in a send
// queue or in one part of a transfer.
func TestLargeHistoryIsReplicated(t *testing.T) {
	const keys = 17 // of 1 MiB each
	n := newNetwork(t, "s1", "s2")
	n.create("s1", "notes")
	for i := range keys {
		n.set("notes", fmt.Sprint("k", i), `"`+strings.Repeat("x", 1<<20)+`"`)
	}
	home, replica := n.stations["s1"], n.stations["s2"]
	home.update("notes", func(tx kernel.Tx) error {
		for i := range keys {
			if err := tx.Delete(fmt.Sprint("k", i)); err != nil {
				return err
			}
		}
		return nil
	})
	n.until("the replica has caught up", func() bool { return replica.position("notes") == home.position("notes") })
	for i := range keys {
		if changes := replica.storedHistory("notes", fmt.Sprint("k", i)); len(changes) != 2 || len(changes[0].Before) < 1<<20 {
			t.Errorf("the replica has %d changes of key %d, want 2", len(changes), i)
		}
	}
}
